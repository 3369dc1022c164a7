"""Leave a blocked sequence, a retrying job, a failing endpoint and a half-finished batch."""

from pathlib import Path

from shop import app, mail, parse, report, step

Path("outage").touch()
with app:
    for name in ("charge", "invoice", "thank"):
        step.using(key=name, tenant="globex", sequence="order-2", on_dead="block").enqueue(name)
    mail.using(key="retrying", tenant="globex").enqueue("ada@example.com")
    app.publish("order.paid", {"order": 3}, event_id=3, tenant="globex", sequence="order-3")
    members = [parse.using(key="now").spec("a.csv"), parse.using(key="later", delay="1h").spec("bb.csv")]
    app.batch(members, on_success=report.spec("success"), on_complete=report.spec("complete"), key=9, tenant="globex")

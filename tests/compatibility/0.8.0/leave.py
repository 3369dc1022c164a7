"""Leave delayed events for a job type, a channel and a version's schema, and an unopened read-only portal link."""

import sqlalchemy as sa
from shop import app, database

with app, database.connect() as db:
    app.publish("jobs.receipt", {"order": 2}, event_id="job", tenant="globex", delay="1h")
    app.publish("task.done", {"task": 3}, event_id="channel", tenant="acme", channels=["project-1"], delay="1h")
    for event_id, payload in (("valid", {"total": 5}), ("invalid", {"order": 3})):
        app.publish("order.paid", payload, event_id=event_id, tenant="globex", version=2, delay="1h")
    link = app.endpoints("acme").portal_link("/webhooks", user="auditor", expires_in="1d", read_only=True)
    db.execute(sa.text("INSERT INTO portal_link VALUES (:link)"), {"link": link})
    db.commit()

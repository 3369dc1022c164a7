"""Create the application's tables, and a ledger with unfinished work in the environment ``prototype``."""

from shop import URL, build, database

from redrive.domain.actor import Role

with database.begin() as db:
    run = db.exec_driver_sql
    run("CREATE TABLE note (id INTEGER PRIMARY KEY, tenant_id TEXT NOT NULL, created_at TIMESTAMP NOT NULL)")
    run("CREATE TABLE portal_link (url TEXT NOT NULL)")
    run("INSERT INTO note VALUES (1, 'acme', '2020-01-01 00:00:00')")

app, charge = build(environment="prototype")
with app:
    app.init()
    app.sweeps.install()
    endpoint = app.endpoints("umbrella").create(f"{URL}/status/204")
    app.publish("order.paid", {"order": 0}, event_id="inherited", tenant="umbrella")
    charge.using(key="inherited", tenant="umbrella").enqueue(1)
    app.tenant_schedules.set("hourly", tenant="umbrella", every="1h", event_type="stock.count", destination=endpoint.id)
    app.tokens.create("inherited", Role.ADMIN)

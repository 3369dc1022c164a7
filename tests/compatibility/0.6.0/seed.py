"""Create the ledger in the past, with an endpoint under the older key, a schedule's run and the swept tables."""

from datetime import UTC, datetime

from shop import KEYS, PORT, SECRET, build, database

with database.begin() as db:
    for table in ("note", "upload"):
        columns = "id INTEGER PRIMARY KEY, tenant_id TEXT NOT NULL, path TEXT, created_at TIMESTAMP NOT NULL"
        db.exec_driver_sql(f"CREATE TABLE {table} ({columns})")
        for key, tenant in enumerate(("acme", "globex"), 1):
            db.exec_driver_sql(f"INSERT INTO {table} VALUES ({key}, '{tenant}', '{key}.txt', '2020-01-01 00:00:00')")

now = int(datetime(2026, 1, 1, 0, 30, tzinfo=UTC).timestamp()) * 1_000_000
with build(secret_keys=KEYS[1:], clock=lambda: now)[0] as app:
    app.init()
    app.endpoints("globex").create(
        f"http://127.0.0.1:{PORT}/status/500",
        secret=SECRET,
        headers={"X-Api-Key": "their-key"},
        signatures=["standard", "netbox"],
    )
    app.tenant_schedules.set("trial", "digest", tenant="globex", every="1h", payload={"recipient": "trial"})
    now += 3_600_000_000
    app.run(until_idle=True)
    print([run.decision for run in app.tenant_schedules.history("trial", tenant="globex")])
    app.tenant_schedules.delete("trial", tenant="globex", reason="expired")

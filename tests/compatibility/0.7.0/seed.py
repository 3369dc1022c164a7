"""Create the swept tables, and stop a sequence for long enough to open an alert. Print the notices."""

import json
import time
from pathlib import Path

from shop import build, database, notices

with database.begin() as db:
    run = db.exec_driver_sql
    run("CREATE TABLE note (id INTEGER PRIMARY KEY, tenant_id TEXT NOT NULL, created_at TIMESTAMP NOT NULL)")
    run("CREATE TABLE bookmark (id INTEGER PRIMARY KEY, note_id INTEGER REFERENCES note)")
    run("CREATE TABLE legal_hold (id INTEGER PRIMARY KEY, tenant_id TEXT, note_id INTEGER)")
    for key, tenant in enumerate(["acme"] * 2 + ["globex"] * 3 + ["hooli", "umbrella"], 1):
        run(f"INSERT INTO note VALUES ({key}, '{tenant}', '2020-01-01 00:00:00')")
    run("INSERT INTO bookmark VALUES (1, 1), (3, 3)")
    run("INSERT INTO legal_hold VALUES (1, 'globex', 5)")

now = (int(time.time()) - 3600) * 1_000_000
app, charge, _ = build(clock=lambda: now, alerts="page")
Path("outage").touch()
with app:
    app.init()
    for key in ("deposit", "balance"):
        charge.using(key=key, tenant="globex", sequence="order-1", on_dead="block").enqueue(5)
    for _ in range(3):
        app.run(burst=True)
        now += 60_000_000
Path("outage").unlink()
print(json.dumps(notices))

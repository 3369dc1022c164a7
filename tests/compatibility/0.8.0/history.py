"""Run two sweeps, and backdate them to before the policy's ``history``."""

from datetime import UTC, datetime

from shop import NOTES, build, database

app, _ = build({name: value for name, value in NOTES.items() if name != "history"})
with app:
    for day in (1, 2):
        app.sweeps.run("notes", at=datetime(2026, 1, day, tzinfo=UTC))
        app.run(burst=True)

schema = "redrive_cleanup." if database.name == "postgresql" else ""
with database.begin() as db:
    db.exec_driver_sql(f"UPDATE {schema}redrive_sweep SET admitted_at = due_at")
    db.exec_driver_sql(f"UPDATE {schema}redrive_partition SET ended_at = 1767398400000000")  # 2026-01-03

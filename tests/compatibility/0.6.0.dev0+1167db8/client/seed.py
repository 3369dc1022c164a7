"""Create the ledger, the swept table, a result, dead letters, a retrying job and the API tokens."""

from pathlib import Path

import sqlalchemy as sa
from shop import app, total

from redrive.domain.actor import Role

database = sa.create_engine(app.url.replace("postgresql://", "postgresql+psycopg://"))
with database.begin() as db:
    db.exec_driver_sql("CREATE TABLE note (id INTEGER PRIMARY KEY, tenant_id TEXT, created_at TIMESTAMP NOT NULL)")
    db.exec_driver_sql("CREATE INDEX note_age ON note (tenant_id, created_at, id)")
    for key in range(1, 2001):
        db.exec_driver_sql(f"INSERT INTO note VALUES ({key}, 'acme', '2020-01-01 00:00:00.000000')")
with app:
    app.init()
    app.sweeps.install()
    total.using(key="basket").enqueue([9, 1])
    app.enqueue("sync", 7, key=7)
    for tenant in ("replayed", "rejected", "discarded", "corrected"):
        app.enqueue("bill", 1, key=1, tenant=tenant)
    app.run(burst=True)
    Path("token").write_text(" ".join(app.tokens.create(name, Role.ADMIN)[0] for name in ("ann", "bob")))

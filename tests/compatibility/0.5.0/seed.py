"""Create the swept table, enqueue the tasks and start the outage."""

from decimal import Decimal
from pathlib import Path

import sqlalchemy as sa
from shop import app, export, sync, total

with app:
    print(total.using(key="basket").enqueue([Decimal("9.50"), Decimal("0.25")]).delivery_id)
    print(sync.using(key=7).enqueue(7).delivery_id)
    print([export.using(key=column).enqueue(column).created for column in ("name", "price")])
    print([sync.using(key=8, if_pending="keep", delay="10m").enqueue(8).created for _ in range(2)])
    database = sa.create_engine(app.url.replace("postgresql://", "postgresql+psycopg://"))

with database.begin() as db:
    db.exec_driver_sql("CREATE TABLE note (id INTEGER PRIMARY KEY, tenant_id TEXT, created_at TIMESTAMP NOT NULL)")
    db.exec_driver_sql("CREATE INDEX note_age ON note (tenant_id, created_at, id)")
    for key in range(1, 2001):
        db.exec_driver_sql(f"INSERT INTO note VALUES ({key}, 'acme', '2020-01-01 00:00:00.000000')")
Path("outage").touch()
Path("queues.toml").write_text('[queues.orders]\nkind = "rabbitmq"\nurl = "amqp://127.0.0.1"\ndead = "orders.dlq"\n')

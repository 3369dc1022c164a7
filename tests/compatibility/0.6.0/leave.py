"""Leave work that no worker has seen, two schedules, a secret in rotation and a customer's token."""

from uuid import UUID

import sqlalchemy as sa
from shop import NEXT_SECRET, app, database, render, step

from redrive.domain.actor import Role

with app:
    for name in ("count", "recount"):
        step.using(key=name, tenant="globex", lock="stock").enqueue(name)
    options = {"metadata": {"request": 8}, "timeout": "1m", "retry_on": [OSError]}
    render.using(key="pending", tenant="globex", **options).enqueue(UUID(int=8))
    for name in ("hourly digest", "paused digest"):
        app.tenant_schedules.set(name, "digest", tenant="globex", every="1h", payload={"recipient": name})
    app.tenant_schedules.pause("paused digest", tenant="globex", reason="unpaid")
    globex = app.endpoints("globex")
    globex.rotate_secret(globex.list()[0].id, secret=NEXT_SECRET, overlap="24h")
    app.publish("order.paid", {"order": 4}, event_id=4, tenant="globex", sequence="order-3")
    token, _ = app.tokens.create("globex-api", Role.CUSTOMER, tenants=["globex"])

with database.begin() as db:
    db.exec_driver_sql("CREATE TABLE api_token (secret TEXT)")
    db.execute(sa.text("INSERT INTO api_token VALUES (:secret)"), {"secret": token})

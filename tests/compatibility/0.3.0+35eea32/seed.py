"""Create the application's tables, jobs and API tokens."""

import sqlalchemy as sa
from shop import app, database

from redrive.domain.actor import Role

with app:
    for tenant, count in (("finished", 2), ("running", 4), ("other", 1), ("typo", 1)):
        for number in range(count):
            print(app.enqueue("bill", number, key=number, tenant=tenant).delivery_id)
    tokens = {name: app.tokens.create(name, Role.ADMIN) for name in ("admin", "revoked")}
    tokens["scoped"] = app.tokens.create("scoped", Role.OPERATOR, tenants=["finished"])
    app.tokens.revoke(tokens["revoked"][1].id)

with database.begin() as db:
    sql = db.exec_driver_sql
    for table in ("note", "upload"):
        sql(f"CREATE TABLE {table} (id INTEGER PRIMARY KEY, tenant_id TEXT NOT NULL, created_at TIMESTAMP NOT NULL)")
        sql(f"CREATE INDEX {table}_age ON {table} (tenant_id, created_at, id)")
        for key, year in enumerate((2020, 2022, 2022, 2022, 2022, 2022, 2022, 2999), 1):
            tenant = "globex" if table == "note" and key > 3 else "acme"
            sql(f"INSERT INTO {table} VALUES ({key}, '{tenant}', '{year}-01-01 00:00:00.000000')")
    sql("CREATE TABLE archived (id INTEGER)")
    sql("CREATE TABLE legal_hold (note_id INTEGER, tenant_id TEXT, released_at TIMESTAMP)")
    sql("CREATE INDEX legal_hold_note ON legal_hold (note_id)")
    sql("CREATE INDEX legal_hold_tenant ON legal_hold (tenant_id)")
    sql("INSERT INTO legal_hold VALUES (5, 'globex', NULL)")
    sql("CREATE TABLE api_token (name TEXT, secret TEXT)")
    for name, (secret, _) in tokens.items():
        db.execute(sa.text("INSERT INTO api_token VALUES (:name, :secret)"), {"name": name, "secret": secret})

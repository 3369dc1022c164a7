"""Create the application's tables. Every row has expired, except upload 3, which has the path of upload 2."""

from shop import database

COLUMNS = "id INTEGER PRIMARY KEY, tenant_id TEXT, created_at TIMESTAMP NOT NULL"
OLD, NEW = "'2020-01-01 00:00:00'", "'2100-01-01 00:00:00'"

with database.begin() as db:
    run = db.exec_driver_sql
    run(f"CREATE TABLE contact ({COLUMNS})")
    run(f"CREATE TABLE note ({COLUMNS}, contact_id INTEGER)")
    run(f"CREATE TABLE upload ({COLUMNS}, contact_id INTEGER, path TEXT)")
    run(f"INSERT INTO contact VALUES (1, 'acme', {OLD}), (2, 'acme', {OLD}), (3, NULL, {OLD})")
    run(f"INSERT INTO note VALUES (1, 'acme', {OLD}, 1), (2, NULL, {OLD}, NULL)")
    run(f"""INSERT INTO upload VALUES
        (1, 'acme', {OLD}, 2, 'own.pdf'), (2, 'acme', {OLD}, 2, 'shared.pdf'),
        (3, 'acme', {NEW}, 2, 'shared.pdf'), (4, NULL, {OLD}, 2, 'ignored.pdf')""")

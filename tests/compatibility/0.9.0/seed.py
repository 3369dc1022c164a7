"""Create the application's tables. Note 3 has expired only if read as UTC, and has the path of note 2."""

from shop import database

with database.begin() as db:
    run = db.exec_driver_sql
    run("CREATE TABLE org (id TEXT PRIMARY KEY, retention_days INTEGER)")
    run("CREATE TABLE note (id INTEGER PRIMARY KEY, tenant_id TEXT NOT NULL, path TEXT, created_at TIMESTAMP NOT NULL)")
    run("CREATE TABLE api_token (secret TEXT NOT NULL)")
    run("INSERT INTO org VALUES ('acme', NULL), ('globex', 0), ('initech', NULL)")
    run("""INSERT INTO note VALUES
        (1, 'acme', 'own.pdf', '2020-01-01 00:00:00'), (2, 'acme', 'shared.pdf', '2020-01-01 00:00:00'),
        (3, 'acme', 'shared.pdf', '2025-12-30 20:00:00'), (4, 'globex', 'forever.pdf', '2020-01-01 00:00:00'),
        (5, 'initech', 'archived.pdf', '2020-01-01 00:00:00')""")

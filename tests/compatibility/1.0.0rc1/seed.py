"""Create the application's tables. Notes 2 and 4 reply to notes 1 and 3. All have expired, and note 1 is held."""

from shop import database

with database.begin() as db:
    run = db.exec_driver_sql
    run("CREATE TABLE note (id INTEGER PRIMARY KEY, tenant_id TEXT, created_at TIMESTAMP NOT NULL, root INTEGER)")
    run("CREATE TABLE legal_hold (id INTEGER PRIMARY KEY, tenant_id TEXT, note_id INTEGER)")
    for note, root in ((1, "NULL"), (2, 1), (3, "NULL"), (4, 3)):
        run(f"INSERT INTO note VALUES ({note}, 'acme', '2020-01-01 00:00:00', {root})")
    run("INSERT INTO legal_hold VALUES (1, 'acme', 1)")

"""Each sandbox starts with an empty ledger, and a test run leaves none behind."""

import secrets
import subprocess
import sys
from datetime import UTC, datetime

import psycopg
import pytest

from redrive import Redrive
from redrive.errors import RedriveError
from redrive.testing import Clock, Sandbox

pytestmark = pytest.mark.slow

SCHEMAS = "SELECT nspname FROM pg_namespace WHERE nspname LIKE 'redrive%'"


def contents(connection):
    ((schema,),) = connection.execute(SCHEMAS)
    tables = connection.execute("SELECT tablename FROM pg_tables WHERE schemaname = %s", (schema,)).fetchall()
    queries = [f"SELECT t::text FROM {schema}.{table} t ORDER BY 1" for (table,) in tables]
    queries += ["SELECT sequencename, last_value FROM pg_sequences ORDER BY 1"]
    queries += ["SELECT oid, tgenabled FROM pg_trigger ORDER BY 1"]
    return {query: connection.execute(query).fetchall() for query in queries}


def test_reused_schema_equals_a_new_one_without_a_superuser(database):
    app, snapshots, role = Redrive(), [], f"tester_{secrets.token_hex(4)}"
    app.handler("work")(lambda ctx, payload: None)
    with psycopg.connect(database, autocommit=True) as connection:
        connection.execute(f"CREATE ROLE {role}; GRANT CREATE ON DATABASE {connection.info.dbname} TO {role}")
        url = f"{database}{'&' if '?' in database else '?'}options=-c%20role%3D{role}"
        for _ in range(2):
            with Sandbox(app, ledger=url, clock=Clock(datetime(2030, 1, 1, tzinfo=UTC))) as box:
                snapshots.append(contents(connection))
                inbox = box.inbox()
                app.publish("order.paid", {}, event_id=1)
                app.enqueue("work", key=1, sequence="a")
                box.drain()
                assert len(inbox.requests) == 1
                box.assert_enqueued("work", disposition="delivered", times=1)
    assert snapshots[0] == snapshots[1]


def test_dropped_schema_is_replaced_and_none_outlives_the_process(database):
    script = """
import sys
from redrive import Redrive
from redrive.ledger import opening
from redrive.testing import Sandbox

with Sandbox(Redrive(), ledger=sys.argv[1]) as box:
    opening.drop(box.app.url)
with Sandbox(Redrive(), ledger=sys.argv[1]) as box:
    assert box.deliveries() == []
"""
    finished = subprocess.run([sys.executable, "-c", script, database], capture_output=True, text=True, check=False)
    assert (finished.returncode, finished.stderr) == (0, "")
    with psycopg.connect(database) as connection:
        assert connection.execute(SCHEMAS).fetchall() == []


def test_failed_start_leaves_the_application_unchanged(tmp_path, monkeypatch):
    app = Redrive(url := f"sqlite:///{tmp_path}/real.db")
    with pytest.raises(RedriveError), Sandbox(app, ledger=f"sqlite:///{tmp_path}/missing/test.db"):
        pass
    monkeypatch.setattr(Sandbox, "_stop_schedules", lambda *_: 1 / 0)  # the last step
    with pytest.raises(ZeroDivisionError), Sandbox(app):
        pass
    assert (app.url, app.environment, app._is_sandboxed) == (url, "development", False)

"""Earlier releases on PostgreSQL, run from their commits: their ledgers are upgraded, and shared with this release."""

from __future__ import annotations

import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import psycopg
import pytest
from tests.compatibility.record import extract
from tests.compatibility.release_rig import DEFAULT_BUILD, RELEASES, Release, current_release
from tests.support.services.postgres import PostgresServer

from redrive import Redrive
from redrive.errors import LedgerVersion
from redrive.ledger import opening

pytestmark = [pytest.mark.real_migrations, pytest.mark.critical]

SHOP = """
import json, os, pathlib, signal
from redrive import NoOp, Permanent, Policy, Redrive
from redrive.worker.settings import WorkerSettings

app = Redrive({url!r}, worker=WorkerSettings(slots=2, lease_s=4.0, reap_s=0.05, poll_s=0.1))
# Early releases accept only integers, which from_spec reads without a warning.
QUICK = Policy.from_spec(json.dumps(dict(json.loads(Policy().spec()), max_attempts=3, base=1_000, cap=10_000)))


@app.handler("work", policy=QUICK)
def work(ctx, payload):
    if payload == "nothing to do":
        raise NoOp
    if payload == "wrong":
        raise Permanent
    if payload == "in work" and not os.path.exists("killed"):
        pathlib.Path("killed").touch()
        os.kill(os.getpid(), signal.SIGKILL)
"""
BEGIN = """
import sys
sys.path.insert(0, ".")
from shop import app

def enqueue(payload, **more):
    return app.enqueue("work", payload, key=payload, **more).delivery_id

app.init()
"""
FILL = f"""{BEGIN}
for payload in ("fine", "nothing to do", "wrong"):
    enqueue(payload)
app.run(until_idle=True)
app.operations.cancel(enqueue("not wanted"), reason="a test")
enqueue("in line", delay="3s")
enqueue("in work")
app.run()
"""
SHARE = f"""{BEGIN}
enqueue("more")
app.run(burst=True)
"""
ON_REQUEST = f"""{BEGIN}
print("ready", flush=True)
for line in sys.stdin:
    enqueue(line)
    app.publish("order.paid", [line], event_id=("paid", line))
    app.run(burst=True)
    print(app.operations.status().dispositions["delivered"].count, flush=True)
"""
DISPOSITIONS = ["waiting", "leased", "delivered", "no_op", "dead", "cancelled"]
CATALOGUE = {
    "functions": "SELECT pg_get_functiondef(oid), proacl::text FROM pg_proc"
    " WHERE pronamespace = 'redrive'::regnamespace",
    "columns": "SELECT c.relname, a.attnum, a.attname, format_type(a.atttypid, a.atttypmod), a.attnotnull,"
    " a.attidentity, a.attacl::text, pg_get_expr(d.adbin, d.adrelid)"
    " FROM pg_attribute a JOIN pg_class c ON c.oid = a.attrelid"
    " LEFT JOIN pg_attrdef d ON d.adrelid = c.oid AND d.adnum = a.attnum"
    " WHERE c.relnamespace = 'redrive'::regnamespace AND a.attnum > 0",
    "indexes": "SELECT indexdef FROM pg_indexes WHERE schemaname = 'redrive'",
    "constraints": "SELECT conrelid::regclass::text, conname, pg_get_constraintdef(oid) FROM pg_constraint"
    " WHERE connamespace = 'redrive'::regnamespace",
    "triggers": "SELECT pg_get_triggerdef(t.oid) FROM pg_trigger t JOIN pg_class c ON c.oid = t.tgrelid"
    " WHERE c.relnamespace = 'redrive'::regnamespace AND NOT tgisinternal",
    "relations": "SELECT relname, relkind::text, reloptions, relacl::text FROM pg_class"
    " WHERE relnamespace = 'redrive'::regnamespace",
    "types": "SELECT typname, typtype::text, typacl::text FROM pg_type WHERE typnamespace = 'redrive'::regnamespace",
}


def catalogue(url: str) -> dict[str, list[Any]]:
    """Everything that the schema consists of."""
    with psycopg.connect(url) as conn:
        return {
            object_kind: sorted(map(repr, conn.execute(text.encode()).fetchall()))
            for object_kind, text in CATALOGUE.items()
        }


def ledger_state(url: str) -> tuple[dict[str, int], dict[str, str]]:
    """How many deliveries are in each disposition, all of them sound; and what `redrive check` says of the schema."""
    app = Redrive(url)
    dispositions = app.operations.status().dispositions
    assert app.operations.verify().ok
    app.close()
    states = {
        finding.check: finding.state
        for finding in opening.run_checks(url, "development")
        if finding.check in ("schema", "functions")
    }
    return {disposition: count.count for disposition, count in dispositions.items() if count.count}, states


@pytest.fixture(scope="module", params=RELEASES[1:], ids=lambda release: release["version"])
def source(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> str:
    """The folder of an earlier release's code. 0.1.0 had no PostgreSQL."""
    directory = tmp_path_factory.mktemp("release")
    extract(request.param["commit"], directory)
    return str(directory / "src")


@pytest.fixture
def old(source: str, tmp_path: Path, database: str) -> Iterator[Release]:
    (tmp_path / "shop.py").write_text(SHOP.format(url=database))
    (tmp_path / "redrive.toml").write_text(f'app = "shop:app"\nledger = "{database}"\n')
    release = Release("old", Path(sys.executable), tmp_path, source)
    yield release
    release.stop()


@pytest.fixture
def new(tmp_path: Path) -> Iterator[Release]:
    release = current_release(tmp_path)
    yield release
    release.stop()


@pytest.fixture
def fresh_catalogue(postgres: PostgresServer) -> Iterator[dict[str, list[Any]]]:
    """The catalogue of a ledger that this release has made."""
    name = postgres.create_database()
    opening.create(postgres.url(name), "development")
    yield catalogue(postgres.url(name))
    postgres.drop_database(name)


@pytest.mark.slow
@pytest.mark.promise("deploy-earlier-ledger", "postgres-functions")
@pytest.mark.full_except(DEFAULT_BUILD)
def test_upgraded_ledger_has_the_same_schema_as_a_new_one(
    old: Release, new: Release, database: str, fresh_catalogue: dict[str, list[Any]]
) -> None:
    filled = old.script(FILL)
    assert filled.returncode == -signal.SIGKILL, filled.stderr
    pending = [step.label for step in opening.pending_migrations(database).todo]
    failed = {finding.check for finding in opening.run_checks(database, "development") if finding.state == "failed"}
    if not pending:
        assert ledger_state(database) == (dict.fromkeys(DISPOSITIONS, 1), {"schema": "ok"})
    elif pending == ["functions"] and "functions" not in failed:  # only their bodies have changed
        assert ledger_state(database) == (dict.fromkeys(DISPOSITIONS, 1), {"schema": "ok", "functions": "warning"})
    else:
        with pytest.raises(LedgerVersion, match="this release needs"):
            ledger_state(database)
    opening.create(database, "development")
    assert catalogue(database) == fresh_catalogue
    assert ledger_state(database) == (dict.fromkeys(DISPOSITIONS, 1), {"schema": "ok"})
    # The earlier release goes on beside this one, and undoes nothing.
    shared = old.script(SHARE)
    assert shared.returncode == 0, shared.stderr
    assert catalogue(database) == fresh_catalogue
    new.ok("worker", "--until-idle", "-q")
    assert ledger_state(database) == ({"delivered": 4, "no_op": 1, "dead": 1, "cancelled": 1}, {"schema": "ok"})


@pytest.mark.slow
@pytest.mark.promise("online-migrations")
@pytest.mark.full_except(DEFAULT_BUILD)
def test_older_version_keeps_working_between_the_steps_of_an_upgrade(
    old: Release, source: str, tmp_path: Path, database: str
) -> None:
    delivered = []
    with subprocess.Popen(
        [sys.executable, "-P", "-c", ON_REQUEST],
        cwd=tmp_path,
        env={"PYTHONPATH": source},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as application:

        def run_a_job(step: str) -> None:
            print(f"{len(delivered)} {step.partition(';')[0]}", file=application.stdin, flush=True)
            delivered.append(int(application.stdout.readline()))

        assert application.stdout.readline() == "ready\n"
        applied = opening.create(database, "development", progress=run_a_job)
        run_a_job("finished")
    assert delivered == list(range(1, len(delivered) + 1))
    assert len(delivered) > len(applied)


@pytest.mark.slow
@pytest.mark.promise("postgres-functions")
@pytest.mark.full_except(DEFAULT_BUILD)
def test_older_version_runs_jobs_on_the_current_schema_without_altering_it(
    old: Release, database: str, fresh_catalogue: dict[str, list[Any]]
) -> None:
    opening.create(database, "development")
    shared = old.script(SHARE)
    assert shared.returncode == 0, shared.stderr
    assert catalogue(database) == fresh_catalogue
    assert ledger_state(database) == ({"delivered": 1}, {"schema": "ok"})

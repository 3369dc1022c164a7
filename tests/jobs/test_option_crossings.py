"""Where ``sensitive``, ``on_failure`` and ``expires`` meet each other, other producers and key rotation."""

import asyncio
import re
import uuid
from contextlib import ExitStack
from pathlib import Path

import psycopg
import pytest
from tests.support.console_rig import HOUR, SECOND, console_rig
from tests.support.reads_support import ledger_location

from redrive import Conflict, InvalidInput, JobSpec, Permanent, Policy, Redrive, Retry, WorkerSettings
from redrive.domain.delivery import AttemptCompletion, CompletionStatus
from redrive.domain.identity import derive_id
from redrive.domain.outcome import DELIVERED
from redrive.domain.recovery import MAX_GENERATIONS
from redrive.jobs.producer import batch_draft
from redrive.ledger.lifecycle import close, expiry
from redrive.runtime.job_control import LedgerJobControl
from redrive.types import RetentionRules

pytestmark = pytest.mark.slow
OLD_KEY, NEW_KEY = "old-" * 10, "new-" * 10
SQL_PAGE = Path(__file__).parents[2] / "docs/reference/sql.md"


@pytest.fixture(params=["sqlite", pytest.param("postgres", marks=pytest.mark.full)])
def rig(request, tmp_path):
    with console_rig(ledger_location(request, tmp_path)) as rig:
        yield rig
        rig.desk.pass_time(SECOND)
        assert not rig.app.operations.verify().problems


@pytest.fixture
def open_app(rig):
    """Return a function that opens an application with some keys and no handlers."""
    with ExitStack() as stack:
        settings = {"environment": "test", "clock": rig.desk.clock, "worker": WorkerSettings(solo_children=0)}
        yield lambda *keys: stack.enter_context(Redrive(rig.desk.url, secret_keys=keys, **settings))


def echo(context, payload):
    return payload


def reject(context, payload):
    raise Permanent("rejected")


def reap(app):
    asyncio.run(app.ledger.reap(200, [0.5], []))


@pytest.mark.parametrize("name", ["webhook", "queue.orders", "redrive.alert"])
def test_built_in_handler_is_refused_as_a_callback(tmp_path, name):
    with Redrive(f"sqlite:///{tmp_path}/ledger.db", environment="test") as app:
        app.init()
        app.handler("charge")(reject)
        with pytest.raises(InvalidInput) as refused:
            app.enqueue("charge", on_failure=name, allow_unknown=True)
    assert refused.value.param == "on_failure"


def test_member_key_is_no_plain_hash_if_only_the_worker_knows_that_the_handler_is_sensitive(rig, open_app, monkeypatch):
    mailer, shop, plain_hashes = open_app(OLD_KEY), open_app(OLD_KEY), []
    mailer.handler("mail", sensitive=True)(echo)
    mailer.run(burst=True)

    def recording(*parts):
        plain_hashes.append((digest := derive_id(*parts)).hex())
        return digest

    @shop.handler("parent")
    def parent(context, payload):
        shop.current_batch().add([JobSpec("mail", "1234")], allow_unknown=True)

    monkeypatch.setattr(batch_draft.identity, "derive_id", recording)
    shop.batch([JobSpec("parent")])
    shop.run(burst=True)
    ((key,),) = rig.desk.ask("SELECT key FROM @delivery WHERE handler = 'mail'")
    assert plain_hashes
    assert key.partition("/")[0] not in plain_hashes


def test_rekey_covers_a_result_that_retention_has_moved_to_its_batch(rig, open_app):
    old = open_app(OLD_KEY)
    old.handler("issue", sensitive=True, store_result=True)(echo)
    batch = old.batch([JobSpec("issue", "early"), JobSpec("issue", "late", delay="3h")])
    old.run(burst=True)
    rig.desk.pass_time(2 * HOUR)
    old.operations.purge(RetentionRules(delivered="1h"), actor="ada")
    open_app(NEW_KEY, OLD_KEY).destinations.rekey()
    new = open_app(NEW_KEY)
    new.handler("issue", sensitive=True, store_result=True)(echo)
    rig.desk.pass_time(HOUR)
    new.run(burst=True)
    assert list(new.get_batch(batch.id).results()) == ["early", "late"]


def test_rekey_during_an_attempt_does_not_fail_its_checkpoint(rig, open_app):
    old, both = open_app(OLD_KEY), open_app(NEW_KEY, OLD_KEY)

    def steps(context, payload):
        if context.saved:
            both.destinations.rekey()
        context.checkpoint(context.attempt)
        if context.attempt == 1:
            raise Retry

    for app in (old, both):
        app.handler("steps", sensitive=True)(steps)
    job = old.enqueue("steps")
    old.run(burst=True)
    rig.desk.pass_time(HOUR)
    both.run(burst=True)
    assert job.state == "delivered"


@pytest.mark.critical
@pytest.mark.parametrize("rig", ["sqlite", "postgres"], indirect=True)
def test_producer_without_the_handler_frees_an_expired_jobs_lock_and_merges_nothing_into_it(rig, open_app):
    worker, producer = open_app(), open_app()
    worker.handler("ping", expires="20s")(echo)
    worker.run(burst=True)
    locked = producer.enqueue("ping", lock="a", allow_unknown=True)
    merged = producer.enqueue("ping", key="k", if_pending="keep", allow_unknown=True)
    rig.desk.pass_time(20 * SECOND)
    assert producer.enqueue("ping", key="k", if_pending="keep", allow_unknown=True).id != merged.id
    rig.desk.pass_time(2 * SECOND)
    reap(producer)
    assert producer.operations.show(locked.id).is_expired


def test_correction_by_a_process_without_the_handler_never_expires(rig, open_app):
    worker, operator = open_app(), open_app()
    worker.handler("ping", expires="20s")(lambda context, payload: payload or reject(context, payload))
    worker.run(burst=True)
    job = operator.enqueue("ping", allow_unknown=True)
    worker.run(burst=True)
    operator.correct(job.id, "fixed", reason="wrong payload")
    rig.desk.pass_time(60 * SECOND)
    worker.run(burst=True)
    assert [view.disposition for view in operator.operations.search().items] == ["delivered", "dead"]


def test_job_cannot_retry_a_sensitive_job_forever_with_unchanged_corrections(rig, open_app):
    app, refusals = open_app(OLD_KEY), []
    app.handler("charge", sensitive=True)(reject)
    charges = [app.enqueue("charge", "card")]

    @app.handler("again")
    def again(context, payload):
        try:
            charges.append(app.correct(charges[-1].id, "card", reason="try again"))
        except Conflict as refusal:
            refusals.append(refusal)

    for _ in range(MAX_GENERATIONS + 1):
        app.enqueue("again", delay="1s")
        app.run(burst=True)
        rig.desk.pass_time(2 * SECOND)
        app.run(burst=True)
    assert (len(charges), len(refusals)) == (MAX_GENERATIONS + 1, 1)


def test_batch_waits_for_a_member_that_its_worker_wrongly_took_for_expired(rig, open_app, monkeypatch):
    monkeypatch.setattr(LedgerJobControl, "expired", lambda self, lease: True)  # as if the worker's clock were ahead
    hasty = open_app()
    hasty.handler("ping", expires="1h")(echo)
    hasty.run(burst=True)
    batch = open_app().batch([JobSpec("ping")], allow_unknown=True)
    hasty.run(burst=True)
    assert [member.state for member in batch.members()] == ["waiting"]
    assert batch.status().state == "running"


def test_expired_member_stays_cancelled_after_retention(rig, open_app):
    app = open_app()
    app.handler("ping", expires="20s")(echo)
    app.enqueue("ping", key="early")
    rig.desk.pass_time(21 * SECOND)
    reap(app)
    batch = app.batch([JobSpec("ping", key="early"), JobSpec("ping"), JobSpec("ping", delay="1d")])
    rig.desk.pass_time(21 * SECOND)
    reap(app)
    rig.desk.pass_time(2 * HOUR)
    app.operations.purge(RetentionRules(no_op="1h"), actor="ada")
    assert len(app.operations.search().items) == 1
    assert [member.state for member in batch.members()] == ["cancelled", "cancelled", "waiting"]


def test_reaper_reads_no_expiry_for_a_plain_job(rig, open_app, monkeypatch):
    app = open_app()
    app.handler("plain", policy=Policy(max_age="1m"))(echo)
    job = app.enqueue("plain")
    rig.desk.pass_time(61 * SECOND)
    monkeypatch.delattr(expiry, "expiry_time")
    reap(app)
    assert job.state == "dead"


def test_late_success_erases_a_sensitive_job_and_runs_no_callback(rig, open_app, monkeypatch):
    app, leases = open_app(OLD_KEY), []
    app.handler("undo")(echo)

    @app.handler("charge", sensitive=True, on_failure="undo", expires="20s")
    def charge(context, payload):
        leases.append(context._lease)
        context.checkpoint(payload)
        raise TimeoutError

    job = app.enqueue("charge", "card")
    app.run(burst=True)
    late = AttemptCompletion.of(leases[0], DELIVERED, 0.5, 1)
    status = app.ledger.transact_sync(lambda tx, now: close.close_one(tx, now, None, late), "close")
    assert (status, job.state) == (CompletionStatus.LATE_ACCEPTED, "delivered")
    assert rig.desk.ask("SELECT length(payload) FROM @delivery") == [(0,)]
    assert not rig.desk.ask("SELECT seq FROM @job_checkpoint")


@pytest.mark.parametrize("rig", ["postgres"], indirect=True)
@pytest.mark.full
def test_restricted_role_gets_the_expiry_and_callback_without_further_grants(rig, open_app):
    worker, producer, failed = open_app(), open_app(), []
    worker.handler("undo")(lambda context, payload: failed.append(payload))
    worker.handler("charge", expires="20s", on_failure="undo")(reject)
    worker.run(burst=True)
    grants = re.findall(r"```sql\n(GRANT .*?)```", SQL_PAGE.read_text(), re.DOTALL)[0]
    url, schema, role = rig.desk.url.partition("?")[0], worker.ledger.url.schema, f"shop_{uuid.uuid4().hex}"
    with psycopg.connect(url) as conn:
        conn.execute(f"CREATE ROLE {role}; {grants.replace('shop', role).replace('redrive', schema)}")
    for name in ("late", "timely"):
        rig.desk.pass_time(30 * SECOND)
        with psycopg.connect(url) as conn:
            conn.execute(f"SET ROLE {role}")
            conn.execute("SELECT set_config('redrive.now', %s, false)", [str(rig.desk.clock())])
            conn.execute(f"SELECT {schema}.enqueue('charge', %s::json, %s::json)", [f'"{name} SQL"', f'"{name}"'])
            producer.enqueue("charge", f"{name} Python", connection=conn, allow_unknown=True)
    rig.desk.pass_time(SECOND)
    worker.run(burst=True)
    assert sorted(failed) == ["timely Python", "timely SQL"]
    assert sum(view.is_expired for view in worker.operations.search().items) == 2

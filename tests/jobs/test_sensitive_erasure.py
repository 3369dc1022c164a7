"""A sensitive job's payload, checkpoint and result are erased when nothing can need them any more."""

import re
import sqlite3
from pathlib import Path

import psycopg
import pytest
from tests.support.cli_rig import ok
from tests.support.copies import copy_of
from tests.support.fleet_support import execute
from tests.support.sensitive_rig import SECRET_KEYS, SensitiveRig, count_stored
from tests.support.sensitive_rig import rig as rig

from redrive import Conflict, Context, Permanent, Redrive, ResultUnavailable
from redrive.errors import RedriveError
from redrive.operations.replays.preview import Selection
from redrive.testing import Sandbox
from redrive.types import RetentionRules

pytestmark = [pytest.mark.slow, pytest.mark.promise("sensitive-erased")]
on_postgres = pytest.mark.parametrize("url", ["postgres"], indirect=True)
SQL_PAGE = Path(__file__).parents[2] / "docs/reference/sql.md"


def test_success_erases_the_payload_and_checkpoint_at_once_and_the_result_after_an_hour(rig):
    job, plain = rig.issue.enqueue("secret"), rig.app.task(name="plain")(lambda: "kept").enqueue()
    assert rig.stored() == {"payloads": 1}
    rig.run()
    assert rig.stored() == {"results": 1}
    rig.run(3599)
    assert job.result() == "secret"
    rig.run(1)
    assert rig.stored() == {}
    with pytest.raises(ResultUnavailable, match="succeeded, but the job is sensitive, so its result was erased"):
        job.result()
    assert plain.result() == "kept"
    assert execute(rig.url, "SELECT count(*) FROM {s}attempt") == [(2,)]
    assert execute(rig.url, "SELECT count(*) FROM {s}pending_erasure") == [(0,)]


def test_plain_jobs_queue_no_erasure(rig):
    task = rig.app.task(name="plain")(lambda: None)
    task.enqueue()
    rig.app.cancel(task.using(delay="1h").enqueue().delivery_id, reason="unwanted")
    rig.run()
    assert execute(rig.url, "SELECT count(*) FROM {s}pending_erasure") == [(0,)]
    assert execute(rig.url, "SELECT count(*) FROM {s}delivery WHERE length(payload) > 0") == [(2,)]


def test_cancellation_and_replacement_erase_without_a_worker(rig):
    rig.app.cancel(rig.issue.enqueue("unwanted").delivery_id, reason="unwanted")
    assert rig.stored() == {}
    for token in ("old", "new"):
        job = rig.issue.using(key="user", if_pending="replace").enqueue(token)
    assert rig.stored() == {"payloads": 1}
    rig.run()
    assert job.result() == "new"


@pytest.mark.full
def test_renewed_job_runs_with_its_arguments_after_its_predecessor_is_erased(rig):
    seen = []

    @rig.app.task(name="flaky", sensitive=True)
    def flaky(token: str) -> None:
        seen.append(token)
        if len(seen) == 1:
            raise ConnectionError

    first = flaky.using(key="user", if_pending="keep").enqueue("secret")
    rig.run()
    renewal = flaky.using(key="user", if_pending="keep").enqueue("secret")
    assert renewal.delivery_id != first.delivery_id
    assert rig.stored() == {"payloads": 1}
    rig.run(3600)
    assert seen == ["secret", "secret"]


@pytest.mark.full
@pytest.mark.parametrize("ending", ["replay", "discard", "correct"])
def test_dead_letter_keeps_its_payload_and_checkpoint_until_it_is_resolved(rig, ending):
    job = rig.issue.enqueue("bad")
    rig.run()
    rig.run(7200)
    assert rig.stored() == {"payloads": 1, "checkpoints": 1}
    if ending == "replay":
        rig.is_fixed = True
        rig.app.plans.create(Selection(deliveries=(job.delivery_id,)), reason="fixed", start=True)
        rig.run(60)
        assert job.result() == "bad"
    elif ending == "discard":
        rig.app.cancel(job.delivery_id, reason="obsolete")
        assert rig.stored() == {}
        with pytest.raises(RedriveError):
            rig.app.correct(job.delivery_id, {"token": "good"}, reason="too late", allow_in_doubt=True)
    else:
        rig.app.correct(job.delivery_id, {"token": "good"}, reason="typo", allow_in_doubt=True)
        assert rig.stored() == {"payloads": 1}
    rig.run()
    rig.run(3600)
    assert rig.stored() == {}


@pytest.mark.parametrize("is_purged", [pytest.param(False, marks=pytest.mark.full), True], ids=["retained", "purged"])
def test_member_result_lasts_while_its_batch_or_callback_needs_it(rig, is_purged):
    collected = []

    @rig.app.task(name="collect")
    def collect() -> None:
        if not rig.is_fixed:
            raise Permanent("broken")
        collected.extend(rig.app.current_batch().results())

    members = [rig.issue.spec("early"), rig.issue.using(delay="3h").spec("late")]
    batch = rig.app.batch(members, on_success=collect.spec())
    rig.run()
    rig.run(7200)
    if is_purged:
        rig.app.operations.purge(RetentionRules.parse({"delivered": "1h"}), actor="ada")
    assert rig.stored()["results"] == 1
    rig.run(3600)
    rig.run(7200)
    assert rig.stored() == {"results": 2}, "the callback is a dead letter"
    rig.is_fixed = True
    rig.app.plans.create(Selection(), reason="fixed", start=True)
    rig.run(60)
    assert collected == ["early", "late"]
    rig.run(600)
    assert rig.stored() == {}
    with pytest.raises(ResultUnavailable, match="result was erased"):
        list(batch.results())


def test_sandbox_keeps_a_result_until_an_hour_has_passed():
    app = Redrive(secret_keys=SECRET_KEYS)
    task = app.task(name="issue", sensitive=True)(lambda: "secret")
    with Sandbox(app) as sandbox:
        job = task.enqueue()
        sandbox.drain()
        assert job.result() == "secret"
        sandbox.run_for("1h")
        with pytest.raises(ResultUnavailable):
            job.result()


def test_only_an_unerased_sensitive_payload_can_be_changed(rig):
    rig.app.cancel(rig.issue.enqueue("erased").delivery_id, reason="unwanted")
    rig.app.task(name="plain")(lambda: None).enqueue()
    rig.issue.enqueue("pending")
    for seq, column in ((1, "payload"), (2, "payload"), (3, "tenant")):
        value = "delivery_id" if column == "payload" else "'other'"
        with pytest.raises((sqlite3.IntegrityError, psycopg.IntegrityError), match="insert-only"):
            execute(rig.url, f"UPDATE {{s}}delivery SET {column} = {value} WHERE seq = {seq}")
    execute(rig.url, "UPDATE {s}delivery SET payload = substr(payload, 1, 0) WHERE seq = 3")
    (problem,) = rig.app.operations.verify().problems
    assert "erased although the delivery can still run" in str(problem)


@on_postgres
@pytest.mark.parametrize("level", ["REPEATABLE READ", pytest.param("SERIALIZABLE", marks=pytest.mark.full)])
def test_restricted_role_erases_when_it_cancels_merges_or_completes(rig, level):
    page = SQL_PAGE.read_text()
    with psycopg.connect(rig.url) as conn:
        role = f"shop_{conn.info.dbname}"
        conn.execute(
            f"CREATE ROLE {role}; " + re.findall(r"```sql\n(GRANT .*?)```", page, re.DOTALL)[0].replace("shop", role)
        )
        conn.execute(f"GRANT SELECT, INSERT, UPDATE ON redrive.pending_key, redrive.delivery_state TO {role}")
        conn.execute(f"GRANT SELECT, INSERT ON redrive.transition, redrive.job_options TO {role}")
        conn.execute(f"GRANT INSERT ON redrive.attempt, redrive.job_result TO {role}")

    def connect():
        conn = psycopg.connect(rig.url)
        conn.isolation_level = psycopg.IsolationLevel[level.replace(" ", "_")]
        conn.execute(f"SET ROLE {role}")
        conn.execute("SELECT set_config('redrive.now', %s, false)", [str(rig.clock())])
        return conn

    @rig.app.task(name="charge", sensitive=True)
    def charge(context: Context, token: str) -> None:
        context.checkpoint("before the snapshot")
        with connect() as conn:
            context.checkpoint("after the snapshot")
            context.complete_in(conn)

    rig.issue.using(key="user", if_pending="replace").enqueue("old")
    with connect() as conn:
        rig.issue.using(key="user", if_pending="replace", connection=conn).enqueue("new")
    assert rig.stored() == {"payloads": 1}
    with connect() as conn:
        conn.execute("""SELECT redrive.cancel('default', '"user"', 'issue')""")
    assert rig.stored() == {}
    job = charge.enqueue("secret")
    rig.run()
    assert job.result() is None
    assert "payloads" not in rig.stored()
    rig.run(3600)
    assert rig.stored() == {}


@on_postgres
def test_duplicate_in_an_older_snapshot_is_recognised_after_erasure(rig):
    job = rig.issue.using(key="user").enqueue("secret")
    with psycopg.connect(rig.url) as conn:
        conn.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ
        conn.execute("SELECT 1")
        rig.run()
        assert rig.issue.using(key="user", connection=conn).enqueue("secret").delivery_id == job.delivery_id
    assert rig.stored() == {"results": 1}


@pytest.mark.full
def test_tenant_erasure_leaves_nothing_for_the_duty_to_trip_over(rig):
    for token in ("good", "bad"):
        rig.issue.using(tenant="acme").enqueue(token)
    rig.run()
    rig.app.erase_tenant("acme", reason="account closed")
    survivor = rig.issue.using(delay="1d").enqueue("later")
    rig.run(3600)
    assert rig.stored() == {"payloads": 1}
    rig.run(86400)
    assert survivor.result() == "later"


def test_adopted_copy_has_no_sensitive_data_although_it_has_the_keys(rig, url, request):
    @rig.app.task(name="plain")
    def plain() -> None:
        raise Permanent("broken")

    plain.enqueue()
    dead = rig.issue.enqueue("bad")
    members = [rig.issue.spec("done"), rig.issue.using(delay="1d").spec("later")]
    rig.app.batch(members, on_success=rig.issue.spec("callback"))
    rig.run()
    inherited = rig.stored()
    assert inherited == {"payloads": 2, "checkpoints": 1, "results": 1, "callbacks": 1}
    assert execute(url, "SELECT count(*) FROM {s}stored_secret") == [(1,)]
    with (
        copy_of(url, request) as copy_url,
        Redrive(copy_url, environment="staging", clock=rig.clock, secret_keys=SECRET_KEYS) as staging,
    ):
        staging.adopt_ledger("development", reason="refresh")
        assert count_stored(copy_url) == {}
        assert execute(copy_url, "SELECT count(*) FROM {s}stored_secret") == [(0,)]
        assert execute(copy_url, "SELECT handler FROM {s}dead_letter WHERE state = 'open'") == [("plain",)]
        with pytest.raises(RedriveError):
            staging.plans.create(Selection(deliveries=(dead.delivery_id,)), reason="try", start=True)
        assert staging.operations.verify().problems == ()
    assert rig.stored() == inherited


@pytest.mark.full
def test_key_still_detects_duplicates_and_conflicts_after_erasure(rig):
    job = rig.issue.using(key="user").enqueue("secret")
    rig.run()
    assert rig.issue.using(key="user").enqueue("secret").delivery_id == job.delivery_id
    with pytest.raises(Conflict):
        rig.issue.using(key="user").enqueue("other")
    assert rig.stored() == {"results": 1}


@pytest.mark.full
def test_failure_callback_keeps_its_copy_when_the_dead_letter_is_discarded(rig):
    seen = []

    @rig.app.task(name="revoke")
    def revoke(token: str) -> None:
        seen.append(token)

    rig.app.pause(handler="revoke", reason="not yet", as_is=True)
    job = rig.issue.using(on_failure=revoke).enqueue("bad")
    rig.run()
    rig.app.cancel(job.delivery_id, reason="obsolete")
    assert rig.stored() == {"payloads": 1}
    rig.app.resume(handler="revoke", reason="now")
    rig.run()
    assert seen == ["bad"]
    rig.run(3600)
    assert rig.stored() == {}


@pytest.mark.full
@pytest.mark.parametrize("url", ["sqlite"], indirect=True)
@pytest.mark.parametrize("method", ["backup", "copy"])
def test_erasure_continues_in_a_backup_or_a_copy_on_postgres(rig, method, tmp_path, request):
    rig.issue.enqueue("done")
    later = rig.issue.using(delay="2h").enqueue("later")
    rig.run()
    if method == "backup":
        target = f"sqlite:///{tmp_path}/backup.db"
        ok("ledger", "backup", f"{tmp_path}/backup.db", "--ledger", rig.url)
        ok("ledger", "declare-original", "--ledger", target, "--reason", "restored", "--yes")
    else:
        target = request.getfixturevalue("database")
        ok("ledger", "copy", "--ledger", rig.url, "--to", target)
    moved = SensitiveRig(target)
    with moved.app:
        assert moved.stored() == {"payloads": 1, "results": 1}
        moved.run(7300)
        assert moved.app.results.wait(later.delivery_id) == "later"
        assert moved.stored() == {"results": 1}


def test_expired_job_is_erased(rig):
    job = rig.issue.using(expires="20s").enqueue("secret")
    rig.run(30)
    assert (job.state, rig.stored()) == ("no_op", {})

"""The retention, encryption and adoption of a chord's rows, and the warning before a replay."""

import pytest
from celery import Celery, chord
from celery.exceptions import ChordError
from tests.support.celery_bridge_rig import bridge_rig
from tests.support.celery_chords import define_tasks, in_seconds, kinds, recover, register_worker
from tests.support.celery_workflows import build
from tests.support.cli_rig import spawn
from tests.support.copies import copy_of
from tests.support.fleet_support import execute
from tests.support.reads_support import LEDGERS
from tests.support.sensitive_rig import SECRET_KEYS
from tests.support.waiting import DEADLINE_S

from redrive import Redrive
from redrive.contrib.celery import run_on
from redrive.types import RetentionRules

pytestmark = [pytest.mark.slow, pytest.mark.full_except("postgres")]
SECRET = "4111" + "-secret"
DAY_S = 86400


@pytest.fixture(params=LEDGERS)
def rig(request, tmp_path):
    with bridge_rig(request, tmp_path, app_options={"secret_keys": SECRET_KEYS}) as bridge:
        yield bridge


def purge_after(rig, days):
    rig.work(after_s=days * DAY_S)
    rig.app.operations.purge(RetentionRules(delivered="1d"), actor="test")


@pytest.mark.parametrize("last", ["waiting", "dead"])
def test_sensitive_result_is_encrypted_and_lasts_until_its_chord_ends(rig, last):
    echo, body, _ = define_tasks(rig)
    card = rig.task(lambda: SECRET, name="card", sensitive=True)
    rig.failing = {"2"} if last == "dead" else set()
    result = chord([card.s(), echo.s(2).set(eta=in_seconds(rig, 0 if last == "dead" else 3 * DAY_S))])(body.s())
    rig.work()
    assert SECRET not in repr(rig.rows("SELECT value FROM @celery_state"))
    purge_after(rig, days=2)
    assert rig.job(result.parent[0]) is None

    recover(rig) if last == "dead" else rig.work(after_s=DAY_S)
    assert rig.calls == [[SECRET, 2]]
    assert SECRET not in repr([rig.rows(f"SELECT * FROM @{table}") for table in ("delivery", "job_result")])
    assert "part" not in kinds(rig)
    purge_after(rig, days=2)
    assert kinds(rig) == set()


def test_chord_fails_if_erasure_has_deleted_a_result(rig):
    echo, body, errback = define_tasks(rig)
    rig.celery.redrive_bridge.tenant = lambda call: "acme" if call.args == [1] else None
    chord([echo.s(1), echo.s(2).set(eta=in_seconds(rig, 600))])(body.s().on_error(errback.s()))
    rig.work()
    rig.app.erase_tenant("acme", reason="account closed", wait=0)
    rig.work(after_s=600)

    assert rig.calls == [ChordError]


def test_adoption_cancels_members_without_running_errbacks(url, request):
    with Redrive(url, secret_keys=SECRET_KEYS) as app:
        app.init()
        celery = Celery(set_as_current=False, fixups=[])
        run_on(celery, app, sensitive=True, threads=True)
        chord([celery.signature("echo", [SECRET])], app=celery)(celery.signature("body"))
    with copy_of(url, request) as copy_url, Redrive(copy_url, environment="staging", secret_keys=SECRET_KEYS) as copy:
        copy.adopt_ledger("development", reason="refresh")
        assert execute(copy_url, "SELECT kind FROM {s}celery_state") == [("chord",)]


def test_replay_warns_only_about_tasks_whose_errbacks_have_run(rig):
    echo, _, errback = define_tasks(rig)
    rig.failing = {"1", "2"}
    echo.apply_async([1], link_error=errback.s())
    echo.delay(2)
    rig.work()
    register_worker(rig)

    assert rig.app.preview_recovery(handler="echo", allow_in_doubt=True).replay.errbacks_run == 1
    assert recover(rig).errbacks_run == 1


def test_recover_command_prints_the_warning(url, tmp_path):
    celery, app = build(url, threads=True, acks_late=False)
    with app:
        app.init()
        celery.signature("first", ["failure"]).on_error(celery.signature("errback")).delay()
        app.run(burst=True)
    process = spawn("recover", "--handler", "first", "--allow-in-doubt", "--dry-run", cwd=tmp_path, REDRIVE_LEDGER=url)
    assert "errbacks have already run for 1 task" in str(process.communicate(timeout=DEADLINE_S))

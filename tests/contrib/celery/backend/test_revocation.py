"""``revoke``, the other remote control commands, and chords whose members are cancelled."""

import pytest
from celery import chord, group, signals
from celery.exceptions import ChordError
from tests.support.celery_bridge_rig import bridge_rig
from tests.support.celery_chords import define_tasks, kinds, recover
from tests.support.reads_support import LEDGERS
from tests.support.sensitive_rig import SECRET_KEYS

from redrive import ConfigError

pytestmark = [pytest.mark.slow, pytest.mark.full_except("postgres")]


@pytest.fixture(params=LEDGERS)
def rig(request, tmp_path):
    with bridge_rig(request, tmp_path, app_options={"secret_keys": SECRET_KEYS}) as bridge:
        yield bridge


def test_revoked_waiting_tasks_never_run_and_send_the_signal(rig):
    _, body, _ = define_tasks(rig)
    revoked = []

    def record(request, **_):
        revoked.append(request.id)

    signals.task_revoked.connect(record)
    try:
        results = group(body.s(1), body.s(2))()
        results.revoke()
        results.revoke()
        assert [result.state for result in results] == ["REVOKED"] * 2
        rig.work()
    finally:
        signals.task_revoked.disconnect(record)

    assert (rig.calls, sorted(revoked)) == ([], sorted(result.id for result in results))


def test_task_that_is_revoked_before_it_is_sent_never_runs(rig):
    echo, body, _ = define_tasks(rig)
    step = (echo.s(1) | body.s())()
    rig.celery.control.revoke([step.id, "later"])
    assert rig.celery.AsyncResult(step.id).state == "REVOKED"
    later = body.apply_async([2], task_id="later")
    rig.work()
    assert (rig.calls, step.parent.state, step.state, later.state) == ([], "SUCCESS", "REVOKED", "REVOKED")

    body.apply_async([3], task_id="later")
    rig.work()
    assert rig.calls == [3]


@pytest.mark.parametrize(("ending", "state"), [("return", "SUCCESS"), ("retry", "REVOKED"), ("replace", "REVOKED")])
def test_revoked_running_task_finishes_its_attempt_but_does_not_continue(rig, ending, state):
    @rig.task(bind=True)
    def running(self):
        rig.calls.append("ran")
        rig.celery.control.revoke(self.request.id)
        if ending == "retry":
            raise self.retry(countdown=0)
        return self.replace(running.s()) if ending == "replace" else None

    result = running.delay()
    rig.work()
    rig.work()

    assert (rig.calls, result.state) == (["ran"], state)


def test_stamp_revokes_only_the_tasks_that_have_it(rig):
    _, body, _ = define_tasks(rig)
    for order in ("a", "b"):
        signature = body.s(order)
        signature.stamp(order=order)
        signature.delay()
    rig.celery.control.revoke_by_stamped_headers({"order": ["a"]})
    rig.work()

    assert rig.calls == ["b"]


def test_ping_lists_live_workers_and_other_commands_name_their_alternative(rig):
    control = rig.celery.control
    ((name, reply),) = control.inspect().ping().items()
    assert (reply, control.ping([name]), control.ping(["celery@elsewhere"])) == ({"ok": "pong"}, [{name: reply}], [])
    rig.harness.pass_time(600_000_000)
    assert (control.ping(), control.inspect().ping()) == ([], None)

    for call, command in (
        (control.purge, "cancel"),
        (control.inspect().active, "delivery list"),
        (control.shutdown, "worker"),
        (lambda: control.rate_limit("echo", "1/s"), "limit"),
        (lambda: control.revoke_by_stamped_headers({"order": "a"}, terminate=True), "cancel"),
    ):
        with pytest.raises(ConfigError) as raised:
            call()
        assert f"redrive {command} --help" in raised.value.hint


@pytest.mark.full_except("postgres-cancel-chain-True", "postgres-key-task-False", "sqlite-revoke-task-True")
@pytest.mark.parametrize("sensitive", [False, True])
@pytest.mark.parametrize("shape", ["task", "chain", "chord"])
@pytest.mark.parametrize("how", ["cancel", "key", "revoke", "expire"])
def test_cancelled_member_ends_its_chord_once(rig, how, shape, sensitive):
    echo, body, errback = define_tasks(rig, sensitive=sensitive)
    first = echo.s(1).set(task_id="first", **{"expires": -1} if how == "expire" else {})
    member = {"task": first, "chain": first | echo.s() | echo.s(), "chord": chord([first], echo.s())}[shape]
    result = chord([member, echo.s(2)])(body.s().on_error(errback.s()))
    waiting = rig.celery.AsyncResult("first")
    if how == "cancel":
        rig.app.cancel(rig.job(waiting).id, reason="wrong")
    elif how == "key":
        rig.app.cancel(handler="echo", key="first", reason="wrong")
    elif how == "revoke":
        waiting.revoke()
    rig.work()
    rig.work(after_s=60)

    assert (rig.calls, waiting.state, result.state) == ([ChordError], "REVOKED", "FAILURE")
    assert "TaskRevokedError" in str(result.result)
    assert not kinds(rig) & {"part", "cancelled"}


def test_discarding_a_dead_member_deletes_the_parts_and_repeats_no_errback(rig):
    echo, body, errback = define_tasks(rig, sensitive=True)
    rig.failing = {"1"}
    result = chord([echo.s(1), echo.s(2)])(body.s().on_error(errback.s()))
    rig.work()
    assert "part" in kinds(rig)
    rig.app.cancel(rig.job(result.parent[0]).id, reason="wrong")
    rig.work()

    assert (rig.calls, result.parent[0].state, result.state) == ([ChordError], "FAILURE", "FAILURE")
    assert "part" not in kinds(rig)


def test_recovery_runs_a_group_body_that_celery_revoked(rig):
    echo, body, _ = define_tasks(rig)
    rig.failing = {"1"}
    chord([echo.s(1), echo.s(2)])(group(body.s(), body.s()))
    rig.work()
    assert recover(rig).errbacks_run == 0

    assert rig.calls == [[1, 2]] * 2

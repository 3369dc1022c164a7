"""``revoke``, the other remote control commands, and chords whose members are cancelled."""

import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from uuid import uuid4

import kombu
import pytest
from celery import chord, group, signals
from celery.exceptions import ChordError
from tests.support.celery_bridge_rig import bridge_rig
from tests.support.celery_chords import define_tasks, in_seconds, kinds, recover
from tests.support.reads_support import LEDGERS
from tests.support.sensitive_rig import SECRET_KEYS

from redrive import ConfigError, InvalidInput
from redrive.ledger.lifecycle import celery_cancellations

pytestmark = [pytest.mark.slow, pytest.mark.full_except("postgres")]
CONTINUATIONS = ("retry", "replace", "workflow", "send")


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


@pytest.mark.parametrize(
    ("ending", "state"), [("return", "SUCCESS"), *((ending, "REVOKED") for ending in CONTINUATIONS)]
)
def test_revoked_running_task_finishes_its_attempt_but_does_not_continue(rig, ending, state):
    nothing = rig.task(lambda: None, name="nothing")

    @rig.task(bind=True)
    def running(self):
        rig.calls.append("ran")
        rig.celery.control.revoke(self.request.id)
        if ending == "retry":
            raise self.retry(countdown=0)
        if ending == "send" and len(rig.calls) == 1:
            self.apply_async(task_id=self.request.id, countdown=10**4)
        if ending == "workflow":
            return self.replace(nothing.si() | running.si())
        return self.replace(running.s()) if ending == "replace" else None

    result = running.delay()
    rig.work()
    rig.work(after_s=10**5)

    assert (rig.calls, result.state) == (["ran"], state)


def test_every_waiting_job_of_a_reused_id_is_revoked(rig):
    _, body, _ = define_tasks(rig)
    results = [body.apply_async([number], task_id="reminder") for number in (1, 2)]
    results[0].revoke()
    rig.work()

    assert (rig.calls, results[1].state) == ([], "REVOKED")


@pytest.mark.parametrize("rig", [pytest.param("postgres", marks=pytest.mark.postgres)], indirect=True)
@pytest.mark.critical
def test_job_that_is_sent_while_revoke_waits_for_a_lock_is_revoked(rig, monkeypatch):
    _, body, _ = define_tasks(rig)
    result, lock, late = body.delay(1), celery_cancellations.lock_deliveries, [2]

    def send_and_lock(tx, seqs):
        with ThreadPoolExecutor(1) as sender:
            while late:
                sender.submit(body.apply_async, [late.pop()], task_id=result.id).result()
        return lock(tx, seqs)

    monkeypatch.setattr(celery_cancellations, "lock_deliveries", send_and_lock)
    result.revoke()
    rig.work()

    assert (late, rig.calls) == ([], [])


def test_task_that_sends_itself_is_revoked_between_its_runs(rig):
    @rig.task(bind=True)
    def loop(self, number):
        rig.calls.append(number)
        if number < 3:
            self.apply_async([number + 1], task_id=self.request.id, eta=in_seconds(rig, 3600))

    result = loop.delay(0)
    rig.work()
    rig.work(after_s=3600)
    result.revoke()
    rig.work(after_s=3600)

    assert (rig.calls, result.state) == ([0, 1], "REVOKED")


def test_id_of_a_revoked_run_can_be_used_again(rig):
    _, body, _ = define_tasks(rig)

    @rig.task(bind=True)
    def start(self, is_revoked):
        if is_revoked:
            rig.celery.control.revoke(self.request.id)
        return self.replace(body.si("first") | body.si(is_revoked))

    for is_revoked in (True, False):
        start.apply_async([is_revoked], task_id="same")
        rig.work()

    assert rig.calls == ["first", "first", False]


def test_revocations_reach_the_workers_of_the_configured_broker(rig):
    rig.celery.conf.update(broker_url="memory://", control_exchange=uuid4().hex)
    control = rig.celery.control
    with (
        kombu.Connection("memory://") as broker,
        closing(broker.SimpleQueue(control.mailbox.get_queue("old"))) as inbox,
    ):
        control.revoke("old")
        control.revoke_by_stamped_headers({"order": "a"})
        control.revoke("elsewhere", connection=broker)
        received = [inbox.get_nowait().payload["arguments"] for _ in range(inbox.qsize())]

    assert [fields.get("task_id") or fields["headers"] for fields in received] == [["old"], {"order": "a"}, "elsewhere"]


def test_unreachable_broker_is_an_error_only_for_a_task_that_the_ledger_lacks(rig, caplog):
    _, body, _ = define_tasks(rig)
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        rig.celery.conf.broker_url = f"redis://:hunter2@127.0.0.1:{closed.getsockname()[1]}"
        (result := body.delay(1)).revoke()
        for _ in range(2):  # the first call leaves a placeholder
            with pytest.raises(ConfigError, match="would still run") as raised:
                rig.celery.control.revoke("old")

    assert result.state == "REVOKED"
    assert "remove broker_url" in raised.value.hint
    assert "hunter2" not in f"{raised.value} {caplog.text}"


def test_unsupported_signal_is_refused_and_revokes_nothing(rig):
    _, body, _ = define_tasks(rig)
    result = body.delay(1)
    with pytest.raises(InvalidInput, match="SIGHUP"):
        result.revoke(terminate=True, signal="SIGHUP")

    assert result.state == "PENDING"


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

"""``on_failure``: each dead letter enqueues its callback once, with the job's arguments and the failure."""

import asyncio
import threading
from datetime import date

import pytest
from tests.support import callback_rig
from tests.support.waiting import DEADLINE_S

from redrive import (
    ConfigError,
    Failure,
    InvalidInput,
    NoOp,
    Permanent,
    Policy,
    Redrive,
    Unknown,
)
from redrive.domain.ports import LaneDemand, RowRejected
from redrive.testing import Sandbox
from redrive.types import DeliveryFilter, Gate, GateKind

pytestmark = pytest.mark.slow
shop = callback_rig.shop


@pytest.mark.parametrize(
    ("error", "options", "expected"),
    [
        (KeyError("secret"), {"max_attempts": 1}, ("attempts_exhausted", "KeyError")),
        (KeyError("secret"), {"retry_on": [OSError]}, ("permanent", "KeyError")),
        (Permanent("secret"), {}, ("permanent", None)),
        (None, {"max_attempts": 1, "timeout": "10ms"}, ("attempts_exhausted", None)),
        (Unknown(), {"unknown": "hold"}, ("ambiguous", None)),
    ],
    ids=["exception", "unlisted", "permanent", "timeout", "hold"],
)
def test_failed_attempt_runs_the_callback_once(shop, error, options, expected):
    shop.error = error
    job = shop.register(**options).enqueue(3)
    shop.work()
    (failure,), (letter,) = shop.calls, shop.app.operations.dead_letters().items
    assert (failure.cause, failure.error) == expected
    assert (failure.delivery_id, failure.task, failure.arguments) == (job.id, "export", {"report": 3})
    assert (failure.attempts, failure.category, failure.location) == (1, letter.category, letter.last_location)
    assert failure.message is None


def test_message_follows_store_error_message_and_is_the_last_attempts(shop):
    shop.error = KeyError("first")
    shop.register(max_attempts=2, store_error_message=True).enqueue()
    shop.work()
    assert not shop.callbacks()
    shop.error = OSError("disk full")
    shop.clock.advance("1m")
    shop.work()
    assert [(failure.attempts, failure.error, failure.message) for failure in shop.calls] == [
        (2, "OSError", "disk full")
    ]


@pytest.mark.parametrize("cause", ["worker_lost", "age_exhausted"])
def test_reaper_without_the_handlers_enqueues_the_callback_with_its_own_settings(shop, cause):
    settings = {"pool": "cleanup", "priority": 0, "max_attempts": 3}
    export = shop.register(settings, policy=Policy(max_attempts=1, max_age="1h"))
    shop.work()
    job = export.using(tenant="acme", scope="eu", destination="crm", priority=3, metadata={"trace": 1}).enqueue()
    shop.claim_and_vanish() if cause == "worker_lost" else shop.clock.advance("2h")
    shop.reap_elsewhere()
    (view,) = shop.callbacks()
    assert (view.tenant, view.scope, view.destination, view.priority, view.max_attempts) == ("acme", "eu", "", 0, 3)
    shop.work()
    assert [failure.cause for failure in shop.calls] == [cause]
    assert [(ctx.pool, ctx.metadata) for ctx in shop.contexts] == [("cleanup", {"trace": 1})]
    assert shop.history(job.id)["callback_enqueued"].facts["reason"] == view.id
    assert shop.history(view.id)["accepted"].facts["parent_delivery"] == job.id


def test_invalid_and_undecodable_arguments_run_the_callback(shop):
    shop.register()
    shop.app.handler("raw", on_failure="failed", decoders={2: lambda body: 1 / 0}, envelope_version=2)(print)
    shop.app.enqueue("export", {"report": "x"})
    shop.app.enqueue("raw", {})
    shop.work()
    assert {(failure.category, str(failure.arguments)) for failure in shop.calls} == {
        ("payload_invalid", "{'report': 'x'}"),
        ("undecodable", "None"),
    }


def test_raw_callback_gets_the_payload_from_its_jobs_decoder(shop):
    @shop.app.handler("upload", on_failure="undo", decoders={2: bytes.upper}, envelope_version=2)
    def upload(ctx, payload):
        assert ctx.failure is None
        raise Permanent("rejected")

    shop.app.handler("undo")(lambda ctx, payload: shop.calls.append((payload, ctx.failure.task)))
    shop.app.enqueue("upload", "a")
    shop.work()
    assert shop.calls == [(b'"A"', "upload")]


def test_each_death_after_a_replay_or_correction_has_a_callback(shop):
    job = shop.register(on_failure=None).using(on_failure=shop.failed).enqueue(1)
    shop.work()
    shop.app.recover(handler="export", reason="fixed")
    shop.clock.advance("1m")
    shop.work()
    assert [failure.delivery_id for failure in shop.calls] == [job.id] * 2
    shop.app.correct(job.id, {"report": 2}, reason="fixed")
    shop.work()
    assert [failure.arguments["report"] for failure in shop.calls] == [1, 1, 2]


def test_dead_callback_can_be_corrected(shop):
    @shop.app.task(name="strict")
    def strict(report: int, failure: Failure) -> None:
        shop.calls.append((report, failure.category))

    shop.register(on_failure=strict)
    shop.app.enqueue("export", {"report": "x"})
    shop.work()
    (callback,) = shop.app.operations.search(DeliveryFilter(handler="strict")).items
    shop.app.correct(callback.id, {"report": 2}, reason="fixed")
    shop.work()
    assert shop.calls == [(2, "payload_invalid")]


def test_only_the_jobs_with_a_callback_get_one_among_many_deaths(shop):
    export = shop.register(on_failure=None)
    jobs = shop.app.enqueue_many(export.using(on_failure="failed" if n % 2 else None).spec(n) for n in range(20))
    shop.work()
    assert sorted(failure.delivery_id for failure in shop.calls) == sorted(job.id for job in jobs[1::2])


def test_producer_without_the_handler_cannot_bypass_the_callback(shop):
    shop.register()
    shop.work()
    with shop.another_app() as other:
        other.enqueue("export", {}, allow_unknown=True)
    shop.work()
    assert len(shop.calls) == 1


def test_callback_of_a_call_overrides_the_tasks(shop):
    shop.app.handler("other")(lambda ctx, payload: shop.calls.append("other"))
    shop.register().using(on_failure="other").enqueue()
    shop.work()
    assert shop.calls == ["other"]


def test_callback_passes_its_jobs_blocked_sequence_and_a_full_queue(shop):
    export = shop.register()
    shop.app.handler("other")(print)
    for _ in range(2):
        export.using(tenant="acme", sequence="s", lock="l").enqueue()
    shop.app.enqueue("other", tenant="acme", delay="1h")
    shop.app.limits.set(Gate(GateKind.TENANT, "acme"), max_waiting=1, reason="test")
    shop.work()
    assert [(view.disposition, view.lock, view.sequence) for view in shop.callbacks()] == [("delivered", None, None)]


def test_cancelled_job_has_no_callback(shop):
    shop.register().enqueue().cancel()
    shop.work()
    assert not shop.callbacks()


def test_callback_that_enqueues_its_job_again_runs_once(shop):
    @shop.app.task(name="again")
    def again() -> None:
        shop.calls.append(shop.export.enqueue().id)

    shop.register(on_failure=again).enqueue()
    shop.work()
    (descendant,) = shop.calls
    assert shop.history(descendant)["callback_skipped"].facts["category"] == "again"


def test_failing_callbacks_that_name_each_other_end(shop):
    def fail(ctx, payload):
        shop.calls.append(ctx.handler)
        raise Permanent("rejected")

    for name, callback in (("job", "a"), ("a", "b"), ("b", "a")):
        shop.app.handler(name, on_failure=callback)(fail)
    shop.app.enqueue("job")
    shop.work()
    assert shop.calls == ["job", "a", "b"]


def test_call_that_replaces_a_callbacks_descendant_has_its_callback(shop):
    @shop.app.task(name="again")
    def again(report: int) -> None:
        shop.calls.append(report)
        if report == 1:
            debounced.enqueue(2)

    debounced = shop.register(on_failure=again).using(key="k", debounce="1m")
    shop.export.enqueue(1)
    shop.work()
    debounced.enqueue(2)
    shop.clock.advance("2m")
    shop.work()
    assert shop.calls == [1, 2]


def test_rejected_callback_does_not_prevent_the_dead_letter(shop, monkeypatch):
    def reject(tx, now, items):
        accept(tx, now, items)
        raise RowRejected("rejected")

    job, accept = shop.register().enqueue(), shop.app.ledger.accept_own
    monkeypatch.setattr(shop.app.ledger, "accept_own", reject)
    shop.work()
    assert {"dead_letter", "callback_skipped"} <= shop.history(job.id).keys()
    assert not shop.callbacks()


def test_callback_wakes_idle_workers(shop):
    export, woken = shop.register(policy=Policy(max_age="1h")), threading.Event()
    shop.work()
    export.enqueue()
    shop.clock.advance("2h")
    unsubscribe = shop.app.ledger.subscribe(lambda: shop.callbacks() and woken.set())
    asyncio.run(shop.app.ledger.reap(100, [0.5], ()))
    assert woken.wait(DEADLINE_S)
    unsubscribe()


def test_callback_gets_typed_arguments_and_defaults_by_name():
    app, calls = Redrive("sqlite:///unused.db", task_defaults={"on_failure": "failed"}), []

    @app.task
    def export(owner: str, day: date, since, kind: str = "csv", *rest: int) -> None:
        raise Permanent("rejected")

    @app.task(name="failed")
    async def failed(why: Failure, kind: str, day: date, extra: int = 1, **others) -> None:
        calls.append((sorted(why.arguments), kind, day, extra, others))

    with Sandbox(app) as sandbox:
        export.enqueue("ada", date(2027, 1, 2), date(2026, 1, 1))
        sandbox.drain(may_die=True)
    assert calls == [
        (["day", "owner", "since"], "csv", date(2027, 1, 2), 1, {"owner": "ada", "since": date(2026, 1, 1)})
    ]


def test_unusable_callbacks_are_refused(tmp_path):
    with Redrive(f"sqlite:///{tmp_path}/l.db") as app:
        app.init()
        callback = app.task(name="failed")(lambda order: None)
        with pytest.raises(ConfigError, match="order"):
            app.task(name="export", on_failure=callback)(lambda report: None)
        for unusable in (print, callback.using(pool="other"), "", 7):
            with pytest.raises(InvalidInput) as refused:
                app.handler("other", on_failure=unusable)
            assert refused.value.param == "on_failure"
        with pytest.raises(ConfigError, match="faild"):
            callback.using(on_failure="faild").enqueue(1)


def test_worker_refuses_an_unknown_callback(tmp_path):
    with Redrive(f"sqlite:///{tmp_path}/l.db") as app:
        app.init()
        app.task(name="export", on_failure="faild")(lambda: None)
        with pytest.raises(ConfigError, match="faild"):
            app.run(burst=True)


def fail_with_paused_callback(shop):
    job = shop.register().enqueue(1)
    shop.app.pause(handler="failed", as_is=True, reason="outage")
    shop.work()
    return job


def run_callbacks(shop):
    shop.app.resume(handler="failed", reason="over")
    shop.work()
    return sorted(view.disposition for view in shop.callbacks())


@pytest.mark.parametrize("is_corrected", [False, True], ids=["replay", "correction"])
@pytest.mark.parametrize(("error", "expected"), [(NoOp(), ["no_op"]), (Permanent("again"), ["delivered", "no_op"])])
def test_callback_does_not_run_after_its_job_has_been_attempted_again(shop, is_corrected, error, expected):
    job = fail_with_paused_callback(shop)
    shop.error = error
    if is_corrected:
        shop.app.correct(job.id, {"report": 2}, reason="fixed")
    else:
        shop.app.recover(handler="export", reason="fixed")
    shop.clock.advance("1m")
    shop.work()
    assert run_callbacks(shop) == expected
    assert len(shop.calls) == len(expected) - 1


@pytest.mark.parametrize(("is_claimed", "expected"), [(False, ["delivered"]), (True, ["no_op"])])
def test_callback_runs_until_its_jobs_correction_starts(shop, is_claimed, expected):
    async def claim():
        worker = await shop.app.ledger.register_worker("busy", [("export", 1)])
        assert (await shop.app.ledger.claim(worker, [("export", 1)], LaneDemand(1), 600_000_000)).leases

    shop.app.correct(fail_with_paused_callback(shop).id, {"report": 2}, reason="fixed")
    if is_claimed:
        asyncio.run(claim())
    shop.app.pause(handler="export", reason="wait")
    assert run_callbacks(shop) == expected


def test_chain_that_its_callback_restarts_keeps_the_callback(shop):
    @shop.app.task(name="restart")
    def restart(run: int) -> None:
        poll.enqueue(run + 1)

    @shop.app.task(name="poll", on_failure=restart)
    def poll(run: int) -> None:
        shop.calls.append(run)
        if run in (0, 2):
            raise Permanent("rejected")
        if run < 4:
            poll.enqueue(run + 1)

    poll.enqueue(0)
    shop.work()
    assert shop.calls == [0, 1, 2, 3, 4]


def test_loop_through_another_task_ends(shop):
    shop.app.handler("again")(lambda ctx, payload: shop.app.enqueue("prepare").id)
    shop.app.handler("prepare")(lambda ctx, payload: shop.calls.append(shop.export.enqueue().id))
    shop.register(on_failure="again").enqueue()
    shop.work()
    (descendant,) = shop.calls
    assert "callback_skipped" in shop.history(descendant)

"""What a handler is told, how handlers are registered, and work that a worker does not know or cannot read."""

import asyncio
import json
from pathlib import Path
from typing import Any

import pytest
from tests.support.engine_support import (
    FAST,
    MS,
    ManualClock,
    assert_verified,
    attempt_outcomes,
    dead_letters,
    drain,
    make_app,
    query,
    running_worker,
    show_delivery,
    tamper,
)
from tests.support.policies import full_policy
from tests.support.waiting import until_async

from redrive import Context, InvalidInput, Redrive, Retry
from redrive.domain.policy import JOBS
from redrive.domain.units import SECOND
from redrive.errors import ConfigError, UnknownHandler


async def noop_handler(context: Context, payload: Any) -> None:
    pass


# --- the context ----------------------------------------------------------------------------------------


@pytest.mark.promise("job-context", "job-scope")
@pytest.mark.parametrize("kind", ["async", "sync"])
def test_context_describes_the_attempt_and_is_stable_while_it_runs(tmp_path: Path, kind: str) -> None:
    snapshots: list[dict[str, Any]] = []
    names = "delivery_id attempt_id handler tenant scope destination generation attempt max_attempts fence ambiguous"

    def sync(context: Context, payload: Any) -> None:
        before = {name: getattr(context, name) for name in names.split()}
        assert context.holds_lease()
        assert {name: getattr(context, name) for name in names.split()} == before
        snapshots.append(before)
        raise Retry

    async def asynchronous(context: Context, payload: Any) -> None:
        sync(context, payload)

    with make_app(tmp_path) as app:
        app.handler("job", policy=FAST)(sync if kind == "sync" else asynchronous)
        job = app.enqueue("job", key="k", tenant="acme", scope="shop-7", destination="crm")
        drain(app)
        constant = {
            "delivery_id": job.delivery_id,
            "handler": "job",
            "tenant": "acme",
            "scope": "shop-7",
            "destination": "crm",
            "generation": 0,
            "max_attempts": 3,
            "ambiguous": False,
        }
        assert [{name: snapshot[name] for name in constant} for snapshot in snapshots] == [constant] * 3
        assert [(snapshot["attempt"], snapshot["fence"]) for snapshot in snapshots] == [(1, 1), (2, 2), (3, 3)]
        assert len({snapshot["attempt_id"] for snapshot in snapshots}) == 3
        recorded = [attempt.id for attempt in app.operations.attempts(job.delivery_id)]
        assert [snapshot["attempt_id"] for snapshot in snapshots] == recorded
        view = show_delivery(app, job.delivery_id)
        assert (view.tenant, view.scope, view.destination, view.key) == ("acme", "shop-7", "crm", "k")


@pytest.mark.slow
@pytest.mark.promise("job-scope")
def test_job_context_has_default_tenant_scope_and_destination(tmp_path: Path) -> None:
    calls: list[Any] = []
    with make_app(tmp_path) as app:

        @app.handler("job")
        async def job(context: Context, payload: Any) -> None:
            calls.append((context.tenant, context.scope, context.destination, payload))

        app.enqueue("job", key=1)
        drain(app)
    assert calls == [("default", None, "", None)]


# --- registration ---------------------------------------------------------------------------------------


@pytest.mark.promise("job-async-and-sync")
def test_handler_decorator_returns_the_function_and_registers_it_on_one_app_only(tmp_path: Path) -> None:
    first_app = Redrive(f"sqlite:///{tmp_path / 'a.db'}")
    second_app = Redrive(f"sqlite:///{tmp_path / 'b.db'}")
    assert first_app.handler("job")(noop_handler) is noop_handler
    assert (first_app.handlers, second_app.handlers) == (("job", "webhook"), ("webhook",))
    assert list(tmp_path.iterdir()) == []  # nothing was opened


@pytest.mark.promise("job-async-and-sync")
def test_a_handler_cannot_be_registered_twice_or_take_a_built_in_name(tmp_path: Path) -> None:
    with make_app(tmp_path, init=False) as app:
        app.handler("job")(noop_handler)
        for name in ("job", "webhook"):
            with pytest.raises(ConfigError) as caught:
                app.handler(name)(noop_handler)
            assert caught.value.param == "name"
        assert app.handlers == ("job", "webhook")


def test_webhook_confirmation_callback_must_be_async_and_uniquely_named(tmp_path: Path) -> None:
    async def confirm(sent: Any) -> bool | None:
        return True

    with make_app(tmp_path, init=False) as app:
        assert app.confirm("ask")(confirm) is confirm
        with pytest.raises(ConfigError):
            app.confirm("ask")
        with pytest.raises(ConfigError) as caught:
            app.confirm("sync")(lambda sent: True)  # type: ignore[arg-type, return-value]
        assert caught.value.param == "confirm"


@pytest.mark.promise("bad-names")
@pytest.mark.parametrize("name", ["", " job", "job\n", "jöb", "a b", "-x", "x" * 300, "a\x00", None, 7])
def test_bad_handler_names_are_refused(tmp_path: Path, name: Any) -> None:
    with make_app(tmp_path, init=False) as app, pytest.raises(InvalidInput) as caught:
        app.handler(name)
    assert caught.value.param == "name"


@pytest.mark.promise("bad-policy")
@pytest.mark.parametrize("timeout", [-1, float("nan"), float("inf"), True, "soon", 1e12], ids=str)
def test_bad_timeouts_are_refused(tmp_path: Path, timeout: Any) -> None:
    with make_app(tmp_path, init=False) as app, pytest.raises(InvalidInput) as caught:
        app.handler("job", timeout=timeout)(noop_handler)
    assert caught.value.param == "timeout"


@pytest.mark.parametrize("versions", [{0: json.loads}, {True: json.loads}, {"1": json.loads}, {40_000: json.loads}])
def test_invalid_payload_versions_are_rejected(tmp_path: Path, versions: Any) -> None:
    with make_app(tmp_path, init=False) as app, pytest.raises(ConfigError):
        app.handler("job", decoders=versions)(noop_handler)


@pytest.mark.promise("envelope-versioned")
def test_payload_version_without_a_decoder_is_rejected(tmp_path: Path) -> None:
    with make_app(tmp_path, init=False) as app, pytest.raises(ConfigError) as caught:
        app.handler("job", envelope_version=2)(noop_handler)
    assert caught.value.param == "envelope_version"


@pytest.mark.promise("job-unknown")
def test_invalid_setting_for_unknown_outcomes_is_rejected(tmp_path: Path) -> None:
    with make_app(tmp_path, init=False) as app, pytest.raises(ConfigError) as caught:
        app.handler("job", unknown="ignore")(noop_handler)
    assert caught.value.param == "unknown"


# --- handlers that a worker does not have ---------------------------------------------------------------


@pytest.mark.promise("job-unknown-handler-enqueue")
def test_enqueue_for_an_unknown_handler_is_an_error_and_stores_nothing(tmp_path: Path) -> None:
    with make_app(tmp_path) as app:
        with pytest.raises(UnknownHandler) as caught:
            app.enqueue("elsewhere", key=1)
        assert caught.value.param == "handler"
        assert query(app, "SELECT count(*) FROM identity") == [(0,)]


@pytest.mark.promise("job-unknown-handler-enqueue", "job-unknown-handler-run")
def test_job_with_an_unknown_handler_waits_without_using_attempts(tmp_path: Path) -> None:
    calls: list[str] = []

    async def record_call(context: Context, payload: Any) -> None:
        calls.append(f"{context.handler} {context.attempt} {context.fence}")

    with make_app(tmp_path) as old_app:
        old_app.handler("known")(record_call)
        unhandled_job = old_app.enqueue("strange", {"n": 1}, key=1, policy=JOBS, allow_unknown=True)
        old_app.enqueue("known", key=1)
        drain(old_app)
        view = show_delivery(old_app, unhandled_job.delivery_id)
        assert calls == ["known 1 1"]
        assert (view.disposition, view.attempt, view.fence, view.deferrals) == ("waiting", 0, 0, 0)
        assert [item.handler for item in old_app.operations.status().unclaimed] == ["strange"]
        with make_app(tmp_path, init=False) as new_app:
            new_app.handler("strange")(record_call)
            drain(new_app)
        assert calls == ["known 1 1", "strange 1 1"]
        assert show_delivery(old_app, unhandled_job.delivery_id).disposition == "delivered"
        assert_verified(old_app)


@pytest.mark.promise("job-unknown-handler-run")
def test_job_with_an_unknown_handler_is_dead_lettered_at_max_age(tmp_path: Path) -> None:
    clock = ManualClock()
    with make_app(tmp_path, clock=clock) as app:
        app.enqueue("strange", key=1, policy=JOBS, allow_unknown=True)
        clock.advance(JOBS.max_age // SECOND + 1)

        async def main() -> None:
            async with running_worker(app):
                await until_async(lambda: dead_letters(app))

        asyncio.run(main())
        (dead_letter,) = dead_letters(app)
        assert (dead_letter.cause, dead_letter.category, dead_letter.attempts) == (
            "age_exhausted",
            "unknown_handler",
            0,
        )
        assert_verified(app)


# --- decoders side by side ------------------------------------------------------------------------------


def decode_v2(body: bytes) -> Any:
    return {"v2": json.loads(body)}


@pytest.mark.promise("envelope-unknown-version-left", "envelope-side-by-side")
def test_old_worker_leaves_a_newer_payload_version_for_a_new_worker(tmp_path: Path) -> None:
    calls: list[Any] = []

    async def record_call(context: Context, payload: Any) -> None:
        calls.append((payload, context.attempt, context.fence))

    with make_app(tmp_path) as old_app, make_app(tmp_path, init=False) as new_app:
        old_app.handler("job")(record_call)
        new_app.handler("job", decoders={1: json.loads, 2: decode_v2}, envelope_version=2)(record_call)
        newer = new_app.enqueue("job", {"n": 2}, key="new")
        older = old_app.enqueue("job", {"n": 1}, key="old")
        drain(old_app)
        assert calls == [({"n": 1}, 1, 1)]
        view = show_delivery(old_app, newer.delivery_id)
        assert (view.disposition, view.attempt, view.fence, view.envelope_version) == ("waiting", 0, 0, 2)
        third = old_app.enqueue("job", {"n": 3}, key="third")
        drain(new_app)  # it reads both
        assert sorted(map(str, calls[1:])) == ["({'n': 3}, 1, 1)", "({'v2': {'n': 2}}, 1, 1)"]
        for job in (newer, older, third):
            assert show_delivery(old_app, job.delivery_id).disposition == "delivered"
        assert_verified(old_app)


@pytest.mark.promise("identity-one-delivery")
def test_same_key_with_two_payload_versions_creates_one_delivery(tmp_path: Path) -> None:
    with make_app(tmp_path) as old, make_app(tmp_path, init=False) as new:
        old.handler("job")(noop_handler)
        new.handler("job", decoders={1: json.loads, 2: decode_v2}, envelope_version=2)(noop_handler)
        first, second = old.enqueue("job", {"n": 1}, key=1), new.enqueue("job", {"n": 1}, key=1)
        assert (second.delivery_id, second.created) == (first.delivery_id, False)


@pytest.mark.promise("envelope-unknown-version-ages")
def test_payload_version_without_a_decoder_is_dead_lettered_at_max_age(tmp_path: Path) -> None:
    clock = ManualClock()
    with make_app(tmp_path, clock=clock) as old, make_app(tmp_path, init=False, clock=clock) as new:
        old.handler("job")(noop_handler)
        new.handler("job", policy=full_policy(max_age=60_000 * MS), decoders={2: decode_v2}, envelope_version=2)(
            noop_handler
        )
        new.enqueue("job", key=1)
        clock.advance(61)

        async def main() -> None:
            async with running_worker(old):
                await until_async(lambda: dead_letters(old))

        asyncio.run(main())
        (dead_letter,) = dead_letters(old)
        assert (dead_letter.cause, dead_letter.category, dead_letter.attempts) == ("age_exhausted", "undecodable", 0)
        assert_verified(old)


@pytest.mark.promise("envelope-corrupt")
@pytest.mark.parametrize("damage", [b'{"n": 2}', b"\xff\xfe", b""], ids=["changed", "not text", "empty"])
@pytest.mark.full_except("changed")
def test_corrupt_payload_is_dead_lettered_immediately(tmp_path: Path, damage: bytes) -> None:
    payloads: list[Any] = []
    with make_app(tmp_path) as app:

        @app.handler("job", policy=FAST)
        async def job(context: Context, payload: Any) -> None:
            payloads.append(payload)

        bad = app.enqueue("job", {"n": 1}, key=1)
        good = app.enqueue("job", {"n": 1}, key=2)
        tamper(app, "UPDATE delivery SET payload = ? WHERE key = '1'", damage)
        drain(app)
        assert payloads == [{"n": 1}]
        assert attempt_outcomes(app, bad.delivery_id) == [("permanent", "undecodable")]
        assert show_delivery(app, good.delivery_id).disposition == "delivered"
        (dead_letter,) = dead_letters(app)
        assert (dead_letter.cause, dead_letter.category, dead_letter.attempts) == ("permanent", "undecodable", 1)


@pytest.mark.promise("envelope-corrupt")
def test_job_fails_permanently_when_its_payload_decoder_raises(tmp_path: Path) -> None:
    def failing_decoder(body: bytes) -> Any:
        raise KeyError(body.decode())

    with make_app(tmp_path) as app:
        app.handler("job", policy=FAST, decoders={1: failing_decoder})(noop_handler)
        job = app.enqueue("job", {"card": "4111"}, key=1)
        drain(app)
        assert attempt_outcomes(app, job.delivery_id) == [("permanent", "undecodable")]

"""Job results, progress, snoozing and cancellation checks, on both ledgers and through every interface."""

import asyncio
import time
from collections.abc import Iterator
from dataclasses import dataclass, replace
from datetime import date
from decimal import Decimal
from pathlib import Path
from typing import Any, assert_type, cast

import pytest
import sqlalchemy
from tests.support.cli_rig import ok
from tests.support.console_rig import HOUR, SECOND, ConsoleRig, console_rig
from tests.support.policies import full_policy
from tests.support.reads_support import LEDGERS, ledger_location
from tests.support.waiting import DEADLINE_S, until_async

from redrive import UNIQUE, Context, Policy, Redrive, RetentionRules, Retry, Snooze
from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role
from redrive.domain.breaker import health_signal
from redrive.domain.delivery import AttemptCompletion, CompletionStatus, Lease
from redrive.domain.outcome import DELIVERED
from redrive.domain.ports import LaneDemand
from redrive.domain.results import EncodedResult, JobProgress, check_progress
from redrive.errors import Forbidden, InvalidInput, JobCancelled, JobFailed, NotFound, ResultTimeout, ResultUnavailable
from redrive.jobs.tasks.task import Task
from redrive.ledger.integrity.verify import verify
from redrive.ledger.maintenance.purge import purge
from redrive.testing import Sandbox
from redrive.worker.outcomes import outcome_of
from redrive.worker.progress import ProgressWriter

ROUTES = [("job", 1)]
FORM = {"content-type": "application/x-www-form-urlencoded"}


@pytest.fixture(params=LEDGERS)
def scenario(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[ConsoleRig]:
    with console_rig(ledger_location(request, tmp_path)) as new_scenario:
        monkeypatch.setenv("REDRIVE_LEDGER", new_scenario.desk.url)
        monkeypatch.setenv("REDRIVE_ENVIRONMENT", "test")
        yield new_scenario
        assert verify(new_scenario.desk.ledger).problems == ()


@pytest.fixture
def app(scenario: ConsoleRig) -> Iterator[Redrive]:
    with Redrive(
        scenario.desk.url, environment="test", clock=scenario.desk.clock, max_payload_bytes=100
    ) as application:
        yield application


def enqueue(app: Redrive, payload: Any = 0, handler: str = "job") -> str:
    return app.enqueue(handler, payload, key=UNIQUE, tenant="acme").delivery_id


def claim(app: Redrive) -> tuple[int, Lease]:
    worker = asyncio.run(app.ledger.register_worker(f"worker-{app.ledger.estimate()}", ROUTES))
    return worker, asyncio.run(app.ledger.claim(worker, ROUTES, LaneDemand(1), 60 * SECOND)).leases[0]


def succeed(app: Redrive, worker: int, lease: Lease, result: EncodedResult) -> CompletionStatus:
    closing = AttemptCompletion.of(lease, replace(DELIVERED, result=result), 0, 1)
    return asyncio.run(app.ledger.close_attempts(worker, [closing]))[0]


def expire(scenario: ConsoleRig) -> None:
    scenario.desk.pass_time(61 * SECOND)
    assert asyncio.run(scenario.desk.ledger.reap(1, [0.5], ROUTES)).expired_leases == 1


@pytest.mark.slow
def test_results_are_stored_unless_none_or_disabled_and_deleted_by_retention(
    scenario: ConsoleRig, app: Redrive
) -> None:
    values = [0, False, "", "é\0", "x" * 98, {"sent_at": [1.5, None]}, None]

    @app.handler("job", store_result=True)
    async def job(ctx: Context, index: int) -> object:
        ctx.progress(1)
        await ctx.checkpoint_async(1)
        return values[index]

    app.handler("plain")(lambda ctx, payload: "discarded")
    ids = [*(enqueue(app, index) for index in range(len(values))), enqueue(app, handler="plain")]
    app.run(burst=True)
    assert [app.results.wait(delivery_id, 0) for delivery_id in ids] == [*values, None]
    counts = "SELECT (SELECT count(*) FROM @job_result), "
    counts += "(SELECT count(*) FROM @job_progress), count(*) FROM @job_checkpoint"
    assert scenario.desk.ask(counts) == [(6, 7, 7)]
    scenario.desk.pass_time(72 * HOUR)
    purge(app.ledger, RetentionRules.parse({"delivered": "1d"}))
    assert scenario.desk.ask(counts) == [(0, 0, 0)]
    with pytest.raises(NotFound):
        app.results.wait(ids[0])


@pytest.mark.slow
@pytest.mark.promise("job-result")
def test_a_result_that_cannot_be_stored_does_not_repeat_the_job(app: Redrive) -> None:
    values = ["x" * 99, object(), float("nan"), "\ud800"]
    app.handler("job", store_result=True)(lambda ctx, index: values[index])
    ids = [enqueue(app, index) for index in range(len(values))]
    app.run(burst=True)
    for delivery_id in ids:
        assert [attempt.outcome for attempt in app.operations.attempts(delivery_id)] == ["delivered"]
        with pytest.raises(ResultUnavailable):
            app.results.wait(delivery_id)


@pytest.mark.promise("job-result")
@pytest.mark.parametrize("kind", ["sqlite", "postgres"])
def test_outcome_and_result_commit_together_and_only_once(
    kind: str, request: pytest.FixtureRequest, tmp_path: Path
) -> None:
    # Use the real clock: with a test clock, PostgreSQL never takes the autocommit path.
    app = Redrive(f"sqlite:///{tmp_path}/ledger.db" if kind == "sqlite" else request.getfixturevalue("database"))
    request.addfinalizer(app.close)
    app.init()
    app.handler("job")(print)
    job, held = enqueue(app), claim(app)
    with pytest.raises(Exception, match=r"(?i)check"):
        succeed(app, *held, EncodedResult())  # violates the table's constraint
    assert app.operations.result(job).state == "leased"
    assert [succeed(app, *held, EncodedResult(text)) for text in "12"] == [
        CompletionStatus.APPLIED,
        CompletionStatus.ALREADY,
    ]
    assert app.results.wait(job) == 1


def test_success_after_lease_expiry_keeps_its_result(scenario: ConsoleRig, app: Redrive) -> None:
    app.handler("job")(print)
    job, held = enqueue(app), claim(app)
    expire(scenario)
    assert succeed(app, *held, EncodedResult("1")) is CompletionStatus.LATE_ACCEPTED
    assert app.results.wait(job) == 1


def test_a_superseded_attempt_stores_neither_progress_nor_result(scenario: ConsoleRig, app: Redrive) -> None:
    def report(lease: Lease, completed: int) -> JobProgress | None:
        writer.report(lease, JobProgress(completed, None, ""))
        asyncio.run(writer.flush(lease))
        return app.operations.progress(job)

    app.handler("job")(print)
    job, (worker, old), writer = enqueue(app), claim(app), ProgressWriter(lambda: app.ledger)
    assert str(report(old, 1)) == "1"
    expire(scenario)
    assert str(report(old, 2)) == "1"
    scenario.desk.pass_time(HOUR)
    (new,) = asyncio.run(app.ledger.claim(worker, ROUTES, LaneDemand(1), SECOND, solo=True)).leases
    assert report(old, 3) is None
    assert str(report(new, 4)) == str(report(old, 5)) == "4"
    succeed(app, worker, old, EncodedResult('"old"'))
    succeed(app, worker, new, EncodedResult('"new"'))
    assert app.results.wait(job) == "new"


@pytest.mark.slow
def test_completing_a_job_in_the_handlers_transaction_stores_its_result(app: Redrive) -> None:
    url = sqlalchemy.make_url(app.url.replace("postgresql:", "postgresql+psycopg:")).set(query={})

    @app.handler("job", store_result=True)
    def job(ctx: Context, fails: bool) -> None:
        with sqlalchemy.create_engine(url, poolclass=sqlalchemy.NullPool).begin() as connection:
            ctx.complete_in(connection, result=7)
            assert not fails

    ids = [enqueue(app, fails) for fails in (False, True)]
    app.run(burst=True)
    assert [app.operations.result(delivery_id).value for delivery_id in ids] == [7, None]


@pytest.mark.slow
def test_waiting_for_a_result_raises_on_timeout_dead_letter_or_cancellation(app: Redrive) -> None:
    app.handler("job", store_result=True, policy=Policy(max_attempts=1))(lambda ctx, number: 6 // number)
    dead, cancelled, good = (enqueue(app, number) for number in range(3))
    with pytest.raises(ResultTimeout):
        app.results.wait(good, "20ms")
    with pytest.raises(TimeoutError):
        asyncio.run(app.results.wait_async(good, 0.02))
    app.cancel(cancelled, reason="not needed")

    async def wait_while_working() -> Any:
        waits = app.results.wait_async(good, 60), asyncio.to_thread(app.results.wait, good, 60)
        return (await asyncio.gather(*waits, app.work(burst=True)))[:2]

    assert asyncio.run(wait_while_working()) == [3, 3]
    with pytest.raises(JobFailed, match="ZeroDivisionError"):
        app.results.wait(dead)
    with pytest.raises(JobCancelled):
        app.results.wait(cancelled)


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_result_needs_the_operator_role_and_each_view_is_audited(
    scenario: ConsoleRig, app: Redrive, request: pytest.FixtureRequest
) -> None:
    value = {"note": "<b>private", "sent_at": 5}
    app.handler("job", store_result=True)(lambda ctx, payload: ctx.progress(1, 4, "<i>rows") or value)
    job = enqueue(app)
    app.run(burst=True)
    server, path = AsgiServer(Api(scenario.app), "127.0.0.1", 0, only=True), f"/deliveries/{job}"
    request.addfinalizer(server.close)
    for role, tenant, error in ((Role.VIEWER, "acme", Forbidden), (Role.ADMIN, "zoe", NotFound)):
        response = scenario.browser(f"web-{tenant}", role, [tenant]).post(f"{path}/result", headers=FORM)
        assert response.status_code == error.http_status
        with Client(server.address, scenario.token(tenant, role, [tenant])) as client, pytest.raises(error):
            client.operations.result(job)
    with Client(server.address, scenario.token("other", Role.ADMIN, ["zoe"])) as client, pytest.raises(NotFound):
        client.operations.progress(job)
    browser = scenario.browser("grace", Role.OPERATOR, ["acme"])
    page = browser.get(path).text
    assert "private" not in page
    assert f"{path}/result" in page
    assert "(25%): &lt;i&gt;rows" in page
    assert "&lt;b&gt;private" in browser.post(f"{path}/result", headers=FORM).text
    with Client(server.address, scenario.token("ada", Role.OPERATOR)) as client:
        assert client.operations.result(job).value == value
        assert client.operations.progress(job) == JobProgress(1, 4, "<i>rows")
    assert ok("show", job, "--result", "-o", "json").json["value"] == value
    views = scenario.desk.ask("SELECT source FROM @audit WHERE action = 'delivery.result_viewed' ORDER BY audit")
    assert views == [("console",), ("api",), ("cli",)]


@pytest.mark.slow
def test_progress_is_throttled_and_visible_while_the_job_runs(app: Redrive) -> None:
    @app.handler("job", store_result=True, timeout=60)
    async def job(ctx: Context, payload: None) -> list[float]:
        started, observed = time.monotonic(), set()
        for completed in range(50):
            ctx.progress(completed)
            observed.add(app.operations.progress(ctx.delivery_id))
        await until_async(lambda: str(app.operations.progress(ctx.delivery_id)) == "49")
        ctx.progress(50, 50, "\0\ud800" + "x" * 500)
        return [len(observed - {None}), time.monotonic() - started]

    delivery_id = enqueue(app)
    app.run(burst=True)
    writes, seconds = app.results.wait(delivery_id, 0)
    assert writes <= seconds
    assert app.operations.progress(delivery_id) == JobProgress(50, 50, "  " + "x" * 198)


@pytest.mark.parametrize("count", [-1, 0.5, "1", 2**63])
def test_progress_counts_must_be_storable_integers(count: Any) -> None:
    for completed, total in ((count, None), (0, count)):
        with pytest.raises(InvalidInput):
            check_progress(completed, total, "")


@pytest.mark.slow
@pytest.mark.promise("snooze")
def test_snoozed_job_is_delayed_without_jitter_uses_no_attempt_and_is_dead_lettered_at_max_age(
    scenario: ConsoleRig, app: Redrive
) -> None:
    policy = full_policy(max_attempts=1, max_age=7 * HOUR, retry_after_cap=HOUR, count_throttled=True)
    app.handler("job", policy=policy)(lambda ctx, payload: Snooze("2h"))
    job = app.enqueue("job", 0, key=1, destination="crm").delivery_id
    for _ in range(3):
        app.run(burst=True)
        view = app.operations.show(job)
        assert (view.disposition, view.attempt, view.ambiguous) == ("waiting", 0, False)
        assert view.available_at - app.operations.attempts(job)[-1].ended_at == 2 * HOUR
        scenario.desk.pass_time(2 * HOUR)
    app.run(burst=True)
    assert [letter.cause for letter in app.operations.dead_letters().items] == ["age_exhausted"]
    assert health_signal(outcome_of(Snooze(1))) is None  # the circuit breaker ignores it


@pytest.mark.slow
@pytest.mark.parametrize("is_async", [False, True])
def test_a_running_job_sees_its_cancellation(app: Redrive, is_async: bool) -> None:
    @app.handler("job", timeout=30)
    async def job(ctx: Context, payload: None) -> None:
        async def requested() -> bool:
            return await ctx.cancel_requested_async() if is_async else ctx.cancel_requested()

        assert not await requested()
        app.cancel(ctx.delivery_id, reason="not needed")
        await until_async(requested)
        raise Retry

    delivery_id = enqueue(app)
    app.run(burst=True)
    view = app.operations.show(delivery_id)
    assert (view.disposition, view.last_category) == ("cancelled", "retry_requested")


@pytest.mark.slow
def test_waiting_for_a_result_in_the_test_sandbox_fast_forwards_through_snoozes() -> None:
    app, returns = Redrive(), iter([Snooze("1h"), Snooze(0), "first", "second", "second"])
    app.handler("job", store_result=True, policy=Policy(max_attempts=1))(lambda ctx, payload: next(returns))

    async def wait_for_two() -> list[str]:
        return await asyncio.gather(*(app.results.wait_async(enqueue(app)) for _ in range(2)))

    with Sandbox(app) as sandbox:
        started = sandbox.clock()
        assert app.results.wait(enqueue(app), 10) == "first"
        assert (sandbox.clock() - started) // SECOND == 3601
        assert asyncio.run(wait_for_two()) == ["second", "second"]


@dataclass
class Receipt:
    amount: Decimal
    due: date


@pytest.mark.slow
def test_task_result_is_deserialized_to_its_annotated_return_type() -> None:
    app, expected = Redrive(), Receipt(Decimal("9.50"), date(2030, 1, 1))

    @app.task(name="charge", isolate=True)
    async def charge(amount: Decimal) -> Receipt:
        return Receipt(amount, expected.due)

    @app.task(name="count")
    def count(value: str) -> int:
        return cast("int", value)

    untyped = app.task(name="untyped")(lambda: {"rows": 1})
    unstored = app.task(name="unstored", store_result=False)(lambda: 1)
    with Sandbox(app):
        job = charge.enqueue(expected.amount)
        assert assert_type(job.result(timeout=DEADLINE_S), Receipt) == expected
        assert asyncio.run(charge.job(job.delivery_id).result_async()) == expected
        assert untyped.enqueue().result() == {"rows": 1}
        earlier_release = Task(app, "charge", count.function, lambda: app.results)  # with another return type
        for unavailable_job in (count.enqueue("many"), earlier_release.job(job.delivery_id), unstored.enqueue()):
            with pytest.raises(ResultUnavailable):
                unavailable_job.result()

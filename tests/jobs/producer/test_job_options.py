"""Task defaults, and a job's own timeout, retried exceptions and metadata."""

import asyncio
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from tests.support.duties import hurry_duties
from tests.support.reads_support import LEDGERS, LedgerHarness, ledger_location, opened
from tests.support.waiting import until

from redrive import UNIQUE, Conflict, Context, InvalidInput, JobSpec, NoOp, Policy, Redrive, Retry, current_context
from redrive.domain.units import DAY, SECOND
from redrive.errors import NotFound
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.ledger.tables.retention import RetentionRules
from redrive.operations.replays.preview import Selection

TWICE = Policy(max_attempts=2, base=0)
ERRORS = {error.__name__: error for error in (ConnectionResetError, KeyError, ValueError, Retry, FileNotFoundError)}


@pytest.fixture(params=LEDGERS)
def harness(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[LedgerHarness]:
    with opened(ledger_location(request, tmp_path)) as ledger_harness:
        yield ledger_harness


@pytest.fixture
def app(harness: LedgerHarness) -> Iterator[Redrive]:
    defaults = {"policy": TWICE}
    with Redrive(harness.url, environment="test", clock=harness.clock, task_defaults=defaults) as application:
        application.handler("echo", store_result=True)(lambda ctx, payload: [ctx.pool, ctx.metadata, payload])
        yield application
        harness.pass_time(SECOND)  # on a stopped clock, PostgreSQL dates successive claims a microsecond apart
        assert application.operations.verify().problems == ()


def run(app: Redrive) -> None:
    asyncio.run(app.work(burst=True))


def categories(app: Redrive, job: Any) -> list[str]:
    return [attempt.category for attempt in app.operations.attempts(job.delivery_id)]


def test_task_overrides_the_defaults_and_call_overrides_the_task(tmp_path: Path) -> None:
    defaults = {"pool": "bulk", "priority": 3, "timeout": "5m", "policy": TWICE, "store_result": False}
    with Redrive(f"sqlite:///{tmp_path}/ledger.db", task_defaults=defaults) as app:
        app.init()
        seen = []

        def record(label: str) -> None:
            context = current_context()
            assert context is not None
            seen.append((label, context.pool, app.operations.show(context.delivery_id).priority, context.max_attempts))

        plain = app.task(name="plain")(record)
        own = app.task(name="own", pool=None, priority=1, timeout=None, policy=Policy(max_attempts=5))(record)
        plain.enqueue("defaults")
        own.enqueue("task")
        own.using(pool="fast", priority=2, policy=Policy(max_attempts=7)).enqueue("call")
        run(app)
        assert sorted(seen) == [("call", "fast", 2, 7), ("defaults", "bulk", 3, 2), ("task", "default", 1, 5)]
        assert [(job.timeout_s, job.store_result) for job in app._handlers.values()] == [(300, False), (None, False)]


def test_defaults_do_not_apply_to_built_in_handlers() -> None:
    queues = {"orders": {"kind": "redis-stream", "url": "env:ORDERS_URL"}}
    app = Redrive(task_defaults={"pool": "bulk", "isolate": True, "timeout": 1}, queues=queues)
    app.cleanup_policies._serve_schedules()
    assert [(job.pool, job.isolate, job.timeout_s) for job in app._handlers.values()] == [(None, False, None)] * 2


@pytest.mark.parametrize(
    "defaults",
    [[], {"queue": "a"}, {"timeout": 0}, {"isolate": 1}, {"policy": {}}, {"priority": 4}, {"retry_on": [int]}],
    ids=str,
)
def test_invalid_defaults_are_rejected_at_once(defaults: Any) -> None:
    with pytest.raises(InvalidInput):
        Redrive(task_defaults=defaults)


@pytest.mark.slow
@pytest.mark.promise("job-options-survive")
@pytest.mark.full_except("sqlite")
def test_timeout_of_a_call_applies_to_every_attempt(
    app: Redrive, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    async def sleep(ctx: Context, seconds: float) -> None:
        await asyncio.sleep(seconds)

    def block(ctx: Context, payload: None) -> None:
        until(lambda: sum("handler sync is stuck" in message for message in caplog.messages) >= ctx.attempt)

    hurry_duties(monkeypatch)
    app.handler("async")(sleep)
    app.handler("brief", timeout="10ms")(sleep)
    app.handler("sync")(block)
    short = [app.enqueue(name, seconds, key=1, timeout="10ms") for name, seconds in (("async", 60), ("sync", None))]
    long = app.enqueue("brief", 0.05, key=1, timeout="1m")
    run(app)
    assert [categories(app, job) for job in (*short, long)] == [["handler_timeout"] * 2] * 2 + [["ok"]]


@pytest.mark.slow
@pytest.mark.promise("retry-on")
@pytest.mark.full_except("sqlite")
def test_only_listed_exceptions_are_retried(app: Redrive) -> None:
    @app.handler("job", retry_on=OSError, outcomes={FileNotFoundError: NoOp()})
    def fail(ctx: Context, name: str) -> None:
        raise ERRORS[name]()

    cases = [
        ("ConnectionResetError", None, "attempts_exhausted"),
        ("KeyError", None, "permanent"),
        ("Retry", (), "attempts_exhausted"),
        ("FileNotFoundError", None, None),
        ("KeyError", [LookupError], "attempts_exhausted"),
        ("ValueError", ["ValueError"], "attempts_exhausted"),
        ("ConnectionResetError", (), "permanent"),
    ]
    jobs = app.enqueue_many(JobSpec("job", name, UNIQUE, retry_on=retry_on) for name, retry_on, _ in cases)
    run(app)
    letters = {letter.delivery: letter for letter in app.operations.dead_letters().items}
    assert [getattr(letters.get(job.delivery_id), "cause", None) for job in jobs] == [cause for *_, cause in cases]
    unlisted = letters[jobs[1].delivery_id]
    assert (unlisted.attempts, unlisted.category, unlisted.last_error) == (1, "handler_error", "KeyError")


@pytest.mark.slow
@pytest.mark.promise("job-options-survive")
def test_options_survive_retries_replays_and_corrections(app: Redrive, harness: LedgerHarness) -> None:
    seen = []

    @app.hooks.around_enqueue
    def add_request_id(specs: list[JobSpec]) -> Iterator[None]:
        specs[:] = [replace(spec, metadata={**(spec.metadata or {}), "request": "r-1"}) for spec in specs]
        yield

    @app.hooks.around_job
    def record(ctx: Context, payload: Any) -> Iterator[None]:
        ctx.metadata.clear()
        seen.append((ctx.pool, ctx.metadata))
        yield

    @app.task(name="job", idempotent=True, retry_on=())
    def fail() -> None:
        raise KeyError

    job = fail.using(pool="slow", retry_on=KeyError, metadata={"user": "é\x00"}).enqueue()
    run(app)
    harness.pass_time(SECOND)
    plan = app.plans.create(Selection(DeadLetterFilter()), reason="fixed", actor="ann")
    app.releases.start(plan.id, actor="ann")
    app.releases._step(plan.id)
    run(app)
    replayed = len(seen) - 2
    app.correct(job.delivery_id, {}, reason="fixed", allow_in_doubt=True)
    run(app)
    assert replayed == 2
    assert seen == [("slow", {"user": "é\x00", "request": "r-1"})] * 6


@pytest.mark.slow
@pytest.mark.promise("job-options-survive")
def test_merged_job_has_the_newest_value_of_each_option(app: Redrive) -> None:
    first = {"pool": "slow", "metadata": {"call": 1}}
    cases: list[tuple[dict[str, Any], list[Any]]] = [
        ({"payload": 1, "if_pending": "keep", "pool": "fast", "metadata": {"call": 2}}, ["slow", {"call": 1}, 1]),
        ({"payload": 2, "if_pending": "replace"}, ["slow", {"call": 1}, 2]),
        ({"payload": 1, "if_pending": "replace", "metadata": {"call": 2}}, ["slow", {"call": 2}, 1]),
        ({"payload": 1, "if_pending": "reschedule", "pool": "default", "metadata": {}}, ["default", {}, 1]),
        ({"payload": 1, "debounce": 0}, ["slow", {"call": 1}, 1]),
    ]
    jobs = []
    for key, (second, _) in enumerate(cases):
        app.enqueue("echo", 1, key=key, if_pending="keep", **first)
        jobs.append(app.enqueue("echo", key=key, **second))
    run(app)
    assert [job.created for job in jobs] == [False, True, True, True, False]
    assert [app.results.wait(job.delivery_id) for job in jobs] == [expected for _, expected in cases]


@pytest.mark.slow
def test_only_new_jobs_with_options_store_them(app: Redrive, harness: LedgerHarness) -> None:
    first = app.enqueue("echo", key=0, metadata={"n": "first"})
    with pytest.raises(Conflict):
        app.enqueue_many([JobSpec("echo", key="new", pool="a"), JobSpec("echo", "other", 0, pool="a")])
    jobs = app.enqueue_many(JobSpec("echo", key=n, metadata=None if n % 2 else {"n": n}) for n in range(600))
    assert jobs[0].delivery_id == first.delivery_id
    assert [job.created for job in jobs] == [False] + [True] * 599
    assert [app.operations.metadata(jobs[n].delivery_id) for n in (0, 1, 598)] == [{"n": "first"}, {}, {"n": 598}]
    assert harness.ask("SELECT count(*) FROM @job_options") == [(300,)]


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_retention_deletes_metadata_with_the_job(app: Redrive, harness: LedgerHarness) -> None:
    job = app.enqueue("echo", key=1, metadata={"email": "ann@example.com"})
    run(app)
    harness.pass_time(2 * DAY)
    app.operations.purge(RetentionRules.parse({"delivered": "1d"}), actor="ann")
    assert harness.ask("SELECT count(*) FROM @job_options") == [(0,)]
    with pytest.raises(NotFound):
        app.operations.metadata(job.delivery_id)


def test_invalid_options_are_rejected(tmp_path: Path) -> None:
    app = Redrive(f"sqlite:///{tmp_path}/ledger.db")
    app.handler("job")(lambda ctx, payload: None)
    invalid: dict[str, list[Any]] = {
        "pool": ["a b"],
        "timeout": [0, -1, "soon"],
        "retry_on": [KeyError(), [int], "not a name", [f"E{n}" for n in range(51)]],
        "metadata": [[1], "text", {"a": object()}, {1: 2}, {"a": "x" * 4096}],
    }
    for name, values in invalid.items():
        for value in values:
            with pytest.raises(InvalidInput) as error:
                app.enqueue("job", key=1, **{name: value})
            assert error.value.param == name


def test_default_max_attempts_yields_to_a_handlers_own_option_or_policy() -> None:
    app = Redrive(task_defaults={"max_attempts": 1, "policy": Policy(max_attempts=9)})
    app.handler("default")(lambda ctx, payload: None)
    app.handler("option", max_attempts=2)(lambda ctx, payload: None)
    app.handler("policy", policy=Policy(max_attempts=3))(lambda ctx, payload: None)
    assert [app._handlers[name].policy.max_attempts for name in ("default", "option", "policy")] == [1, 2, 3]
    with pytest.raises(InvalidInput):
        Redrive(task_defaults={"max_attempts": 0})

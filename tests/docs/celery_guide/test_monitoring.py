"""The rows about hooks, monitoring, results and cancellation."""

import json
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from starlette.testclient import TestClient
from tests.docs.celery_guide.rows import row, state
from tests.support.cli_rig import environment, ok
from tests.support.pages import ROOT
from tests.support.waiting import DEADLINE_S, NEVER_S, until

from redrive import Context, NoOp, Policy, Retry, current_context
from redrive.console import Console
from redrive.domain.actor import Actor, Role
from redrive.domain.identity import to_text
from redrive.errors import InvalidInput, NotFound, ResultUnavailable

pytestmark = pytest.mark.slow


@row("`task_prerun`, `task_postrun`, a custom `Task.__call__`")
def test_middleware_runs_a_task_in_a_flask_context(app, box, calls):
    import flask

    @app.hooks.around_job
    def with_flask(ctx, payload):
        calls.append("before")
        with flask.Flask("shop").app_context():
            calls.append((yield))

    app.task(name="name")(lambda: flask.current_app.name).enqueue()
    box.drain()
    assert calls == ["before", "shop"]


@row("`before_task_publish`, `after_task_publish`")
def test_enqueue_middleware_sees_the_call_and_then_the_job(app, box, record, calls):
    @app.hooks.around_enqueue
    def observe(specs):
        calls.append(specs[0].payload)
        calls.append((yield)[0].delivery_id)

    job = record.enqueue(1)
    assert calls == [{"value": 1}, job.delivery_id]


@row("`on_failure`, `link_error`")
def test_failure_callback_gets_the_arguments(app, box, record, calls):
    @app.task(name="charge", max_attempts=1, on_failure=record)
    def charge(value):
        raise KeyError

    charge.enqueue(7)
    box.drain(may_die=True)
    assert calls == [7]


@row("`task_failure`")
def test_dead_letter_hook_follows_the_last_attempt(app, box, fail, calls):
    @app.hooks.around_job
    def catch(ctx, payload):
        try:
            yield
        except KeyError as exc:
            calls.append(type(exc))
            raise

    app.hooks.on_dead_letter(lambda letter: calls.append(letter.delivery))
    job = fail.using(policy=Policy(max_attempts=2)).enqueue()
    box.drain(may_die=True)
    assert calls == [KeyError, KeyError, job.delivery_id]


@row("`worker_process_init`, `worker_process_shutdown`")
def test_worker_hooks_surround_its_jobs(app, box, record, calls):
    app.hooks.on_worker_start(lambda: calls.append("start"))
    app.hooks.on_worker_stop(lambda: calls.append("stop"))
    record.enqueue("job")
    box.drain()
    assert calls == ["start", "job", "stop"]


@pytest.mark.full
@row("Sentry's `CeleryIntegration`")
def test_sentry_receives_the_exceptions_of_jobs(tmp_path):
    command = [sys.executable, "-P", ROOT / "tests/support/sentry_app.py", "{}"]
    subprocess.run(command, input=b"1\n" * 5, cwd=tmp_path, env=environment(), timeout=120, check=True)
    events = json.loads((tmp_path / "events.json").read_text())["events"]
    assert {"sync", "async"} <= {event.get("transaction") for event in events if "exception" in event}


@row("Flower")
def test_console_and_commands_show_a_job(app, box, record):
    job = record.enqueue(1)
    ledger = {"REDRIVE_LEDGER": app.url, "REDRIVE_ENVIRONMENT": app.environment}
    assert "waiting" in ok("status", env=ledger).out
    assert "max_age" in ok("why", job.delivery_id, env=ledger).out
    with TestClient(Console(app, resolve_actor=lambda _: Actor("ada", Role.VIEWER, "console"))) as browser:
        assert record.name in browser.get(f"/deliveries/{job.delivery_id}").raise_for_status().text


@row("Result backend, `AsyncResult.get()`")
@row("`result.id`, `task.AsyncResult(id)`")
def test_result_is_read_from_the_job_or_by_its_id(box, record):
    job = record.enqueue(42)
    assert job.result() == record.job(job.id).result() == 42


@row("`result.state`")
@row("`result.ready()`, `result.successful()`")
@row("`result.revoke()`")
def test_state_follows_the_job(app, box, record, fail, calls):
    running = app.task(name="running")(lambda: state(app, current_context())).enqueue()
    skipped = app.task(name="skipped", outcomes={ZeroDivisionError: NoOp()})(lambda: 1 / 0).enqueue()
    jobs = [running, skipped, fail.using(policy=Policy(max_attempts=1)).enqueue(), record.enqueue(1)]
    assert state(app, running) == "waiting"
    jobs[-1].cancel()
    assert running.result() == "leased"
    assert [state(app, job) for job in jobs] == ["delivered", "no_op", "dead", "cancelled"]
    assert ([job.state for job in jobs], calls) == (["delivered", "no_op", "dead", "cancelled"], [])


@row("`ignore_result=True`")
def test_ignored_result_is_not_stored(app, box):
    job = app.task(name="quiet", store_result=False)(lambda: 42).enqueue()
    box.drain()
    assert app.operations.result(job.delivery_id).value is None
    with pytest.raises(ResultUnavailable):
        job.result()


@row("`update_state`, `result.info`")
def test_progress_is_readable_by_id(app, box):
    job = app.task(name="import")(lambda: current_context().progress(3, 10, "rows")).enqueue()
    box.drain()
    progress = app.operations.progress(job.delivery_id)
    assert (progress.done, progress.total, progress.message) == (3, 10, "rows")


@pytest.mark.full
@row("`result.revoke(terminate=True)`")
def test_cancelling_stops_an_isolated_job(app, box, tmp_path):
    @app.task(isolate=True)
    def hang():
        (tmp_path / "started").touch()
        time.sleep(NEVER_S)

    job = hang.enqueue()
    with ThreadPoolExecutor(1) as executor:
        drain = executor.submit(box.drain)
        until((tmp_path / "started").exists)
        app.cancel(job.delivery_id, reason="not needed")
        drain.result(timeout=DEADLINE_S)
    assert state(app, job) == "cancelled"


@row("`AbortableTask.is_aborted`")
def test_running_task_sees_a_cancellation(app, box, calls):
    @app.task
    def abortable(ctx: Context):
        app.cancel(ctx.delivery_id, reason="not needed")
        calls.append(ctx.cancel_requested())
        raise Retry

    job = abortable.enqueue()
    box.drain()
    assert (calls, state(app, job)) == ([True], "cancelled")


@row("An unknown ID is `PENDING`")
def test_unknown_and_malformed_ids_raise(app, box):
    for read in (app.operations.result, app.operations.progress):
        with pytest.raises(NotFound):
            read(to_text("dlv", bytes(16)))
        with pytest.raises(InvalidInput):
            read("d9078da5-9915-40a0-bfa1-392c7bde42ed")

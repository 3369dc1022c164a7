"""Queues as pools, and rate limits as handler limits."""

import asyncio

import pytest
from celery import Celery, chord
from celery.exceptions import ChordError, MaxRetriesExceededError
from kombu import Exchange, Queue
from kombu.common import Broadcast
from tests.support.celery_bridge_tasks import do_nothing, recording_task
from tests.support.celery_chords import define_tasks

from redrive import Redrive
from redrive.contrib.celery import run_on
from redrive.domain.limits import Gate, GateKind
from redrive.errors import ConfigError
from redrive.runtime.selection import unknown_pool_warnings
from redrive.testing import Sandbox
from redrive.worker.settings import WorkerSettings

pytestmark = [pytest.mark.slow, pytest.mark.full_except("sqlite"), pytest.mark.promise("celery-queues-and-rates")]


def run_pool(rig, pool):
    rig.calls.clear()
    rig.harness.pass_time(1_000_000)
    asyncio.run(rig.app.work(burst=True, pool=pool))
    return sorted(rig.calls)


def test_pool_selects_a_queue_and_a_plain_worker_runs_those_that_celery_would(rig):
    rig.celery.conf.task_routes = {"mail.*": {"queue": "mail"}}
    send = recording_task(rig, name="mail.send")
    other = recording_task(rig, name="other")
    send.delay("mail")
    other.delay("plain")
    odd_names = ["django.x", "high priority", "x" * 100]
    for queue in odd_names:
        other.apply_async([queue], queue=queue)

    assert run_pool(rig, "celery") == ["plain"]
    assert run_pool(rig, "mail") == ["mail"]
    assert run_pool(rig, None) == []
    assert [line for line in unknown_pool_warnings(rig.app._internals) if "queue 'mail'" in line]

    # A later release declares the queues.
    for queue in odd_names:
        rig.celery.amqp.queues.select_add(queue)
    assert run_pool(rig, None) == odd_names


def test_plain_worker_runs_the_pools_of_native_tasks_and_a_sandbox_runs_all(rig):
    rig.app.handler("native", pool="reports")(lambda context, payload: rig.calls.append(payload))
    rig.app.enqueue("native", "report", key="1")
    task = recording_task(rig, name="task")
    assert run_pool(rig, None) == ["report"]

    for _ in range(2):
        with Sandbox(rig.app):
            assert rig.app.worker_settings.pools == ()
    task.apply_async(["gpu"], queue="gpu")
    assert run_pool(rig, None) == []


@pytest.mark.parametrize("exchange", ["topic", "direct", "undeclared", "broadcast"])
def test_message_that_a_broker_could_copy_is_refused(rig, exchange):
    shared = [Exchange(kind, type=kind) for kind in ("topic", "direct")]
    rig.celery.conf.task_queues = [Queue(f"{each.name}{number}", each, "paid") for each in shared for number in (1, 2)]
    route = {"queue": Broadcast("cache")} if exchange == "broadcast" else {"exchange": exchange, "routing_key": "paid"}

    with pytest.raises(ConfigError, match="exactly one queue"):
        recording_task(rig, name="task").apply_async([1], **route)

    assert rig.job_count("task") == 0


def test_queue_that_celery_creates_on_a_topic_exchange_keeps_its_pool(rig):
    rig.celery.conf.task_create_missing_queue_exchange_type = "topic"
    recording_task(rig, name="task").apply_async([1], queue="gpu")

    assert (run_pool(rig, None), run_pool(rig, "gpu")) == ([], [1])


@pytest.mark.parametrize(("ending", "state"), [("success", "SUCCESS"), ("cancel", "FAILURE"), ("death", "FAILURE")])
def test_chord_ends_without_a_worker_on_the_default_queue(rig, ending, state):
    rig.celery.conf.task_routes = {"*": "payments"}
    echo, body, errback = define_tasks(rig)

    @rig.task
    def exit_process():
        raise SystemExit

    member = exit_process.s() if ending == "death" else echo.s(1)
    result = chord([member, echo.s(2)])(body.s().on_error(errback.s()))
    if ending == "cancel":
        rig.app.cancel(rig.job(result.parent[0]).id, reason="wrong")
    calls = run_pool(rig, "payments") + run_pool(rig, "payments")

    assert (result.state, calls) == (state, [[1, 2]] if ending == "success" else [ChordError])


@pytest.mark.parametrize("is_revoked", [False, True])
def test_retry_in_another_queue_runs_only_there(rig, is_revoked):
    @rig.task(bind=True)
    def render(self):
        rig.calls.append(self.request.retries)
        if is_revoked:
            rig.celery.control.revoke(self.request.id)
        if self.request.retries < 2:
            raise self.retry(queue="gpu", countdown=0)
        return "done"

    result = render.delay()
    assert (run_pool(rig, None) + run_pool(rig, None), result.state) == ([0], "RETRY")

    calls = run_pool(rig, "gpu") + run_pool(rig, "gpu")
    assert (calls, result.state) == (([], "REVOKED") if is_revoked else ([1, 2], "SUCCESS"))
    assert rig.job_count("render") == 2


def test_retries_that_change_queues_have_a_budget(rig):
    @rig.task(bind=True, max_retries=None)
    def bounce(self):
        raise self.retry(queue="gpu", countdown=0)

    result = bounce.apply_async(retries=99)
    rig.work()

    assert (rig.job_count("bounce"), rig.job(result).disposition) == (1, "dead")
    assert isinstance(result.result, MaxRetriesExceededError)


def test_topic_bindings_choose_the_pool(rig):
    topic = Exchange("tasks", type="topic")
    rig.celery.conf.task_queues = [Queue("celery", topic, "task.#"), Queue("feeds", topic, "feed.*")]
    task = recording_task(rig, name="task")
    for key in ("feed.import", "task.a.b"):
        task.apply_async([key], exchange="tasks", routing_key=key)

    assert run_pool(rig, "feeds") == ["feed.import"]


@pytest.mark.filterwarnings("ignore::celery.exceptions.CDeprecationWarning")  # the queue attribute
def test_only_a_misspelled_queue_gets_a_warning(rig):
    rig.celery.conf.task_routes = {"a": "mail", "b.*": {"queue": "video"}}
    rig.task(do_nothing, name="report", queue="reports")
    rig.app.worker_settings = WorkerSettings(pools=["celery", "mail", "video", "reports", "mial"])
    rig.app._import_lazy_modules()

    (warning,) = unknown_pool_warnings(rig.app._internals)

    assert "'mial'" in warning


def deploy(rig, rates, *, limits=None, **settings):
    """Start a worker of a new release whose tasks have ``rates``, and return the ledger's limits."""
    celery = Celery("shop", set_as_current=False, fixups=[])
    celery.conf.update(settings)
    for name, rate in rates.items():
        celery.task(name=name, rate_limit=rate, shared=False)(do_nothing)
    with Redrive(rig.harness.url, environment="test", clock=rig.harness.clock, limits=limits) as app:
        run_on(celery, app, threads=True)
        asyncio.run(app.work(burst=True))
        return {view.name: str(view.limit.rate) for view in app.limits.list() if not view.name.startswith("celery.")}


def test_deploy_sets_changes_and_removes_rate_limits(rig):
    assert deploy(rig, {"a": "10/m", "b": 0.5, "c": "7/h"}) == {"a": "10/min", "b": "30/min", "c": "7/h"}
    assert deploy(rig, {"a": "2/s", "b": None, "c": None}, task_default_rate_limit="3/s")["b"] == "3/s"
    assert deploy(rig, {"a": "2/s", "b": None, "c": None}) == {"a": "2/s"}
    assert deploy(rig, {"a": "2/s"}, worker_disable_rate_limits=True) == {}


def test_deploy_keeps_an_operators_limit_and_pause(rig):
    deploy(rig, {"a": "10/m", "b": "10/m"})
    rig.app.limits.set(Gate(GateKind.HANDLER, "a"), rate="1/h")
    rig.app.pause(handler="b", reason="incident")

    assert deploy(rig, {"a": "20/m", "b": "20/m"}) == {"a": "1/h", "b": "20/min"}
    assert deploy(rig, {"a": None, "b": None}) == {"a": "1/h", "b": "None"}  # b is listed for its pause


def test_configured_limits_are_combined_with_rate_limits_and_kept(rig):
    limits = {"handler": {"a": {"concurrency": 2}, "b": {"rate": "1/s"}}, "tenant": {"acme": {"rate": "5/s"}}}

    assert deploy(rig, {"a": "10/m", "b": "10/m"}, limits=limits) == {"a": "10/min", "b": "1/s", "acme": "5/s"}
    assert deploy(rig, {"c": None}) == {"a": "10/min", "b": "1/s", "acme": "5/s"}


def test_invalid_rate_limit_is_refused(rig):
    with pytest.raises(ConfigError, match="10/week"):
        deploy(rig, {"a": "10/week"})

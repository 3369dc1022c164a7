"""Refusals at start-up, and the settings that are replaced instead."""

import sys
import threading
from types import ModuleType

import pytest
from celery import Celery, _state, bootsteps, current_app
from celery.beat import Service
from kombu import Exchange, Queue
from kombu.common import Broadcast
from tests.support.celery_bridge_tasks import do_nothing, recording_task

from redrive import Redrive
from redrive.contrib.celery import capture, run_on
from redrive.contrib.celery.backend import checks
from redrive.errors import ConfigError
from redrive.testing import Sandbox

pytestmark = pytest.mark.promise("celery-refusals")
FANOUT = Exchange("news", type="fanout")
UNSUPPORTED = {
    "task_serializer": {"task_serializer": "pickle"},
    "result_serializer": {"result_serializer": "yaml"},
    "task_protocol": {"task_protocol": 1},
    "django-celery-results": {"result_backend": "django-db"},
    "queue cache": {"task_queues": [Broadcast("cache")]},
    "queue b": {"task_queues": [Queue("a", FANOUT), Queue("b", FANOUT)]},
    "custom scheduler": {"beat_scheduler": "redbeat.RedBeatScheduler"},
    "entry for a": {"beat_schedule": {"x": {"task": "a", "schedule": 60, "options": {"serializer": "pickle"}}}},
}


def new_celery(**settings):
    celery = Celery("shop", set_as_current=False, fixups=[])
    celery.conf.update(settings)
    return celery


def load(celery):
    app = Redrive()
    run_on(celery, app, threads=True)
    app._import_lazy_modules()
    return app


@pytest.mark.parametrize("problem", UNSUPPORTED)
def test_unsupported_setting_is_refused_except_in_eager_mode(problem):
    with pytest.raises(ConfigError, match=problem) as refusal:
        load(new_celery(**UNSUPPORTED[problem]))

    assert refusal.value.hint
    assert "celery.chain" in load(new_celery(**UNSUPPORTED[problem], task_always_eager=True)).handlers


def test_one_refusal_names_every_unsupported_task():
    celery = new_celery()
    celery.task(name="export", serializer="pickle", shared=False)(do_nothing)
    celery.task(name="audit", backend=object(), shared=False)(do_nothing)

    with pytest.raises(ConfigError, match=r"task export is 'pickle'.*task audit has its own result backend"):
        load(celery)


def test_bootstep_is_refused():
    celery = new_celery()
    celery.steps["consumer"].add(bootsteps.ConsumerStep)

    with pytest.raises(ConfigError, match="bootstep ConsumerStep"):
        load(celery)


@pytest.mark.parametrize("is_shared", [True, False])
def test_task_that_another_application_sends_is_refused_unless_it_is_private(monkeypatch, is_shared):
    monkeypatch.setattr(_state, "_on_app_finalizers", set(_state._on_app_finalizers))
    monkeypatch.setitem(sys.modules, "shop_tasks", module := ModuleType("shop_tasks"))
    module.other = new_celery()
    exec(f"@other.task(shared={is_shared})\ndef send_mail(): ...", vars(module))

    if is_shared:
        with pytest.raises(ConfigError, match="tasks of shop_tasks belong to another"):
            load(new_celery())
    else:
        assert "shop_tasks.send_mail" not in load(new_celery()).handlers


def test_installed_database_scheduler_is_refused(monkeypatch):
    monkeypatch.setitem(sys.modules, "django_celery_beat.models", ModuleType("models"))

    with pytest.raises(ConfigError, match="custom scheduler"):
        load(new_celery())


@pytest.mark.parametrize("version", ["5.6.3", "5.8.0", "5.70.0"])
def test_untested_celery_is_refused(monkeypatch, version):
    monkeypatch.setattr(checks, "celery_version", version)

    with pytest.raises(ConfigError, match=version):
        run_on(new_celery(), Redrive())


@pytest.mark.parametrize(("first", "second"), [(run_on, capture), (capture, run_on)])
def test_capture_and_run_on_exclude_each_other(first, second):
    celery = new_celery(broker_url="memory://")
    first(celery, Redrive())

    with pytest.raises(ConfigError, match="capture and run_on"):
        second(celery, Redrive())


def test_celery_worker_and_beat_refuse_to_start(tmp_path):
    celery = new_celery(broker_url="memory://")
    run_on(celery, Redrive())

    with pytest.raises(SystemExit, match="redrive worker"):
        celery.WorkController(pool_cls="solo")
    with pytest.raises(SystemExit, match="redrive worker"):
        Service(celery, scheduler_cls="celery.beat:Scheduler", schedule_filename=str(tmp_path / "beat")).start()


@pytest.mark.slow
def test_configured_broker_backend_and_compression_are_replaced(rig, monkeypatch):
    monkeypatch.setenv("CELERY_BROKER_URL", "memory://old")
    monkeypatch.setenv("CELERY_RESULT_BACKEND", "cache+memory://")
    rig.celery.conf.update(task_compression="gzip", accept_content=["json", "pickle"])
    echo = recording_task(rig, name="echo")

    results = [echo.delay(0)]
    for connect in (rig.celery.connection, rig.celery.connection_for_read, rig.celery.connection_for_write):
        with connect() as connection:
            results.append(echo.apply_async([len(results)], connection=connection))
    rig.work()

    assert [result.get(timeout=0) for result in results] == [0, 1, 2, 3]
    assert rig.job_count("echo") == 4


def test_other_threads_use_the_application(monkeypatch):
    monkeypatch.setattr(_state, "default_app", None)
    monkeypatch.setattr(_state._tls, "current_app", None)
    celery, seen = Celery("shop", fixups=[]), []
    run_on(celery, Redrive())

    thread = threading.Thread(target=lambda: seen.append(current_app._get_current_object()))
    thread.start()
    thread.join()

    assert seen == [celery]


@pytest.mark.slow
def test_sandbox_finds_a_celery_task():
    celery, app = new_celery(), Redrive()
    run_on(celery, app, threads=True)
    task = celery.task(name="mail", shared=False)(do_nothing)

    with Sandbox(app) as sandbox:
        task.delay()
        assert sandbox.assert_enqueued(task, times=1).view.handler == "mail"

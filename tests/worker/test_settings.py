"""How a worker is told to behave."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from redrive import BreakerRules, ConfigError, Context, InvalidInput, Redrive, WorkerSettings
from redrive.config.settings import load


@pytest.mark.promise("policy-times")
@pytest.mark.parametrize("field", ["lease_s", "poll_s", "drain_s", "reap_s"])
@pytest.mark.parametrize("time", [90, 90.0, "90", "1m30s", "90000ms", timedelta(seconds=90)], ids=repr)
def test_duration_fields_accept_numbers_text_and_timedelta(field: str, time: Any) -> None:
    settings = WorkerSettings(**{field: time})
    assert getattr(settings, field) == 90
    assert settings == WorkerSettings(**{field: 90}) == replace(settings)


@pytest.mark.parametrize("time", [None, True, "soon", float("nan"), -1, "2h", timedelta(days=1)], ids=repr)
def test_invalid_lease_duration_is_refused(time: Any) -> None:
    with pytest.raises(InvalidInput) as caught:
        WorkerSettings(lease_s=time)
    assert caught.value.param == "lease"


def test_defaults_apply_and_zero_threads_is_refused() -> None:
    settings = WorkerSettings()
    assert (settings.slots, settings.children, settings._thread_limit, settings.breaker) == (
        100,
        8,
        100,
        BreakerRules(),
    )
    with pytest.raises(ConfigError):
        WorkerSettings(threads=0)


async def asynchronous(context: Context, payload: Any) -> None:
    pass


def synchronous(context: Context, payload: Any) -> None:
    pass


@pytest.mark.promise("job-few-threads")
@pytest.mark.parametrize(
    ("options", "slots", "threads"),
    [
        ({}, 16, 16),
        ({"lease_s": 60}, 16, 16),
        ({"slots": 100}, 100, 100),
        ({"slots": 5}, 5, 5),
        ({"slots": 5, "spare_slots": 2}, 5, 7),
        ({"threads": 8}, 100, 8),
    ],
)
def test_registering_a_sync_handler_lowers_the_default_worker_concurrency(
    options: dict[str, Any], slots: int, threads: int
) -> None:
    app = Redrive(worker=WorkerSettings(**options))
    app.handler("async")(asynchronous)
    assert app.worker_settings == WorkerSettings(**options)
    app.handler("sync")(synchronous)
    app.worker_settings = replace(app.worker_settings, poll_s=2)
    assert (app.worker_settings.slots, app.worker_settings._thread_limit) == (slots, threads)
    app._apply_settings(load({"poll": "3"}, environ={}))
    assert app.worker_settings.slots == slots
    app._apply_settings(load({"slots": "100"}, environ={}))
    assert app.worker_settings.slots == 100

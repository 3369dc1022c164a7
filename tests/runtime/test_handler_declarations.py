"""The registered settings of a handler follow the workers that are running."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from tests.support import callback_rig
from tests.support.duties import run_duties
from tests.support.fleet_support import execute
from tests.support.waiting import DEADLINE_S, until

from redrive.domain.policy import JOBS
from redrive.domain.ports import HandlerDefaults
from redrive.ledger.stats.duties import DutyKind
from redrive.ledger.tables import workers

shop = callback_rig.shop
OLD = HandlerDefaults("pay", 1, JOBS)
NEW = OLD._replace(on_failure="failed", is_sensitive=True, expires_us=5)


def start(shop, name, declaration):
    return asyncio.run(shop.app.ledger.register_worker(name, [], [declaration]))


def stop(shop, worker):
    asyncio.run(shop.app.ledger.retire_worker(worker))


def settings(shop):
    return execute(shop.url, "SELECT on_failure, is_sensitive, expires_us FROM {s}handler WHERE handler = 'pay'")[0]


def test_burst_worker_of_an_old_release_leaves_the_running_workers_settings(shop):
    start(shop, "new", NEW)
    with shop.another_app() as old:
        old.handler("pay")(lambda context, payload: None)
        old.run(burst=True)
    assert settings(shop) == ("failed", 1, 5)


def test_handler_is_sensitive_until_the_last_worker_that_declares_it_stops(shop):
    new, old = start(shop, "new", NEW), start(shop, "old", OLD)
    assert settings(shop) == (None, 1, None)
    stop(shop, new)
    assert settings(shop) == (None, 0, None)
    stop(shop, old)
    stop(shop, start(shop, "last", NEW))
    assert settings(shop) == ("failed", 1, 5)


def test_settings_of_a_killed_worker_give_way(shop):
    start(shop, "new", NEW)
    start(shop, "old", OLD)
    shop.clock.advance("3m")
    execute(shop.url, f"UPDATE {{s}}worker SET seen_at = {shop.clock()} WHERE name = 'new'")
    run_duties(shop.app, DutyKind.DEPLOYMENT)
    assert settings(shop) == ("failed", 1, 5)


@pytest.mark.parametrize("shop", ["postgres"], indirect=True)
def test_worker_that_starts_during_a_concurrent_start_keeps_the_handler_sensitive(shop):
    registered, commit = threading.Event(), threading.Event()

    def register(tx, now):
        workers.register(tx, now, "new", [], [NEW], 0, None)
        registered.set()
        assert commit.wait(DEADLINE_S)

    with ThreadPoolExecutor(2) as pool, shop.another_app() as other:
        first = pool.submit(other.ledger.transact_sync, register, "maintenance")
        assert registered.wait(DEADLINE_S)
        second = pool.submit(start, shop, "old", OLD)
        until(lambda: execute(shop.url, "SELECT 1 FROM pg_locks WHERE NOT granted"))
        commit.set()
        first.result()
        second.result()
    assert settings(shop) == (None, 1, None)

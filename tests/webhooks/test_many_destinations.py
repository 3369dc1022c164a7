"""The cost of looking up destinations, counted in reads, statements and objects."""

import asyncio
import threading
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from tests.support.reads_support import LEDGERS, LedgerHarness, ledger_location, opened

from redrive import AddressPolicy, DestinationSettings, Redrive
from redrive.errors import InvalidInput, LedgerUnavailable
from redrive.ledger.statements import sql
from redrive.ledger.tables import destinations as destinations_table
from redrive.ledger.tx import Params, Row, Tx
from redrive.webhooks.catalog import DestinationCache
from redrive.webhooks.compiled import CACHE_TTL_S
from redrive.webhooks.destinations import Destinations
from redrive.webhooks.model import count_destinations


class RecordingTx:
    def __init__(self, tx: Tx, statements: list[str]) -> None:
        self._tx = tx
        self._statements = statements
        self.dialect = tx.dialect

    def rows(self, statement: str, params: Params = ()) -> list[Row]:
        self._statements.append(statement)
        return self._tx.rows(statement, params)


class RecordingLedger:
    """A real ledger that records its reads. ``after_read`` runs between a read and the use of its result."""

    def __init__(self, ledger: Any) -> None:
        self._ledger = ledger
        self.statements: list[str] = []
        self.threads: list[threading.Thread] = []
        self.after_read: Callable[[], None] = lambda: None

    def _recorded(self, query: Callable[[Any], Any]) -> Callable[[Tx], Any]:
        def run(tx: Tx) -> Any:
            self.threads.append(threading.current_thread())
            return query(RecordingTx(tx, self.statements))

        return run

    def read_sync(self, query: Callable[[Any], Any]) -> Any:
        return self._ledger.read_sync(self._recorded(query))

    def lookup_sync(self, query: Callable[[Any], Any]) -> Any:
        return self._ledger.lookup_sync(self._recorded(query))

    async def lookup(self, query: Callable[[Any], Any]) -> Any:
        result = await self._ledger.lookup(self._recorded(query))
        self.after_read()
        return result

    async def read(self, query: Callable[[Any], Any]) -> Any:
        result = await self._ledger.read(self._recorded(query))
        self.after_read()
        return result


class Registry:
    """An application, and a worker's cache of its destinations with a manual clock."""

    def __init__(self, app: Redrive) -> None:
        self.app = app
        self.now = 0.0
        self.ledger: Any = RecordingLedger(app.ledger)
        self.cache = self.new_cache()

    def new_cache(self, **options: int) -> DestinationCache:
        return DestinationCache(self.ledger, AddressPolicy(), lambda: self.now, **options)

    def add(self, count: int, **options: Any) -> list[str]:
        """Add one destination for each of ``count`` tenants."""
        return [
            self.app.destinations.add(
                "main", DestinationSettings(f"https://c{number}.example/", **options), tenant=f"t{number:02}"
            ).destination_id
            for number in range(count)
        ]

    def load(self, destination_ids: Iterable[str]) -> list[Any]:
        """Load destinations concurrently, as the attempts of one claim do. Errors are returned in place."""

        async def main() -> list[Any]:
            return await asyncio.gather(*map(self.cache.load, destination_ids), return_exceptions=True)

        return asyncio.run(main())


@pytest.fixture(params=LEDGERS)
def harness(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[LedgerHarness]:
    with opened(ledger_location(request, tmp_path)) as instance:
        yield instance


@pytest.fixture
def registry(harness: LedgerHarness) -> Iterator[Registry]:
    with Redrive(harness.url, environment="test", clock=harness.clock) as app:
        yield Registry(app)


@pytest.mark.slow
def test_settings_of_many_destinations_are_loaded_in_a_few_queries_off_the_event_loop(registry: Registry) -> None:
    ids = registry.add(20, event_types=("order.paid", "invoice.*"))
    *loaded, missing = registry.load([*ids, "dst_missing"])
    assert [compiled.destination for compiled in loaded] == [registry.app.destinations.get(id_) for id_ in ids]
    assert missing is None
    assert registry.load(ids) == loaded
    (thread,) = registry.ledger.threads
    assert thread is not threading.current_thread()
    assert len(registry.ledger.statements) <= 6


def test_destination_cache_refresh_runs_one_query_when_nothing_changed(registry: Registry) -> None:
    ids = registry.add(5)
    loaded = registry.load(ids)
    registry.ledger.statements.clear()
    registry.now += CACHE_TTL_S
    assert registry.load(ids) == loaded
    assert registry.ledger.statements == ["registry_revision"]


def test_cached_destinations_share_identical_status_mapping_retry_and_timeout_objects(registry: Registry) -> None:
    loaded = registry.load(registry.add(5))
    for shared in (lambda c: c.table, lambda c: c.settings.policy, lambda c: c.settings.timeouts):
        assert len({id(shared(compiled)) for compiled in loaded}) == 1


@pytest.mark.slow
def test_only_changed_destinations_and_schemas_are_compiled_again(registry: Registry) -> None:
    destinations = registry.app.destinations
    ids = registry.add(6)
    destinations.set_schema("order.paid", {"type": "object"})
    before, schemas = registry.load(ids), registry.cache.loaded_schemas()
    destinations.update(ids[0], replace(before[0].settings, url="https://new.example/"))
    destinations.disable(ids[1], reason="test")
    destinations.remove(ids[2], reason="test")
    destinations.rotate_secret(ids[3], "env:NEXT_SECRET", overlap_us=0)
    registry.now += CACHE_TTL_S
    after = registry.load(ids)
    assert [old is new for old, new in zip(before, after, strict=True)] == [False] * 4 + [True] * 2
    assert [compiled.destination for compiled in after] == [destinations.get(id_) for id_ in ids]
    assert registry.cache.loaded_schemas() is schemas
    destinations.set_schema("order.paid", None)
    registry.now += CACHE_TTL_S
    assert registry.load(ids) == after
    assert registry.cache.loaded_schemas().check("order.paid", b"not json") is None


def test_destination_cache_detects_a_change_that_bumps_the_revision_but_not_updated_at(registry: Registry) -> None:
    """Every release sets a new revision, but not every change sets ``updated_at``."""
    changed_id, other_id = registry.add(2)
    registry.load([changed_id, other_id])

    def choose_probe(tx: Tx, now: int) -> None:
        tx.run(sql("destination_probe"), (changed_id, now, 7))
        destinations_table.bump_revision(tx)

    registry.app.ledger.transact_sync(choose_probe)
    registry.now += CACHE_TTL_S
    registry.load([other_id])  # the new revision is first seen without the changed destination
    assert registry.load([changed_id])[0].destination.probe_seq == 7


def test_destination_cache_reloads_if_it_was_invalidated_during_a_read(registry: Registry) -> None:
    (destination_id,) = registry.add(1)

    def disable() -> None:
        registry.ledger.after_read = lambda: None
        registry.app.destinations.disable(destination_id, reason="test")
        registry.cache.invalidate()

    registry.ledger.after_read = disable
    assert registry.load([destination_id])[0].enabled
    assert not registry.load([destination_id])[0].enabled


def test_least_recently_used_destination_is_evicted(registry: Registry) -> None:
    ids = registry.add(4)
    registry.cache = registry.new_cache(limit=2)
    first, second = registry.load(ids[:2])
    registry.load(ids[:1])
    registry.load(ids[2:3])
    assert registry.load(ids[:1]) == [first]
    assert registry.load(ids[1:2]) != [second]
    assert [compiled.destination.destination_id for compiled in registry.load(ids)] == ids  # more than the limit


def test_unreadable_settings_fail_only_their_destination(registry: Registry) -> None:
    newer_id, other_id = registry.add(2)
    params = (newer_id, None, "https://c0.example/", '{"newer_setting": 1}', 0)
    registry.app.ledger.transact_sync(lambda tx, now: tx.run(sql("destination_update"), params))
    error, other = registry.load([newer_id, other_id])
    assert isinstance(error, InvalidInput)
    assert other.enabled


def test_failed_destination_cache_load_raises_for_all_callers_and_is_retried_after_the_ttl(registry: Registry) -> None:
    ids = registry.add(2)

    def fail() -> None:
        raise LedgerUnavailable("the connection was lost")

    registry.ledger.after_read = fail
    assert [type(error) for error in registry.load(ids) + registry.load(ids)] == [LedgerUnavailable] * 4
    assert len(registry.ledger.threads) == 1
    registry.ledger.after_read = lambda: None
    registry.now += CACHE_TTL_S
    assert all(compiled.enabled for compiled in registry.load(ids))


def test_cancelling_one_caller_does_not_cancel_a_shared_destination_cache_load(registry: Registry) -> None:
    ids = registry.add(2)

    async def main() -> None:
        cancelled, kept = (asyncio.create_task(registry.cache.load(id_)) for id_ in ids)
        await asyncio.sleep(0)
        cancelled.cancel()
        assert await kept is not None

    asyncio.run(main())


def test_finding_which_destinations_share_a_credential_needs_no_query_even_for_uncached_ones(
    registry: Registry,
) -> None:
    loaded_id, unloaded_id = registry.add(2, credential_scope="crm")
    registry.load([loaded_id])
    assert registry.cache.account(unloaded_id) == registry.cache.account(loaded_id) != loaded_id
    assert registry.cache.account("dst_other") == "dst_other"
    assert len(registry.ledger.threads) == 1


@pytest.mark.slow
def test_listing_destinations_uses_a_fixed_number_of_queries(registry: Registry) -> None:
    destinations = registry.app.destinations
    ids = registry.add(20, event_types=("b.*", "a.*"))
    destinations.disable(ids[0], reason="test")
    destinations.remove(ids.pop(), reason="test")
    assert Destinations(registry.ledger, AddressPolicy()).list() == [destinations.get(id_) for id_ in ids]
    assert len(registry.ledger.statements) <= 3
    assert registry.app.ledger.read_sync(count_destinations) == (19, 1)

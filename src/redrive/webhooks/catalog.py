"""In-memory caches of destinations and event schemas, refreshed when the registry changes."""

import asyncio
import time
from collections import OrderedDict
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from typing import Final, NamedTuple

from redrive.domain.handlers import WEBHOOK
from redrive.domain.internal import NO_OWNER, delivery_handler
from redrive.domain.policy import ResolvedPolicy
from redrive.domain.services import type_policy
from redrive.errors import LedgerError
from redrive.ledger.base import Ledger
from redrive.ledger.statements import sql
from redrive.ledger.tables import destinations
from redrive.ledger.tables.subscriptions import Subscriptions, catalog_allows, read_catalog
from redrive.ledger.tx import Tx
from redrive.webhooks.compiled import CACHE_TTL_S, CompiledDestination
from redrive.webhooks.endpoint_addresses import EndpointAddresses, InternalOrigins
from redrive.webhooks.guard import AddressPolicy
from redrive.webhooks.model import DestinationRecord, read_records
from redrive.webhooks.schemas import Schemas
from redrive.webhooks.secrets import SecretCache
from redrive.webhooks.settings import policy_of
from redrive.webhooks.signing_config import SigningConfig
from redrive.webhooks.url import parse_url

MAX_CACHED: Final = 20_000
"""Number of destinations that a worker keeps in memory, at about 5 KB each."""


@dataclass(frozen=True, slots=True)
class Subscriber:
    """The fields of a destination that are needed to create a delivery for it."""

    destination_id: str
    scope: str | None
    policy: ResolvedPolicy
    enabled: bool
    handler: str = WEBHOOK
    channels: tuple[str, ...] = ()


class FanOut:
    """Cache of the recipients of each event type, consistent with the caller's transaction."""

    def __init__(self) -> None:
        self._revision: int | None = None
        """The version of the destination registry for which ``_matches`` is valid."""
        self._matches: dict[tuple[str, str, str | None, bool | None], list[Subscriber]] = {}
        """The recipients, by the arguments of :meth:`subscribers`."""

    def refresh(self, tx: Tx) -> None:
        """Clear the cache if the registry has changed. Call once per transaction, before :meth:`subscribers`."""
        revision = destinations.revision(tx)
        if revision != self._revision or len(self._matches) > 50_000:
            self._matches.clear()
            self._revision = revision

    def subscribers(
        self, tx: Tx, tenant: str, event_type: str, target: str | None = None, is_listed: bool | None = None
    ) -> list[Subscriber]:
        """Return the recipients of a tenant's event, ordered by ID. ``target`` is the ID that the event names."""
        key = (tenant, event_type, target, is_listed)
        subscribers = self._matches.get(key)
        if subscribers is None:
            subscribers = self._matches[key] = self._match(tx, *key)
        return subscribers

    def _match(
        self, tx: Tx, tenant: str, event_type: str, target: str | None, is_listed: bool | None
    ) -> list[Subscriber]:
        subscriptions = Subscriptions(tx)
        if target is None:
            rows = [*destinations.list_destinations(tx, tenant), *destinations.list_destinations(tx, NO_OWNER)]
        else:
            row = destinations.find(tx, target)
            rows = [row] if row is not None and row.tenant in (tenant, NO_OWNER) else []
        return [
            Subscriber(
                destination_id=row.destination_id,
                scope=row.scope,
                policy=type_policy(row.service, event_type) or policy_of(row.settings),
                enabled=bool(row.enabled),
                handler=delivery_handler(row.tenant, event_type),
                channels=row.channels,
            )
            for row in sorted(rows, key=lambda row: row.destination_id)
            if subscriptions.accepts(row, event_type, is_addressed=target is not None, is_listed=is_listed)
        ]


@dataclass(slots=True)
class _CacheEntry:
    """A destination's record, and the last revision at which it was read."""

    record: DestinationRecord | None
    """None if no destination has this ID."""
    revision: int | None
    """The version of the destination registry at which the record was last read."""
    compiled: CompiledDestination | None = None


class _RegistryState(NamedTuple):
    """The parts of one registry revision that are cached in full."""

    revision: int | None
    schemas: destinations.SchemaTexts
    credential_scopes: dict[str, str] | None
    """Credential scopes by destination ID. None until a destination is read, because producers do not need them."""
    internal_origins: InternalOrigins = frozenset()
    event_catalog: frozenset[str] = frozenset()


class _RegistryUpdate(NamedTuple):
    """The result of one read of the registry."""

    state: _RegistryState
    records: dict[str, DestinationRecord | None]


class DestinationCache:
    """A worker's cache of event schemas and of the ``limit`` most recently used destinations.

    Every change to the registry sets a new revision, which is checked at most once per :data:`CACHE_TTL_S`. After a
    change, a destination's record is read again on its next use, and it is compiled again only if the record differs.

    Workers call :meth:`load`, which does not block the event loop. :meth:`destination` and :meth:`schemas` block.
    """

    def __init__(
        self,
        ledger: Ledger,
        guard: AddressPolicy,
        clock: Callable[[], float] = time.monotonic,
        *,
        limit: int = MAX_CACHED,
        signing: SigningConfig | None = None,
        endpoint_policy: AddressPolicy | None = None,
    ) -> None:
        self.signing = signing or SigningConfig()
        self.ledger = ledger
        self.address_policy = guard
        self.endpoint_addresses = EndpointAddresses(endpoint_policy)
        self._clock = clock
        self._limit = limit
        self._secrets = SecretCache()
        self._state = _RegistryState(None, {}, None)
        self._checked_at = self._invalidated_at = float("-inf")
        """When the ledger was last checked for changes, and when :meth:`invalidate` was last called."""
        self._entries: OrderedDict[str, _CacheEntry] = OrderedDict()
        """Cached destinations by ID, least recently used first."""
        self._schemas: tuple[destinations.SchemaTexts, Schemas] | None = None
        """The schemas that were last compiled, and the result."""
        self._waiters: list[tuple[str, asyncio.Future[_CacheEntry]]] = []
        """The destination ID and future of each :meth:`load` call that waits for the ``_loader`` task."""
        self._loader: asyncio.Task[None] | None = None
        self._failure: LedgerError | None = None
        """The last read's error, which is raised again without a query until ``_retry_at``."""
        self._retry_at = 0.0

    def invalidate(self) -> None:
        """Force a check for registry changes on the next lookup."""
        self._checked_at = float("-inf")
        self._invalidated_at = self._clock()

    async def load(self, destination_id: str) -> CompiledDestination | None:
        """Return the compiled destination, or None if the ID does not exist.

        Calls made in the same iteration of the event loop, such as those of one claim, share one query.
        """
        entry = self._current_entry(destination_id)
        if entry is None:
            waiter: asyncio.Future[_CacheEntry] = asyncio.get_running_loop().create_future()
            self._waiters.append((destination_id, waiter))
            if self._loader is None or self._loader.done():
                self._loader = asyncio.create_task(self._serve_waiters())
            entry = await waiter
        return self._compile(entry)

    def destination(self, destination_id: str) -> CompiledDestination | None:
        """Return the compiled destination, or None if the ID does not exist. May block."""
        entry = self._current_entry(destination_id) or self._refresh_sync([destination_id])[destination_id]
        return self._compile(entry)

    def account(self, destination_id: str) -> str:
        """Return a key that is equal for destinations that share an account on the receiving service.

        The key is based on the ``credential_scope`` setting if there is one, otherwise it is the destination ID. This
        never queries the ledger, and uses the settings as of the last lookup of any destination.
        """
        scope = (self._state.credential_scopes or {}).get(destination_id)
        return destination_id if scope is None else f"credential {scope}"

    def is_listed(self, event_type: str) -> bool:
        """Return whether the stored event catalog, as of the last lookup, lets endpoints get a type."""
        return catalog_allows(self._state.event_catalog, event_type)

    def schemas(self) -> Schemas:
        """Return the compiled JSON Schemas of all event types. May block."""
        if self._is_stale():
            self._refresh_sync([])
        return self.loaded_schemas()

    def loaded_schemas(self) -> Schemas:
        """Return the compiled JSON Schemas as of the last lookup, without querying the ledger."""
        texts, cached = self._state.schemas, self._schemas
        if cached is None or cached[0] is not texts:
            schemas = Schemas()
            for (event_type, version), text in texts.items():
                schemas.register(event_type, text, version)
            cached = self._schemas = (texts, schemas)
        return cached[1]

    def _is_stale(self) -> bool:
        return self._clock() - self._checked_at >= CACHE_TTL_S

    def _current_entry(self, destination_id: str) -> _CacheEntry | None:
        """Return a destination's entry if it can be used without querying the ledger."""
        entry = self._entries.get(destination_id)
        if entry is None or entry.revision != self._state.revision or self._is_stale():
            return None
        self._entries.move_to_end(destination_id)
        return entry

    def _compile(self, entry: _CacheEntry) -> CompiledDestination | None:
        """Compile an entry on first use, so that unreadable settings fail only their own destination's deliveries."""
        if entry.compiled is None and entry.record is not None:
            policy, excluded = self.address_policy, None
            if entry.record.is_endpoint:
                rules, port = self.endpoint_addresses, parse_url(entry.record.row.url).port
                policy, excluded = rules.policy, rules.internal_hosts(self._state.internal_origins, port)
            entry.compiled = CompiledDestination(
                entry.record.parse(),
                policy,
                self._secrets,
                stored=entry.record.stored_secrets(self.signing.keys) if entry.record.ciphertexts else None,
                excluded=excluded,
                proxy=self.signing.proxy,
            )
        return entry.compiled

    async def _serve_waiters(self) -> None:
        """Read the destinations that callers of :meth:`load` are waiting for, with one query at a time."""
        waiters = self._waiters
        try:
            while self._waiters:
                waiters, self._waiters = self._waiters, []
                try:
                    entries = await self._refresh({destination_id for destination_id, _ in waiters})
                except Exception as exc:
                    for _, waiter in waiters:
                        if not waiter.done():
                            waiter.set_exception(exc)
                else:
                    for destination_id, waiter in waiters:
                        if not waiter.done():
                            waiter.set_result(entries[destination_id])
        except asyncio.CancelledError:
            for _, waiter in (*waiters, *self._waiters):
                waiter.cancel()
            raise

    async def _refresh(self, destination_ids: Collection[str]) -> dict[str, _CacheEntry]:
        with self._reading() as started_at:
            state = self._state
            if self._has_all(destination_ids) and await self.ledger.lookup(destinations.revision) == state.revision:
                update = _RegistryUpdate(state=state, records={})
            else:
                update = await self.ledger.read(self._query(destination_ids))
        return self._apply(update, destination_ids, started_at)

    def _refresh_sync(self, destination_ids: Collection[str]) -> dict[str, _CacheEntry]:
        with self._reading() as started_at:
            # Schemas need no snapshot: they are read after the revision, so a change in between is read again.
            read = self.ledger.read_sync if destination_ids else self.ledger.lookup_sync
            update = read(self._query(destination_ids))
        return self._apply(update, destination_ids, started_at)

    def _has_all(self, destination_ids: Collection[str]) -> bool:
        """Return whether these destinations are cached at the last known revision, which one round trip can confirm."""
        entries = map(self._entries.get, destination_ids)
        return all(entry is not None and entry.revision == self._state.revision for entry in entries)

    def _query(self, destination_ids: Collection[str]) -> Callable[[Tx], _RegistryUpdate]:
        """Return a query for whatever is out of date. It does not access the cache, so any thread can run it."""
        revisions = {
            destination_id: None if (entry := self._entries.get(destination_id)) is None else entry.revision
            for destination_id in destination_ids
        }
        return partial(_read_registry, self.endpoint_addresses, self._state, revisions)

    def _apply(
        self, update: _RegistryUpdate, destination_ids: Collection[str], started_at: float
    ) -> dict[str, _CacheEntry]:
        """Store the result of a read, and return the entries of the destinations that it was for."""
        if update.state.internal_origins != self._state.internal_origins:
            for cached in self._entries.values():
                cached.compiled = None  # an endpoint with other excluded hosts does not reuse its connections
        self._state = update.state
        if started_at > self._invalidated_at:  # otherwise the read may predate a call of invalidate()
            self._checked_at = started_at
        for destination_id, record in update.records.items():
            entry = self._entries.get(destination_id)
            if entry is None or entry.record != record:
                self._entries[destination_id] = _CacheEntry(record, update.state.revision)
            else:
                entry.revision = update.state.revision
        entries = {destination_id: self._entries[destination_id] for destination_id in destination_ids}
        for destination_id in entries:
            self._entries.move_to_end(destination_id)
        while len(self._entries) > self._limit:
            self._entries.popitem(last=False)
        return entries

    @contextmanager
    def _reading(self) -> Iterator[float]:
        """Wrap a read of the ledger, and yield its start time.

        A failure is repeated without a query for :data:`CACHE_TTL_S` or the time it took to fail, whichever is longer,
        so that an unresponsive database does not make every caller wait.
        """
        failure, started_at = self._failure, self._clock()
        if failure is not None and started_at < self._retry_at:
            raise failure.with_traceback(None)
        try:
            yield started_at
        except LedgerError as exc:
            failed_at = self._clock()
            self._failure, self._retry_at = exc, failed_at + max(CACHE_TTL_S, failed_at - started_at)
            raise
        self._failure = None


def _read_registry(
    addresses: EndpointAddresses, state: _RegistryState, revisions: Mapping[str, int | None], tx: Tx
) -> _RegistryUpdate:
    """Read what has changed since ``state``, and the destinations whose revision in ``revisions`` is not current."""
    revision = destinations.revision(tx)
    if revision != state.revision:
        schemas = destinations.schemas(tx)
        schemas = state.schemas if schemas == state.schemas else schemas
        state = _RegistryState(revision, schemas, None, addresses.read_internal(tx), read_catalog(tx))
    if revisions and state.credential_scopes is None:
        state = state._replace(credential_scopes=dict(tx.rows(sql("destination_credentials"))))
    outdated = [destination_id for destination_id, read_at in revisions.items() if read_at != revision]
    records = read_records(tx, outdated)
    return _RegistryUpdate(state, {destination_id: records.get(destination_id) for destination_id in outdated})

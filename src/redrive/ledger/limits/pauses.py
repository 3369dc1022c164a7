"""Pauses and the deadline extensions that they cause. All functions run in the caller's transaction.

While a limit scope is paused, no attempt starts in it. Running attempts finish normally. Each pause is recorded
permanently and ends once.

By default a pause stops aging, so that paused time does not count towards a delivery's maximum age. So does an operator
who holds a delivery, or disables a destination that is not a customer's endpoint. Deadlines are extended lazily: when a
deadline is reached, and when the pause ends. Each extension adds an ``age_extended`` entry to the delivery's history.
It covers the time spent under any such pause since the previous entry, so overlapping pauses count once. A delivery
keeps aging while an attempt is running.
"""

import json
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import Final, NamedTuple

from redrive.domain.handlers import has_registered_destinations
from redrive.domain.limits import FOREVER, Gate, GateKind, paused_us
from redrive.domain.pools import handler_names
from redrive.errors import Conflict, InvalidInput, NotFound
from redrive.ledger.limits import limit_scopes, scope_names
from redrive.ledger.limits.stored_scopes import names_json
from redrive.ledger.records import PauseView, format_iso
from redrive.ledger.statements import sql
from redrive.ledger.tables import pools
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tx import Row, Tx

EXPIRED_REASON: Final = "the pause expired"
"""Reason stored when a timed pause expires."""
SYSTEM_ACTOR: Final = "redrive"
CHUNK_SIZE: Final = 1000
"""Maximum number of deadlines extended per transaction."""
SCAN_LIMIT: Final = 5000
"""Maximum number of deliveries scanned per transaction when extending deadlines."""
ERASURE_REASON: Final = "tenant is being erased"
_MAX_HISTORY: Final = 100


@dataclass(frozen=True)
class ActivePauses:
    """A snapshot of the active pauses, for checking many deliveries without further queries."""

    pauses: tuple[PauseView, ...] = ()
    credentials: Mapping[str, str] = field(default_factory=dict)
    """The credential scope of each destination whose scope is paused."""
    django_queues: Mapping[str, str] = field(default_factory=dict)
    """The paused Django queue in which each handler has waiting jobs."""

    def for_delivery(self, handler: str, destination: str, tenant: str) -> list[PauseView]:
        """Return the pauses that apply to a delivery, oldest first."""
        if not self.pauses:
            return []
        credential = self.credentials.get(destination) if has_registered_destinations(handler) else None
        scopes = _scopes(handler, self.django_queues.get(handler), destination, tenant, credential)
        return sorted(filter(None, map(self._by_scope.get, scopes)), key=lambda pause: pause.number)

    @cached_property
    def _by_scope(self) -> dict[Gate, PauseView]:
        return {limit_scope_of(pause): pause for pause in self.pauses}


class DeadlineRow(NamedTuple):
    """A row of the ``age_rows`` statement: the data needed to extend an unfinished delivery's deadline."""

    seq: int
    disposition: int
    generation: int
    fence: int
    started_at: int | None
    deadline_at: int
    handler: str
    destination: str
    tenant: str
    credential: str | None
    began_at: int
    """Time from which the age of the current generation is measured."""
    extended_at: int
    """Time of the last deadline extension for a pause, or 0 if there was none."""
    pool: str | None = None
    held_at: int | None = None
    """Time since which an operator has held the delivery or disabled its destination."""

    @property
    def scopes(self) -> list[Gate]:
        """The limit scopes that the delivery belongs to."""
        return _scopes(self.handler, self.pool, self.destination, self.tenant, self.credential)


class DeadlineExtension(NamedTuple):
    """The result of extending one batch of deadlines after a pause."""

    done: bool
    """Whether all deliveries affected by the pause have been processed."""
    moved: bool
    """Whether the batch made progress. If not, the remaining deliveries are locked or running."""


def build_view(row: Row) -> PauseView:
    """Build a record from a row of a ``pause_...`` statement."""
    number, kind, name, stops_age, paused_at, until_at, actor, reason, ended_at, ended_by, ended_why, _ = row
    return PauseView(
        number=number,
        kind=GateKind(kind).label,
        name=name,
        actor=actor,
        reason=reason,
        age="stop" if stops_age else "run",
        paused_at=paused_at,
        until_at=until_at,
        ended_at=ended_at,
        ended_by=ended_by,
        ended_why=ended_why,
    )


def limit_scope_of(pause: PauseView) -> Gate:
    """Return the limit scope that a pause applies to."""
    return Gate(GateKind[pause.kind.upper()], pause.name)


def _scopes(handler: str, pool: str | None, destination: str, tenant: str, credential: str | None) -> list[Gate]:
    names = {GateKind.DESTINATION: destination, GateKind.TENANT: tenant, GateKind.CREDENTIAL: credential}
    return [
        Gate(GateKind.ALL),
        *(Gate(GateKind.HANDLER, name) for name in handler_names(handler, pool)),
        *(Gate(kind, name) for kind, name in names.items() if name),
    ]


# --- operators ---------------------------------------------------------------------------------------


def create_pause(
    tx: Tx,
    now: int,
    scope: Gate,
    *,
    actor: str,
    reason: str,
    for_us: int | None = None,
    stop_age: bool = True,
    replace: bool = False,
) -> PauseView:
    """Pause a scope, from the commit on, for ``for_us`` microseconds or until it is resumed.

    If the scope is already paused, ``replace`` swaps the pauses atomically; otherwise :class:`Conflict` is raised.
    Raises :class:`InvalidInput` for an invalid duration or scope name.
    """
    if for_us is not None and for_us <= 0:
        raise InvalidInput(
            "the pause duration must be greater than zero", param="for", hint="use a duration such as 2h or 90s"
        )
    if (scope.kind is GateKind.ALL) != (scope.name == ""):
        raise InvalidInput(f"a name is required to pause a {scope.kind.label}", param="name")
    tx.rows(sql("limit_scopes_lock"))
    existing = _pause_of_scope(tx, scope)
    old_json: str | None = None
    if existing is not None and existing.in_force(now):
        if not replace:
            until = "resumed" if existing.until_at is None else format_iso(existing.until_at)
            raise Conflict(
                f"{scope_names.display_name(tx, scope)} is already paused by "
                f"{existing.actor} since {format_iso(existing.paused_at)} "
                f"until {until}: {existing.reason}",
                param="gate",
                hint="to replace the pause, pass --replace (Python: replace=True)",
            )
        end_pause(tx, now, existing, now, actor, f"replaced: {reason}"[:1000])
        old_json = _pause_json(existing, placed_by=existing.actor)
    elif existing is not None:
        end_pause(tx, now, existing, existing.over_at or now, SYSTEM_ACTOR, EXPIRED_REASON)
    until_at = None if for_us is None else now + for_us
    key = (int(scope.kind), scope.name)
    number = tx.rows(sql("pause_insert"), (*key, int(stop_age), now, until_at, actor, reason))[0][0]
    tx.run(sql("pause_scope"), (*key, number, FOREVER if until_at is None else until_at))
    age = "stop" if stop_age else "run"
    pause = PauseView(number, scope.kind.label, scope.name, actor, reason, age, now, until_at, None, None, None)
    append_audit(tx, now, actor, "gate.paused", str(scope), reason, old_json, _pause_json(pause))
    return pause


def resume(tx: Tx, now: int, scope: Gate, *, actor: str, reason: str) -> PauseView:
    """End a scope's pause so that its deliveries can start immediately.

    :func:`credit_ended_pause` extends their deadlines.

    Raises :class:`NotFound` if the scope is not paused, and :class:`Conflict` for a tenant that is being erased.
    """
    tx.rows(sql("limit_scopes_lock"))
    pause = find(tx, now, scope)
    if is_erasure_pause(tx, scope):
        hint = "the erasure ends the pause; for its progress, run: redrive ledger erasures"
        raise Conflict(f"tenant {scope.name} is being erased", param="gate", hint=hint)
    end_pause(tx, now, pause, now, actor, reason)
    append_audit(tx, now, actor, "gate.resumed", str(scope), reason, _pause_json(pause, placed_by=pause.actor))
    limit_scopes.delete_unused(tx, now)
    row = (pause.number, pause.kind, pause.name, pause.actor, pause.reason, pause.age)
    return PauseView(*row, pause.paused_at, pause.until_at, now, actor, reason)


def is_erasure_pause(tx: Tx, scope: Gate) -> bool:
    """Return whether a paused scope is a tenant that is being erased. Only the erasure ends that pause."""
    return scope.kind is GateKind.TENANT and any(
        name == scope.name for (name,) in tx.rows(sql("tenant_erasure_running"))
    )


def is_paused(tx: Tx, now: int, scope: Gate) -> bool:
    """Return whether a scope has an active pause of its own."""
    pause = _pause_of_scope(tx, scope)
    return pause is not None and pause.in_force(now)


def find(tx: Tx, now: int, limit_scope: Gate) -> PauseView:
    """Return a scope's active pause. Raises :class:`NotFound` if there is none."""
    pause = _pause_of_scope(tx, limit_scope)
    if pause is None or not pause.in_force(now):
        scope = (
            "the ledger as a whole" if limit_scope.kind is GateKind.ALL else scope_names.display_name(tx, limit_scope)
        )
        raise NotFound(f"{scope} is not paused", param="gate", hint="to see the active pauses, run: redrive status")
    return pause


def _pause_json(pause: PauseView, **extra_fields: str) -> str:
    """Serialize a pause for the audit log."""
    until = None if pause.until_at is None else format_iso(pause.until_at)
    return json.dumps({"age": pause.age, "pause": pause.number, "until": until, **extra_fields})


def _pause_of_scope(tx: Tx, scope: Gate) -> PauseView | None:
    rows = tx.rows(sql("pause_at"), (int(scope.kind), scope.name))
    return build_view(rows[0]) if rows else None


def end_pause(tx: Tx, now: int, pause: PauseView, ended_at: int, actor: str, reason: str) -> None:
    """End a pause at the time ``ended_at``, and let its scope's deliveries start."""
    if not tx.run(sql("pause_end"), (pause.number, ended_at, actor, reason, now)):
        return  # another transaction already ended it
    scope = limit_scope_of(pause)
    tx.run(sql("pause_scope_open"), (int(scope.kind), scope.name, pause.number))
    if actor == SYSTEM_ACTOR:
        limit_scopes.record_event(tx, now, scope, "resumed", reason)


# --- readers -----------------------------------------------------------------------------------------


def list_active(tx: Tx, now: int) -> tuple[PauseView, ...]:
    """Return the active pauses, oldest first."""
    return tuple(pause for pause in map(build_view, tx.rows(sql("pause_list"))) if pause.in_force(now))


def paused_scopes(tx: Tx, now: int) -> set[Gate]:
    """Return the paused scopes."""
    return set(map(limit_scope_of, list_active(tx, now)))


def load_active(tx: Tx, now: int) -> ActivePauses:
    """Load the active pauses and the credential scopes needed to match deliveries against them."""
    active_pauses = list_active(tx, now)
    credentials: dict[str, str] = {}
    if paused_credentials := [pause.name for pause in active_pauses if pause.kind == "credential"]:
        credentials = dict(tx.rows(sql("destinations_of_credentials"), (names_json(paused_credentials),)))
    routes = pools.django_queue_routes(tx, map(limit_scope_of, active_pauses))
    return ActivePauses(active_pauses, credentials, {route.handler: str(route.pool) for route in routes})


def pauses_for_delivery(
    tx: Tx, handler: str, destination: str, tenant: str, pool: str | None = None
) -> list[PauseView]:
    """Return the past and active pauses of a delivery's scopes, oldest first, up to 100 per scope."""
    pauses: list[PauseView] = []
    for scope in limit_scopes.delivery_scopes(tx, handler, destination, tenant, pool):
        pauses += [build_view(row) for row in tx.rows(sql("pause_of"), (int(scope.kind), scope.name, _MAX_HISTORY))]
    return sorted(pauses, key=lambda pause: pause.number)


# --- ages --------------------------------------------------------------------------------------------


def is_aging_stopped(tx: Tx) -> bool:
    """Return whether :func:`age_stopping_pauses` has any pause. Usually it has none."""
    return bool(tx.rows(sql("pause_stops_age"))[0][0])


def age_stopping_pauses(tx: Tx, scopes: Collection[Gate] | None = None) -> list[PauseView]:
    """Return the pauses whose duration does not count towards a delivery's ``max_age``, in ``scopes`` or anywhere.

    An ended pause is included until the deadlines of its deliveries have been extended.
    """
    if scopes is None:
        return [build_view(row) for row in tx.rows(sql("pauses_stopping_age"))]
    rows = tx.rows(sql("pauses_stopping_age_named"), (names_json(scope.name for scope in scopes),))
    return [pause for pause in map(build_view, rows) if limit_scope_of(pause) in scopes]


def uncredited_times(tx: Tx, now: int, rows: Collection[DeadlineRow]) -> dict[int, int]:
    """Return :func:`uncredited_pause_us` by seq, reading only the pauses of these deliveries' scopes."""
    by_scope = defaultdict(list)
    for pause in age_stopping_pauses(tx, {scope for row in rows for scope in row.scopes}) if rows else ():
        by_scope[limit_scope_of(pause)].append(pause)
    return {
        row.seq: uncredited_pause_us(row, [pause for scope in row.scopes for pause in by_scope.get(scope, ())], now)
        for row in rows
    }


def uncredited_pause_us(row: DeadlineRow, pauses: Iterable[PauseView], now: int) -> int:
    """Return the microseconds that a delivery has spent paused and that are not yet added to its deadline.

    For a running delivery, only the time before the attempt started counts.
    """
    spans = [(pause.paused_at, pause.over_at) for pause in pauses if limit_scope_of(pause) in row.scopes]
    if row.held_at is not None:
        spans.append((row.held_at, None))
    since = max(row.began_at, row.extended_at)
    until = now if row.started_at is None else row.started_at
    return paused_us(spans, since, until)

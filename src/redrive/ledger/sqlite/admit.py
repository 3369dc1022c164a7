"""Queue depth limits on SQLite, checked after the insert while a savepoint can still roll it back."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import chain
from typing import NamedTuple

from redrive.domain import identity
from redrive.domain.delivery import DepthLimitRejection, NewDelivery
from redrive.domain.gates import Gate, GateKind, WhenFull
from redrive.errors import TooMuchWaiting
from redrive.ledger.limits import admission
from redrive.ledger.sqlite.statements import sql
from redrive.ledger.sqlite.tx import Tx
from redrive.ledger.tables import destinations as registry


class _Queue(NamedTuple):
    """The queue that a limit applies to: a tenant, a handler, or one handler, destination and tenant together."""

    gate: Gate
    handler: str = ""
    tenant: str = ""


def admit(tx: Tx, now: int, made: Iterable[tuple[NewDelivery, int]]) -> DepthLimitRejection | None:
    """Check one call's new ``(delivery, seq)`` pairs against the queue depth limits.

    Return a refusal if a limit rejects the call. The caller must then roll back and call :func:`count_refused`.
    Otherwise, flag the deliveries that exceed a limit and return None.
    """
    if not tx.rows(sql("ceilings"))[0][0]:
        return None
    lines: dict[_Queue, list[tuple[NewDelivery, int]]] = {}
    known: dict[Gate, tuple[int, int] | None] = {}
    for item, seq in made:
        for line in _queues(item):
            if line.gate not in known:
                rows = tx.rows(sql("ceiling"), (int(line.gate.kind), line.gate.name))
                known[line.gate] = (rows[0][0], rows[0][1]) if rows else None
            if known[line.gate] is not None:
                lines.setdefault(line, []).append((item, seq))
    flags: list[tuple[int, str]] = []
    for line, own in sorted(lines.items(), key=lambda pair: (-pair[0].gate.kind, pair[0].gate.name)):
        ceiling, when_full = known[line.gate]  # type: ignore[misc]
        needed = len(own)
        before = _waiting(tx, line, own[0][0], ceiling + needed + 1) - needed
        if before + needed <= ceiling:
            continue
        if when_full == WhenFull.REFUSE:
            return _refused(tx, now, line, ceiling, before, needed)
        called = _display_name(tx, line.gate)
        for number, (_, seq) in enumerate(own):
            if before + number >= ceiling:
                flags.append((seq, admission.flag_reason(line.gate, called, ceiling, before + number)))
    for seq, reason in sorted(flags):
        tx.run(sql("transition_insert"), (seq, now, admission.OVER_CEILING, 0, 0, None, None, reason))
    if flags:
        tx.run(sql("rejection_count"), (admission.OVER_CEILING, len(flags)))
    return None


def count_refused(tx: Tx, path: str) -> None:
    """Count a rejected call, unless it ran in the application's transaction."""
    if path != admission.CALLERS_PATH:
        tx.run(sql("rejection_count"), (TooMuchWaiting.code, 1))


def _queues(item: NewDelivery) -> Iterator[_Queue]:
    yield _Queue(Gate(GateKind.TENANT, item.tenant), tenant=item.tenant)
    yield _Queue(Gate(GateKind.DESTINATION, item.destination), item.handler, item.tenant)
    yield _Queue(Gate(GateKind.HANDLER, item.handler), item.handler)


def _waiting(tx: Tx, line: _Queue, item: NewDelivery, most: int) -> int:
    """Count the waiting deliveries in a queue, stopping at ``most``."""
    kind = line.gate.kind
    versions = admission.versions_of(item.envelope_version)
    share = identity.share_of(item.tenant)
    looks: Iterable[tuple[str, tuple[int, ...]]]
    if kind is GateKind.TENANT:
        looks = (("waiting_share", (route, share)) for (route,) in tx.rows(sql("waiting_routes")))
    elif kind is GateKind.HANDLER:
        looks = (("waiting_route", (identity.route_of(item.handler, version),)) for version in versions)
    else:
        # Deliveries enqueued before 0.3.0 have share 0.
        looks = chain.from_iterable(
            (
                ("waiting_flow", (route, whose, identity.flow_of(item.handler, version, item.destination, item.tenant)))
                for whose in (share, 0)
            )
            for version in versions
            for route in (identity.route_of(item.handler, version),)
        )
    found = 0
    for name, params in looks:
        if found < most:
            found += tx.rows(sql(name), (*params, most - found))[0][0]
    return found


def _refused(tx: Tx, now: int, line: _Queue, ceiling: int, waiting: int, needed: int) -> DepthLimitRejection:
    gate = line.gate
    destination = gate.name if gate.kind is GateKind.DESTINATION else ""
    closed = tx.rows(sql("closed_until"), (now, line.handler, destination, line.tenant))[0][0]
    tenant = None if gate.kind is GateKind.HANDLER else line.tenant
    done, since = tx.rows(sql("room"), (tenant, now - admission.WINDOW_US, now))[0]
    called = _display_name(tx, gate)
    return admission.refused(gate, called, ceiling, waiting, needed, now, closed or 0, done, now - (since or now))


def _display_name(tx: Tx, gate: Gate) -> str:
    """Return the display name of a limit scope, resolving a destination ID to its name."""
    found = registry.find(tx, gate.name) if gate.kind is GateKind.DESTINATION else None
    return gate.name if found is None else found.name

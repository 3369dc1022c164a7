"""Pauses, and ages that stand still under them. Each function is one transaction's body, or a part of one.

A pause stands at a gate: while it is in force nothing starts there, and waiting costs nothing. What is running when it
is placed runs to its end. Its record is never lost: placed once, ended once.

Under a pause that stops ages, what waits does not expire and afterwards has as much age left as it had. Nothing is
written while it waits, but where a deadline comes: then, and when the pause has ended, each delivery is given what
its age lost, as an entry ``age_extended`` on its own history. What it is given is the time that it has waited under
any such pause since the last such entry, so that two pauses at once never count twice. The age of what is being
attempted runs on.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from redrive.domain.delivery import Disposition
from redrive.domain.gates import FOREVER, Gate, GateKind
from redrive.domain.handlers import has_registered_destinations
from redrive.errors import Conflict, InvalidInput, NotFound
from redrive.ledger.limits import gate_names as names
from redrive.ledger.limits import gates
from redrive.ledger.records import PauseView, iso
from redrive.ledger.statements import sql, steady
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tx import Row, Tx

OVER: Final = "its time was over"
"""Why a pause has ended by itself."""
ENGINE: Final = "redrive"
CHUNK: Final = 1000
"""Deliveries whose deadlines one transaction extends."""
WINDOW: Final = 5000
"""Deliveries that one transaction looks at for that."""
_OPEN: Final = 1000
_HISTORY: Final = 100


@dataclass(frozen=True, slots=True)
class Board:
    """The pauses in force, to be looked up for many deliveries."""

    pauses: tuple[PauseView, ...] = ()
    credentials: Mapping[str, str] = field(default_factory=dict)
    """Destination IDs to credential scopes; empty where no scope is paused."""

    def over(self, handler: str, destination: str, tenant: str) -> list[PauseView]:
        """The pauses that stand over a delivery."""
        if not self.pauses:
            return []
        credential = self.credentials.get(destination) if has_registered_destinations(handler) else None
        return [pause for pause in self.pauses if _covers(pause, handler, destination, tenant, credential)]


class Aging(NamedTuple):
    """What the age of a live delivery depends on: ``age_rows``, in its order."""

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
    """When the age of this generation began."""
    extended_at: int
    """When its deadline was last extended for a pause; 0: never."""


class GivenBack(NamedTuple):
    """What one step of extending deadlines after a pause has done."""

    done: bool
    """Whether no delivery is left that waited under the pause."""
    moved: bool
    """Whether the step got any further: if not, what is left is locked or being attempted."""


def view(row: Row) -> PauseView:
    """One row of the statements ``pause_...``."""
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


def gate_of(pause: PauseView) -> Gate:
    """Where it stands."""
    return Gate(GateKind[pause.kind.upper()], pause.name)


def _covers(pause: PauseView, handler: str, destination: str, tenant: str, credential: str | None) -> bool:
    mine = {"handler": handler, "destination": destination, "tenant": tenant, "credential": credential}
    return pause.kind == "all" or mine[pause.kind] == pause.name


# --- operators ---------------------------------------------------------------------------------------


def place(
    tx: Tx,
    now: int,
    gate: Gate,
    *,
    actor: str,
    reason: str,
    for_us: int | None = None,
    stop_age: bool = False,
    replace: bool = False,
) -> PauseView:
    """Let nothing start at a gate from the commit on; for so long, or until somebody resumes.

    With ``replace`` a pause that is in force there ends in the same transaction, and nothing starts in between. Raises
    :class:`Conflict` where one is in force otherwise, and :class:`InvalidInput`.
    """
    if for_us is not None and for_us <= 0:
        raise InvalidInput("a pause lasts longer than that", param="for", hint="as in 2h or 90s")
    if (gate.kind is GateKind.ALL) != (gate.name == ""):
        raise InvalidInput(f"a pause of a {gate.kind.label} needs its name", param="name")
    tx.rows(sql("gates_lock"))
    standing = _at(tx, gate)
    before: str | None = None
    if standing is not None and standing.in_force(now):
        if not replace:
            until = "somebody resumes it" if standing.until_at is None else iso(standing.until_at)
            raise Conflict(
                f"{names.called(tx, gate)} is paused already, by {standing.actor} since {iso(standing.paused_at)} "
                f"until {until}: {standing.reason}",
                param="gate",
                hint="--replace puts this pause in its place; redrive resume ends it",
            )
        _end(tx, now, standing, now, actor, f"replaced: {reason}"[:1000])
        before = _pause_json(standing, placed_by=standing.actor)
    elif standing is not None:
        _end(tx, now, standing, standing.over_at or now, ENGINE, OVER)
    until_at = None if for_us is None else now + for_us
    key = (int(gate.kind), gate.name)
    number = tx.rows(sql("pause_insert"), (*key, int(stop_age), now, until_at, actor, reason))[0][0]
    tx.run(sql("pause_gate"), (*key, number, FOREVER if until_at is None else until_at))
    age = "stop" if stop_age else "run"
    made = PauseView(number, gate.kind.label, gate.name, actor, reason, age, now, until_at, None, None, None)
    append_audit(tx, now, actor, "gate.paused", str(gate), reason, before, _pause_json(made))
    return made


def resume(tx: Tx, now: int, gate: Gate, *, actor: str, reason: str) -> PauseView:
    """End the pause at a gate; what waited there may start at once. Ages are given back by :func:`give_back`.

    Raises :class:`NotFound` where none is in force.
    """
    tx.rows(sql("gates_lock"))
    standing = find(tx, now, gate)
    _end(tx, now, standing, now, actor, reason)
    append_audit(tx, now, actor, "gate.resumed", str(gate), reason, _pause_json(standing, placed_by=standing.actor))
    gates.tidy(tx, now)
    row = (standing.number, standing.kind, standing.name, standing.actor, standing.reason, standing.age)
    return PauseView(*row, standing.paused_at, standing.until_at, now, actor, reason)


def find(tx: Tx, now: int, gate: Gate) -> PauseView:
    """The pause in force at a gate. Raises :class:`NotFound` where there is none."""
    standing = _at(tx, gate)
    if standing is None or not standing.in_force(now):
        raise NotFound(
            f"{names.called(tx, gate)} is not paused", param="gate", hint="redrive status shows every pause in force"
        )
    return standing


def _pause_json(pause: PauseView, **more: str) -> str:
    """A pause as the audit stores it."""
    until = None if pause.until_at is None else iso(pause.until_at)
    return json.dumps({"age": pause.age, "pause": pause.number, "until": until, **more})


def _at(tx: Tx, gate: Gate) -> PauseView | None:
    rows = tx.rows(sql("pause_at"), (int(gate.kind), gate.name))
    return view(rows[0]) if rows else None


def _end(tx: Tx, now: int, pause: PauseView, ended_at: int, by: str, why: str) -> None:
    if not tx.run(sql("pause_end"), (pause.number, ended_at, by, why, now)):
        return  # somebody else was first
    gate = gate_of(pause)
    tx.run(sql("pause_gate_open"), (int(gate.kind), gate.name, pause.number))
    if by == ENGINE:
        gates.event(tx, now, gate, "resumed", why)


# --- readers -----------------------------------------------------------------------------------------


def in_force(tx: Tx, now: int) -> tuple[PauseView, ...]:
    """The pauses in force, in the order of their beginning."""
    return tuple(pause for pause in _open(tx) if pause.in_force(now))


def board(tx: Tx, now: int) -> Board:
    """The pauses in force, and what it takes to look deliveries up."""
    found = in_force(tx, now)
    shared: dict[str, str] = {}
    if any(pause.kind == "credential" for pause in found):
        shared = {row[0]: row[1] for row in tx.rows(sql("pause_credentials"), (gates.LISTED,))}
    return Board(found, shared)


def over(tx: Tx, handler: str, destination: str, tenant: str) -> list[PauseView]:
    """Every pause that ever stood over such a delivery, as far as is listed, oldest first."""
    found: list[PauseView] = []
    for gate in gates.names(tx, handler, destination, tenant):
        found += [view(row) for row in tx.rows(sql("pause_of"), (int(gate.kind), gate.name, _HISTORY))]
    return sorted(found, key=lambda pause: pause.number)


# --- ages --------------------------------------------------------------------------------------------


def stopping(tx: Tx) -> list[PauseView]:
    """The pauses that stop ages, in force or not yet given back. Almost always none."""
    return [pause for pause in _open(tx) if pause.age == "stop"]


def _open(tx: Tx) -> list[PauseView]:
    return [view(row) for row in tx.rows(sql("pause_list"), (_OPEN,))]


def lost(row: Aging, pauses: Iterable[PauseView], now: int) -> int:
    """Microseconds that a delivery has waited under these pauses since its age began or was last given back.

    Of one that is being attempted, up to the attempt's start.
    """
    since = max(row.began_at, row.extended_at)
    until = now if row.started_at is None else row.started_at
    total, counted = 0, since
    spans = [
        (max(pause.paused_at, since), until if pause.over_at is None else min(pause.over_at, until))
        for pause in pauses
        if _covers(pause, row.handler, row.destination, row.tenant, row.credential)
    ]
    for begin, end in sorted(spans):
        total += max(0, end - max(begin, counted))
        counted = max(counted, end)
    return total


def lost_of(tx: Tx, now: int, seq: int) -> int:
    """:func:`lost` of one delivery, which the caller has locked."""
    pauses = stopping(tx)
    rows = _rows(tx, [seq]) if pauses else {}
    return lost(rows[seq], pauses, now) if seq in rows else 0


def spare(tx: Tx, now: int, seq: int, pauses: Sequence[PauseView]) -> bool:
    """Extend a waiting delivery's deadline by the time it spent under pauses that stop ages. False: it has passed even
    so.
    """
    row = _rows(tx, [seq])[seq]
    amount = lost(row, pauses, now)
    if not amount or row.deadline_at + amount <= now:
        return False
    give(tx, now, {row: amount})
    return True


def give(tx: Tx, now: int, amounts: Mapping[Aging, int]) -> None:
    """Extend deadlines of waiting deliveries, each by its microseconds, and say so on their histories."""
    if amounts:
        table = json.dumps([[row.seq, amount, row.generation, row.fence] for row, amount in amounts.items()])
        changed = len(tx.rows(sql("age_extend"), (table,)))
        if changed != len(amounts):
            raise AssertionError(f"{changed} of {len(amounts)} ages were extended")
        tx.run(sql("age_note"), (table, now))


def give_one(tx: Tx, now: int, seq: int, amount: int) -> None:
    """:func:`give` to one waiting delivery, which the caller has locked."""
    give(tx, now, {_rows(tx, [seq])[seq]: amount})


def tick(tx: Tx, now: int) -> bool:
    """End the first pause whose time is over, or give back a chunk of ages of one that has ended.

    True: something was done, and there may be more.
    """
    rows = tx.rows(sql("pause_next"), (now,))
    if not rows:
        return False
    pause = view(rows[0])
    if pause.ended_at is None:
        assert pause.until_at is not None  # it is over
        _end(tx, now, pause, pause.until_at, ENGINE, OVER)
        gates.tidy(tx, now)
        return True
    return _give_back(tx, now, rows[0]).moved


def give_back(tx: Tx, now: int, number: int) -> GivenBack:
    """Give back the next chunk of ages of a pause that has ended."""
    rows = tx.rows(sql("pause_lock"), (number,))
    return _give_back(tx, now, rows[0]) if rows else GivenBack(done=True, moved=False)


def _give_back(tx: Tx, now: int, ended: Row) -> GivenBack:
    """Extend the deadlines of the next chunk of deliveries that waited under a pause, in seq order.

    One that is locked, or that is being attempted and has lost time, has to wait: the next call begins with it.
    """
    pause, after = view(ended), ended[-1]
    steady(tx, sort=False)
    pauses = stopping(tx)
    by_name = {"tenant": "age_seqs_tenant", "destination": "age_seqs_destination"}
    values: tuple[Any, ...] = (after, WINDOW)
    if pause.kind in by_name:
        count, last, live = tx.rows(sql(by_name[pause.kind]), (*values, pause.name))[0]
    else:
        count, last, live = tx.rows(sql("age_seqs_all"), values)[0]
    seqs: list[int] = json.loads(live)
    chunk = seqs[:CHUNK]
    rows = _rows(tx, chunk)
    amounts: dict[Aging, int] = {}
    stuck: int | None = None
    for seq in chunk:
        row = rows.get(seq)
        amount = 0 if row is None else lost(row, pauses, now)
        if row is None or (amount and row.disposition == Disposition.LEASED):
            stuck = seq if stuck is None else stuck
        elif amount and row.disposition == Disposition.WAITING:
            amounts[row] = amount
    give(tx, now, amounts)
    reached = chunk[-1] if len(seqs) > CHUNK else last if last is not None else after
    done = stuck is None and len(seqs) <= CHUNK and count < WINDOW
    reached = reached if stuck is None else max(after, stuck - 1)
    if done or reached > after:
        tx.run(sql("pause_swept"), (pause.number, reached, now if done else None))
    return GivenBack(done, moved=done or bool(amounts) or reached > after)


def _rows(tx: Tx, seqs: Sequence[int]) -> dict[int, Aging]:
    rows = [Aging._make(row) for row in tx.rows(sql("age_rows"), (json.dumps(list(seqs)),))] if seqs else []
    return {row.seq: row for row in rows}

"""Count the members of Celery's chords, in the transactions that record their outcomes.

A chord's ``celery_state`` rows have its group's ID: ``chord`` (its counts, and the lock for all the rows), ``header``
(the shape of nested results), a ``part`` for each member, and a ``failure`` that names each failed member's job.
"""

import json
from collections.abc import Callable, Iterable
from dataclasses import asdict, dataclass
from typing import Any, Final

from redrive.domain.outcome import Write
from redrive.ledger.statements import sql
from redrive.ledger.tables.celery_states import CeleryState, delete_states, find_state, put_state, stored_id
from redrive.ledger.tx import Tx

_RANKS: Final = {"FAILURE": 0, "REVOKED": 1, "SUCCESS": 2}
"""A member's outcome replaces only one of a lower rank, as after a replay or the discarding of its dead letter."""


@dataclass(slots=True)
class ChordCounts:
    """The value of a ``chord`` row.

    Its status is ``open``, ``joining`` (a job will read the parts), ``failed`` (until a replay succeeds) or ``done``.
    """

    size: int | None = None
    added: int = 0
    returned: int = 0
    failed: int = 0
    revoked: int = 0


def _lock(tx: Tx, now: int, group_id: str, tenant: str) -> tuple[CeleryState, ChordCounts]:
    chord = CeleryState._make(tx.rows(sql("celery_chord_lock"), (stored_id(group_id), now, tenant))[0])
    return chord, ChordCounts(**json.loads(chord.value or "{}"))


def _save(tx: Tx, now: int, group_id: str, chord: CeleryState, counts: ChordCounts) -> None:
    if chord.status == "done" or (chord.status == "failed" and counts.revoked):  # no replay can complete it
        chord = chord._replace(status="done")
        for kind in ("header", "part"):
            delete_states(tx, now, group_id, kind)
    put_state(tx, now, group_id, *chord._replace(value=json.dumps(asdict(counts))))


def lock_chords(tx: Tx, now: int, writes: Iterable[Write]) -> None:
    """Lock the chords of several outcomes in one order, so that two workers cannot deadlock."""
    for group_id, tenant in sorted({write[1]: write[2] for write in writes if write[0] == "return_part"}.items()):
        _lock(tx, now, group_id, tenant)


def open_chord(tx: Tx, now: int, group_id: str, tenant: str, header: str | None) -> None:
    """Forget an earlier run of a chord, because a frozen signature keeps its group's ID."""
    tx.run(sql("celery_chord_clear"), (stored_id(group_id),))
    if header is not None:
        put_state(tx, now, group_id, "header", "", tenant, None, "", header)


def resize_chord(tx: Tx, now: int, group_id: str, tenant: str, size: int | None) -> None:
    """Set the size of a chord's header or, if ``size`` is None, add a member."""
    chord, counts = _lock(tx, now, group_id, tenant)
    if size is None:
        counts.added += 1
    else:
        counts.size = size
    _save(tx, now, group_id, chord, counts)


def return_part(send: Callable[..., int], tx: Tx, now: int, group_id: str, tenant: str, row: Any, join: Any) -> None:
    """Store a member's outcome, and ``send`` the job ``join`` if it is the last."""
    part = CeleryState(*row)
    chord, counts = _lock(tx, now, group_id, tenant)
    earlier = find_state(tx, group_id, "part", part.part)
    if chord.status == "done" or (earlier is not None and _RANKS[earlier.status] >= _RANKS[part.status]):
        return
    put_state(tx, now, group_id, *part._replace(seq=None))  # it must outlast its job
    if earlier is None:
        counts.returned += 1
    else:
        counts.failed -= 1
        counts.revoked -= earlier.status == "REVOKED"
        tx.run(sql("celery_chord_recovered"), (stored_id(group_id), part.part))
    if part.status != "SUCCESS":
        counts.failed += 1
        counts.revoked += part.status == "REVOKED"
        put_state(tx, now, group_id, *part._replace(kind="failure", value=None))
    is_full = counts.size is not None and counts.returned >= counts.size + counts.added
    if (chord.status == "open" and is_full) or (chord.status == "failed" and not counts.failed):
        chord = chord._replace(status="joining", seq=send(tx, now, *join))
    _save(tx, now, group_id, chord, counts)


def end_join(send: Callable[..., int], tx: Tx, now: int, group_id: str, tenant: str, join: Any) -> None:
    """Record that a chord's job has run. ``join`` is given if it found a failure, which may be recovered by now."""
    chord, counts = _lock(tx, now, group_id, tenant)
    if join is not None and not counts.failed:
        chord = chord._replace(seq=send(tx, now, *join))
    else:
        chord = chord._replace(status="done" if join is None else "failed", seq=None)
    _save(tx, now, group_id, chord, counts)


def read_chord(tx: Tx, group_id: str) -> list[CeleryState]:
    """Return all of a chord's rows, in the order of their creation."""
    return list(map(CeleryState._make, tx.rows(sql("celery_chord_read"), (stored_id(group_id),))))

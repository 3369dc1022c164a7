"""Ceilings on what may wait: what is counted, what an enqueue over one becomes, and when room is expected.

A gate of a tenant, a destination or a handler may have a ceiling (``gate.max_waiting``). What waits under it counts,
due, asleep and held alike: of a tenant all its deliveries, of a handler all of its own, of a destination those of the
handler and tenant that are being enqueued. Where ``gate.when_full`` says so, an enqueue over a ceiling is accepted and
flagged; otherwise the whole call is refused, and leaves nothing but a count.

PostgreSQL has the same rules in ``postgres/functions/admission.sql``, because any language may call its functions.
"""

from __future__ import annotations

import json
import math
from typing import Final

from redrive.domain.delivery import Refusal
from redrive.domain.gates import FOREVER, Gate, GateKind
from redrive.errors import TooMuchWaiting
from redrive.ledger.records import iso

OVER_CEILING: Final = "over_ceiling"
"""The transition of a flagged delivery, and what flagged ones are counted under."""
CALLERS_PATH: Final = "connection"
"""The path of orders in a caller's transaction: what they are refused is counted elsewhere, since that may be rolled
back."""
ENGINES_PATH: Final = "engine"
"""The path of the engine's own work: no ceiling keeps it out. What fills one may be what an event tells of, and one
tenant's must not keep back a sweep of all tenants."""
VERSIONS: Final = 8
"""Envelope versions of a handler that count together: the one that is written, and the seven before it."""
WINDOW_US: Final = 180_000_000
"""How far back the rate is looked at that room is expected from."""
DEFAULT_ROOM_US: Final = 5_000_000
"""When to try again where nobody knows when there will be room: once every worker has looked for work again."""
MOST_ROOM_US: Final = 3_600_000_000


def versions_of(envelope_version: int) -> range:
    """The envelope versions whose deliveries count with one of this version."""
    return range(max(1, envelope_version - VERSIONS + 1), envelope_version + 1)


def room_us(leaving: int, done: int | None, span_us: int) -> int:
    """Microseconds until ``leaving`` deliveries are gone, when ``done`` of them went in the last ``span_us``."""
    if not done or done <= 0:
        return DEFAULT_ROOM_US
    return max(1_000_000, min(MOST_ROOM_US, math.ceil(leaving * max(span_us, 1_000_000) / done)))


def refused(
    gate: Gate,
    called: str,
    ceiling: int,
    waiting: int,
    needed: int,
    now: int,
    closed: int,
    done: int | None,
    span_us: int,
) -> Refusal:
    """What a refused call is told. ``closed`` is until when pauses and blocks let nothing start there, 0 where none do;
    ``done`` deliveries went in the last ``span_us``.
    """
    if needed > ceiling:
        return Refusal(gate, ceiling, waiting, needed, None, called)
    room = room_us(waiting + needed - ceiling, None if closed == FOREVER else done, span_us)
    if now < closed < FOREVER:
        room = min(MOST_ROOM_US, max(room, closed - now))
        return Refusal(gate, ceiling, waiting, needed, room, called, closed)
    return Refusal(gate, ceiling, waiting, needed, room, called, None, bool(done) and closed != FOREVER)


def flag_reason(gate: Gate, called: str, ceiling: int, waiting: int) -> str:
    """Why a delivery was flagged. More than the ceiling is not counted."""
    shown = f"more than {ceiling}" if waiting > ceiling else str(waiting)
    return f"{gate.kind.label} {called}: {shown} waited, {ceiling} may"


def flagged_by(reason: str) -> str:
    """The gate in a :func:`flag_reason`: ``tenant acme``."""
    return reason.rpartition(": ")[0]


def refusal_of(info: str | None) -> Refusal | None:
    """What PostgreSQL says of a refused call, as JSON."""
    if info is None:
        return None
    said = json.loads(info)
    gate = Gate(GateKind(said["kind"]), said["name"])
    numbers = (said["ceiling"], said["waiting"], said["needed"], said["room_us"])
    return Refusal(gate, *numbers, said["called"], said["opens_at"], said["measured"])


def too_much(refusal: Refusal, done: str) -> TooMuchWaiting:
    """The error of a refused call. ``done``: what was not, ``enqueued`` or ``published``."""
    gate, ceiling, waiting, needed, room = refusal[:5]
    shown = f"more than {ceiling:,}" if waiting > ceiling else f"{waiting:,}"
    wait = "delivery waits" if shown == "1" else "deliveries wait"
    adds = "" if needed == 1 else f", and this call would add {needed:,}"
    text = f"no room for {gate.kind.label} {refusal.called}: {shown} {wait}, {ceiling:,} may{adds}"
    if room is None:
        hint = f"nothing was {done}; the call alone is more than may wait: split it"
        return TooMuchWaiting(text, retry_after_s=None, param=gate.kind.label, hint=hint)
    seconds = room / 1e6
    again = f"{math.ceil(seconds):,} s"
    if refusal.opens_at is not None:
        then = f"nothing starts there before {iso(refusal.opens_at)[:19]}Z: try again after that"
    elif refusal.measured:
        then = f"room is expected in about {again}: try again then"
    else:
        then = f"when there will be room is not known; try again in {again}"
    return TooMuchWaiting(text, retry_after_s=seconds, param=gate.kind.label, hint=f"nothing was {done}; {then}")

"""The list of active pauses, with a form to resume each."""

from __future__ import annotations

from typing import Final

from starlette.responses import Response

from redrive.console.request_context import UserContext
from redrive.domain.gates import Gate, GateKind
from redrive.errors import InvalidInput

_KINDS: Final = {kind.label: kind for kind in GateKind}


def list_pauses(visit: UserContext) -> Response:
    """List the pauses visible to the user."""
    return visit.page(
        "pauses.html",
        "",
        "Pauses",
        # This page lists every pause, so omit their banners.
        told=[str(pause.number) for pause in visit.pauses],
        state=" ".join(f"{pause.kind} {pause.name} {pause.paused_at}" for pause in visit.pauses),
        found=visit.pauses,
    )


def resume(visit: UserContext) -> Response:
    """End a pause, so that its waiting deliveries can start."""
    kind = _KINDS.get(visit.form.get("kind", ""))
    if kind is None:
        raise InvalidInput(f"kind must be one of: {', '.join(_KINDS)}", param="kind")
    gate = Gate(kind, visit.form.get("name", ""))
    visit.app.operations.pausing.resume(gate, reason=visit.form.get("reason", ""), actor=visit.actor)
    return visit.redirect("/")

"""Finds the kind of a selection, a preview or a stored plan."""

from collections.abc import Mapping
from typing import Any, Final

from redrive.errors import InvalidInput
from redrive.ledger.base import Ledger
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.operations.replays import copy_plans
from redrive.operations.replays.kinds.base import (
    PlanKind,
)
from redrive.operations.replays.kinds.copy import CopyKind
from redrive.operations.replays.kinds.replay import ReplayKind
from redrive.operations.replays.kinds.resend import ResendKind
from redrive.operations.replays.preview import PlanPreview, Selection
from redrive.operations.replays.resend import Resend

KINDS: Final[Mapping[str, PlanKind[Any, Any]]] = {"replay": ReplayKind(), "resend": ResendKind(), "copy": CopyKind()}
"""Every kind of plan, by the prefix of its SQL statements."""


def kind_of(view: ReplayView) -> PlanKind[Any, Any]:
    """Return the kind of a stored plan."""
    return KINDS[view.statement_prefix]


def kind_of_selection(ledger: Ledger, selection: Selection | Resend, actor: str) -> PlanKind[Any, PlanPreview]:
    """Return the kind of plan that a selection needs."""
    if isinstance(selection, Resend):
        has_messages = ledger.read_sync(lambda tx: copy_plans.selects_messages(tx, selection, actor))
        return KINDS["copy" if has_messages else "resend"]
    return KINDS["replay" if selection.to is None else "copy"]


def kind_of_preview(selection: Selection | Resend, preview: PlanPreview) -> PlanKind[Any, Any]:
    """Return the kind of a preview. Raises :class:`InvalidInput` if it cannot be a preview of ``selection``."""
    for kind in KINDS.values():
        if kind.accepts(selection, preview):
            return kind
    raise InvalidInput("seen must be a preview of the same selection", param="seen")

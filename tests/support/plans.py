"""Helpers for tests that cover both replays and resends. A dictionary holds the arguments that select a resend."""

from typing import Any

from redrive.ledger.tables.replay_plans import ReplayView
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.preview import PlanPreview, Selection

type AnySelection = Selection | dict[str, Any]


def preview_replay_or_resend(backend: Any, selection: AnySelection) -> PlanPreview:
    if isinstance(selection, Selection):
        return backend.plans.preview(selection)
    return backend.preview_resend(**selection)


def start_replay_or_resend(
    backend: Any, selection: AnySelection, pacing: Pacing | None = None, **options: Any
) -> ReplayView:
    if isinstance(selection, Selection):
        return backend.plans.create(selection, pacing=pacing, start=True, **options)
    if pacing is not None:
        options |= {name: getattr(pacing, name) for name in ("rate", "canary", "halt_percent", "attempts")}
    return backend.resend(**selection, **options)

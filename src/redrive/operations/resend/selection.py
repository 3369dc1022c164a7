"""Conversion of a resend's arguments to its selection."""

from collections.abc import Iterable, Mapping
from typing import Any

from redrive.domain.filters import FILTER_NAMES
from redrive.ledger.base import Ledger
from redrive.operations.filtering import read_filters, read_target
from redrive.operations.replays.resend import Resend


def select_events(
    ledger: Ledger, deliveries: str | Iterable[str], options: Mapping[str, Any], actor: str
) -> tuple[Resend, str]:
    """Return the selection, and the actor that finds its IDs. Beside IDs, ``tenant`` confines the actor."""
    target = read_target(deliveries, options, actor)
    filters = read_filters(target.filters, ledger.estimate())
    switches = {name: value for name, value in options.items() if name not in FILTER_NAMES}
    return Resend(deliveries=target.ids, **filters, **switches), target.actor

"""The options of the commands that plan a replay, and their conversion to a selection."""

from collections.abc import Mapping
from typing import Any, Final

from redrive.cli.bulk import dead_letter_filter, read_ids
from redrive.cli.operation_options import operation_options
from redrive.cli.session import CliSession
from redrive.domain.filters import FilterOptions
from redrive.errors import InvalidInput
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.preview import Selection

PLAN_OPTIONS: Final = operation_options(
    FilterOptions, Selection, Pacing, without=("filter", "deliveries"), flags={"halt_percent": "--halt-at"}
)


def read_selection(
    session: CliSession,
    options: Mapping[str, Any],
    deliveries: list[str] | None,
    verb: str = "replay",
    example: str = "replay --destination accounting --since 3h --reason 'new secret'",
) -> Selection:
    """Select dead letters by either delivery IDs or filters. Raise :class:`InvalidInput` for both or neither."""
    has_filters = not options.keys().isdisjoint(FilterOptions.__annotations__)
    if bool(deliveries) is has_filters:
        raise InvalidInput(
            f"select the dead letters to {verb} with either delivery IDs or filters, but not both",
            hint=f"for example: redrive {example}",
        )
    return Selection.from_options(dead_letter_filter(session, options), read_ids(deliveries) or (), options)

"""The options of the commands that plan a replay, and their conversion to a selection."""

from collections.abc import Mapping
from typing import Any, Final, cast

from redrive.cli.bulk import read_ids
from redrive.cli.operation_options import operation_options
from redrive.cli.session import CliSession
from redrive.domain.filters import FilterOptions
from redrive.errors import InvalidInput
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.operations.context import ManagementApis
from redrive.operations.filtering import to_filter_fields
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.preview import Selection

PLAN_OPTIONS: Final = operation_options(
    FilterOptions, Selection, Pacing, without=("filter", "deliveries"), flags={"halt_percent": "--halt-at"}
)


def read_selection(session: CliSession, options: Mapping[str, Any], deliveries: list[str] | None) -> Selection:
    """Select dead letters by either delivery IDs or filters. Raise :class:`InvalidInput` for both or neither."""
    has_filters = not options.keys().isdisjoint(FilterOptions.__annotations__)
    if bool(deliveries) is has_filters:
        raise InvalidInput(
            "select the dead letters to replay with either delivery IDs or filters, but not both",
            hint="for example: redrive replay --destination accounting --since 3h --reason 'new secret'",
        )
    filters = to_filter_fields(cast("ManagementApis", session.backend()), options, session.actor)
    return Selection.from_options(DeadLetterFilter(**filters), read_ids(deliveries) or (), options)

"""Filter options, pagination and JSON output shared by the list commands."""

from collections.abc import Callable, Iterator, Mapping
from datetime import datetime
from typing import Annotated, Any, Final, cast

import typer

from redrive.cli.filter_help import FILTER_PANEL
from redrive.cli.session import CliSession
from redrive.cli.values import complete_destination, complete_handler
from redrive.domain.selectors import without_none
from redrive.errors import NotFound
from redrive.ledger.queries.criteria import (
    PARAMETERS,
    DeadLetterFilter,
    DeliveryFilter,
)
from redrive.operations.context import ManagementApis
from redrive.operations.filtering import to_delivery_filter, to_filter_fields

ALL_PAGE_SIZE: Final = 500
"""Page size used with ``--all``."""
SCOPE_HINT: Final = "--scope selects a scope or an imported task, so use --handler for a redrive task"


_METAVARS: Final = {datetime: "TIME", int: "N", str: "TEXT"}
_COMPLETIONS: Final = {"destination": complete_destination, "handler": complete_handler}


def filter_option(annotation: Any, name: str, text: str, metavar: str | None = "TEXT", **option_kwargs: Any) -> Any:
    """Declare an option in the help's Filters panel."""
    return Annotated[
        annotation,
        typer.Option(name, help=text, metavar=metavar, rich_help_panel=FILTER_PANEL, **option_kwargs),
    ]


def filter_options(of: type[DeliveryFilter | DeadLetterFilter]) -> dict[str, Any]:
    """Declare an option for each shared filter parameter, keyed by filter field."""
    return {
        parameter.field: filter_option(
            (str if parameter.kind is datetime else parameter.kind) | None,
            f"{parameter.flag}/{parameter.option(False)}" if parameter.kind is bool else parameter.flag,
            parameter.describe(of),
            _METAVARS.get(parameter.kind, parameter.name.upper()),
            autocompletion=_COMPLETIONS.get(parameter.name),
        )
        for parameter in PARAMETERS
    }


COMMON_FILTERS: Mapping[str, Any] = filter_options(DeliveryFilter)
LIST_FILTERS: Mapping[str, Any] = {
    **COMMON_FILTERS,
    "state": filter_option(
        list[str] | None,
        "--state",
        "Filter by state: waiting, leased, delivered, no_op, dead or cancelled; repeatable",
        "STATE",
    ),
    "held": filter_option(
        bool | None,
        "--held/--not-held",
        "Filter by whether an operator or a disabled destination holds the delivery",
        None,
    ),
}
After = Annotated[
    str | None, typer.Option("--after", help="Pagination cursor from the previous page", metavar="CURSOR")
]
Limit = Annotated[int, typer.Option("--limit", help="Maximum number of results")]
All = Annotated[bool, typer.Option("--all", help="List all results, ignoring --limit")]


def print_pages(session: CliSession, pages: Iterator[Any], show: Any, nothing: Callable[[], str]) -> None:
    """Print each page as a table, followed by the cursor of the next page."""
    has_items, cursor = False, None
    for page in pages:
        cursor = page.next
        if page.items:
            show(page.items)
            has_items = True
    if not has_items:
        session.out.note(nothing())
    if cursor is not None:
        session.out.note(f"for more results, pass --after {cursor}, or --all")


def iter_pages(search: Callable[[str | None, int], Any], after: str | None, limit: int, every: bool) -> Iterator[Any]:
    """Yield one page, or all pages lazily if ``every`` is true."""
    if not every:
        yield search(after, limit)
        return
    while True:
        page = search(after, ALL_PAGE_SIZE)
        yield page
        after = page.next
        if after is None:
            return


def iter_json_items(
    pages: Iterator[Any], names: Mapping[str, str], following: dict[str, Any]
) -> Iterator[dict[str, Any]]:
    """Yield the items as JSON objects, and store the next page's cursor in ``following``."""
    for page in pages:
        for item in page.items:
            yield with_destination_name(item.as_dict(), names)
        following["next"] = page.next


def with_destination_name(shown: dict[str, Any], names: Mapping[str, str]) -> dict[str, Any]:
    """Add ``destination_name`` to a record's JSON."""
    return {**shown, "destination_name": names.get(shown["destination"])}


def destination_id(session: CliSession, name: str | None, tenant: str | None, handler: str | None = None) -> str | None:
    """Resolve a webhook destination's name to its ID. Other names, such as job destinations, are returned as is."""
    return name and session.operations.naming.destination_key(name, tenant=tenant, handler=handler)


def empty_result_message(session: CliSession, what: str, filters: DeadLetterFilter | DeliveryFilter) -> str:
    """Return the message for an empty result, with a suggestion if a filter contains an unknown name."""
    try:
        session.operations.naming.check_known(
            destination=filters.destination or None, handler=filters.handler or None, tenant=filters.tenant or None
        )
    except NotFound as error:
        return f"no {what} matches; {error.message}" + (f" ({error.hint})" if error.hint else "")
    if filters.error or filters.location:
        return f"no {what} matches; write exception classes and locations in full, as redrive failures shows them"
    if filters.scope is not None:
        return f"no {what} matches; {SCOPE_HINT}"
    return f"no {what} matches"


def common_filter(session: CliSession, options: Mapping[str, Any]) -> dict[str, Any]:
    """Parse the filters that deliveries and dead letters share."""
    return to_filter_fields(cast("ManagementApis", session.backend()), _by_name(options), session.actor)


def delivery_filter(session: CliSession, options: Mapping[str, Any]) -> DeliveryFilter:
    """Build a delivery filter from the options."""
    filters = _by_name(options) | without_none(state=options["state"] or None, held=options["held"])
    return to_delivery_filter(cast("ManagementApis", session.backend()), filters, session.actor)


def _by_name(options: Mapping[str, Any]) -> dict[str, Any]:
    return without_none(**{parameter.name: options[parameter.field] for parameter in PARAMETERS})

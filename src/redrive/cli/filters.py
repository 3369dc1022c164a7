"""Filter options, pagination and JSON output shared by the list commands."""

from collections.abc import Callable, Iterator, Mapping
from typing import Annotated, Any, Final

import typer

from redrive.cli.session import CliSession
from redrive.errors import NotFound
from redrive.ledger.queries.criteria import DeadLetterFilter, DeliveryFilter

ALL_PAGE_SIZE: Final = 500
"""Page size used with ``--all``."""
SCOPE_HINT: Final = "--scope selects a scope or an imported task, so use --handler for a redrive task"


After = Annotated[
    str | None, typer.Option("--after", help="Pagination cursor from the previous page", metavar="CURSOR")
]
Limit = Annotated[int, typer.Option("--limit", help="Maximum number of results")]
All = Annotated[bool, typer.Option("--all", help="List all results, ignoring --limit")]


def print_pages(
    session: CliSession,
    pages: Iterator[Any],
    print_table: Callable[[Any], None],
    to_json: Callable[[Any], dict[str, Any]],
    describe_empty: Callable[[], str],
    trailer: dict[str, Any] | None = None,
) -> None:
    """Print each page as a table, or its items as JSON, followed by the cursor of the next page.

    ``trailer`` has further properties of the JSON document, which reading the pages may add.
    """
    pagination = {} if trailer is None else trailer
    pagination["next"] = None

    def filled_pages() -> Iterator[Any]:
        for page in pages:
            pagination["next"] = page.next
            if page.items:
                yield page.items

    if not session.out.is_table:
        session.out.records((to_json(item) for items in filled_pages() for item in items), pagination)
        return
    has_items = False
    for items in filled_pages():
        print_table(items)
        has_items = True
    if not has_items:
        session.out.note(describe_empty())
    if pagination["next"] is not None:
        session.out.note(f"for more results, pass --after {pagination['next']}, or --all")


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


def with_destination_name(shown: dict[str, Any], names: Mapping[str, str]) -> dict[str, Any]:
    """Add ``destination_name`` to a record's JSON."""
    return {**shown, "destination_name": names.get(shown["destination"])}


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

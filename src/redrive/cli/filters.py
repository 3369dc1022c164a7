"""Filter options, pagination and JSON output shared by the list commands."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Mapping
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from redrive.cli.session import Session
from redrive.cli.values import complete_destination, complete_handler, read_past
from redrive.domain.delivery import Disposition
from redrive.domain.outcome import Category
from redrive.errors import InvalidInput
from redrive.ledger.queries.criteria import NO_DESTINATION, NOWHERE

if TYPE_CHECKING:
    from redrive.ledger.queries.criteria import DeadFilter, DeliveryFilter

ALL_PAGE: Final = 500
"""Page size used with ``--all``."""


def _filter(annotation: Any, name: str, text: str, metavar: str | None = "NAME", **more: Any) -> Any:
    return Annotated[annotation, typer.Option(name, help=text, metavar=metavar, rich_help_panel="Which", **more)]


COMMON_FILTERS: Mapping[str, Any] = {
    "tenant": _filter(str | None, "--tenant", "Of this tenant"),
    "scope": _filter(str | None, "--scope", "Of this scope"),
    "destination": _filter(
        str | None,
        "--destination",
        "Destination name or ID; - for jobs without one",
        autocompletion=complete_destination,
    ),
    "handler": _filter(str | None, "--handler", "For this handler", autocompletion=complete_handler),
    "event_type": _filter(str | None, "--event-type", "Of this event type", "TYPE"),
    "category": _filter(Category | None, "--category", "Whose last category is this", None, show_choices=False),
    "since": _filter(str | None, "--since", "From this time on, or this long ago: 2h", "TIME"),
    "until": _filter(str | None, "--until", "Before this time, or this long ago", "TIME"),
    "redrive": _filter(str | None, "--redrive", "Brought back by this redrive", "ID"),
    "ambiguous": _filter(bool | None, "--ambiguous/--not-ambiguous", "Whose effect may exist unconfirmed", None),
}
LIST_FILTERS: Mapping[str, Any] = {
    **COMMON_FILTERS,
    "state": _filter(list[str] | None, "--state", "Standing here: waiting, leased, dead, ...; repeatable", "STATE"),
    "held": _filter(bool | None, "--held/--not-held", "Held: for a disabled destination, or by an operator", None),
    "event_id": _filter(str | None, "--event-id", "Of the event with this ID at its producer", "TEXT"),
    "key": _filter(str | None, "--key", "With this key", "TEXT"),
}
After = Annotated[str | None, typer.Option("--after", help="Go on after this cursor", metavar="CURSOR")]
Limit = Annotated[int, typer.Option("--limit", help="How many at most")]
All = Annotated[bool, typer.Option("--all", help="Every page, as it is read")]


def print_pages(session: Session, pages: Iterator[Any], show: Any, nothing: Callable[[], str]) -> None:
    """Print each page as a table, followed by the cursor of the next page."""
    found, cursor = False, None
    for page in pages:
        cursor = page.next
        if page.items:
            show(page.items)
            found = True
    if not found:
        session.out.note(nothing())
    elif cursor is not None:
        session.out.note(f"there are more: --after {cursor}, or --all")


def pages(search: Callable[[str | None, int], Any], after: str | None, limit: int, every: bool) -> Iterator[Any]:
    """Yield one page, or all pages lazily if ``every`` is true."""
    if not every:
        yield search(after, limit)
        return
    while True:
        page = search(after, ALL_PAGE)
        yield page
        after = page.next
        if after is None:
            return


def shown(pages: Iterator[Any], names: Mapping[str, str], following: dict[str, Any]) -> Iterator[dict[str, Any]]:
    """Yield the items as JSON objects, and store the next page's cursor in ``following``."""
    for page in pages:
        for item in page.items:
            yield named(item.as_dict(), names)
        following["next"] = page.next


def named(shown: dict[str, Any], names: Mapping[str, str]) -> dict[str, Any]:
    """Add ``destination_name`` to a record's JSON."""
    return {**shown, "destination_name": names.get(shown["destination"])}


def destination_id(session: Session, name: str | None, tenant: str | None) -> str | None:
    """Resolve a webhook destination's name to its ID. Other names, such as job destinations, are returned as is."""
    if name is None or name.startswith("dst_"):
        return name
    found = [item for item in session.app().destinations.list(tenant=tenant) if item.name == name]
    if len(found) > 1:
        tenants = ", ".join(sorted(item.tenant for item in found))
        raise InvalidInput(f"tenants {tenants} each have a destination {name!r}", param="tenant", hint="give --tenant")
    return found[0].destination_id if found else name


def nothing(session: Session, what: str, filters: DeadFilter | DeliveryFilter) -> str:
    """Return the message for an empty result, with a suggestion if a filter contains an unknown name."""
    wrong = session.operations.naming.unknown(filters)
    if wrong is None:
        return f"no {what} matches"
    return f"no {what} matches; {wrong.message}" + (f" ({wrong.hint})" if wrong.hint else "")


def common_filter(session: Session, options: Mapping[str, Any]) -> dict[str, Any]:
    """Parse the filters that deliveries and dead letters share."""
    now = session.now()
    category = options["category"]
    destination = destination_id(session, options["destination"], options["tenant"])
    return {
        "tenant": options["tenant"],
        "scope": options["scope"],
        "destination": NO_DESTINATION if destination == NOWHERE else destination,
        "handler": options["handler"],
        "event_type": options["event_type"],
        "category": None if category is None else category.value,
        "since": read_past(options["since"], now, "since"),
        "until": read_past(options["until"], now, "until"),
        "ambiguous": options["ambiguous"],
        "redrive": options["redrive"],
    }


def delivery_filter(session: Session, options: Mapping[str, Any]) -> DeliveryFilter:
    """Build a delivery filter from the options."""
    from redrive.ledger.queries.search import DeliveryFilter

    states = None
    if options["state"]:
        states = tuple(_state(word) for text in options["state"] for word in text.split(","))
    return DeliveryFilter(
        **common_filter(session, options),
        dispositions=states,
        held=options["held"],
        event_key=options["event_id"],
        key=options["key"],
    )


def _state(word: str) -> Disposition:
    with contextlib.suppress(KeyError):
        return Disposition[word.strip().upper()]
    known = ", ".join(item.label for item in Disposition)
    raise InvalidInput(f"there is no state {word!r}", param="state", hint=f"one of: {known}")

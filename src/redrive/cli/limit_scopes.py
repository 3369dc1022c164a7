"""Options that select a limit scope (:class:`Gate`), and formatting of scopes."""

import shlex
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Annotated, Any, Final

import typer

from redrive.cli.session import CliSession
from redrive.cli.subjects import verb_context
from redrive.cli.values import complete_destination, complete_handler
from redrive.domain.limits import Gate
from redrive.ledger.records import Record
from redrive.operations.limits import scopes

_PANEL: Final = "Limit scope (choose one)"


def _scope_option(annotation: Any, flag: str, text: str, *aliases: str, **option_kwargs: Any) -> Any:
    return Annotated[annotation, typer.Option(flag, *aliases, help=text, rich_help_panel=_PANEL, **option_kwargs)]


SCOPE_OPTIONS: Final[Mapping[str, Any]] = {
    "everything": _scope_option(bool, "--all", "Apply to all deliveries"),
    "handler": _scope_option(
        str | None, "--handler", "Apply to this handler", metavar="NAME", autocompletion=complete_handler
    ),
    "destination": _scope_option(
        str | None,
        "--destination",
        "Apply to this destination, by name or ID",
        metavar="NAME",
        autocompletion=complete_destination,
    ),
    "tenant": _scope_option(
        str | None, "--tenant", "Apply to this tenant; with --destination, the tenant that owns it", metavar="NAME"
    ),
    "credential": _scope_option(
        str | None, "--credential", "Apply to all destinations with this credential scope", metavar="NAME"
    ),
    "as_is": _scope_option(
        bool,
        "--as-is",
        "Accept a name that has not been used yet; with --destination, select a job destination instead of a "
        "webhook destination",
    ),
}
LIMIT_SCOPE_OPTIONS: Final[Mapping[str, Any]] = {
    **SCOPE_OPTIONS,
    "destination": _scope_option(
        str | None,
        "--destination",
        "Apply to this destination, by name or ID, or with '*' to each webhook destination",
        metavar="NAME",
        autocompletion=complete_destination,
    ),
    "tenant": _scope_option(
        str | None,
        "--tenant",
        "Apply to this tenant, or with '*' to each tenant; with --handler, only to that handler's deliveries; "
        "with --destination, the tenant that owns it",
        metavar="NAME",
    ),
}


def scope_from_options(session: CliSession, options: Mapping[str, Any], *, ahead: bool = False) -> tuple[Gate, bool]:
    """Return the limit scope that the options select, and whether its name is known."""
    return scopes.select_limit_scope(verb_context(session), options, ahead=ahead)


def apply_to_scope[T](session: CliSession, options: Mapping[str, Any], act: Callable[[Gate], T]) -> tuple[Gate, T]:
    """Call ``act`` on the selected limit scope, and return the scope and the result."""
    return scopes.apply_to_scope(verb_context(session), options, act)


def limit_scope_text(kind: str, name: str, names: Mapping[str, str], handler: str | None = None) -> str:
    """Format a limit scope for display: ``destination acme``."""
    if handler is not None:
        return str(Gate.for_tenant(name, handler=handler))
    label = names.get(name, name) if kind == "destination" else name
    return "everything" if kind == "all" else f"{kind} {label}"


def limit_scope_options(kind: str, name: str, names: Mapping[str, str]) -> str:
    """Format the options that select a scope: ``--destination acme``. ``names`` maps destination IDs to names."""
    if kind == "all":
        return "--all"
    display_name, extra_flag = names.get(name, name), ""
    if kind == "destination" and name in names:
        is_ambiguous = sum(other_name == display_name for other_name in names.values()) > 1
        display_name = name if is_ambiguous else display_name
    elif kind == "destination" and name in names.values():
        # Without --as-is, the name would select the webhook destination instead of this job destination.
        extra_flag = " --as-is"
    return f"--{kind} {shlex.quote(display_name)}{extra_flag}"


def scopes_json(session: CliSession, views: Iterable[Record]) -> Iterator[dict[str, Any]]:
    """Yield limits or pauses as JSON, adding the name and tenant of webhook destinations."""
    destinations = session.operations.naming.destinations()
    for view in views:
        document = view.as_dict()
        tenant, name = (
            destinations.get(document["name"], (None, None)) if document["kind"] == "destination" else (None, None)
        )
        yield {**document, "destination_name": name, "destination_tenant": tenant}


def scope_json(session: CliSession, view: Record) -> dict[str, Any]:
    """Convert one record like :func:`scopes_json`."""
    return next(scopes_json(session, [view]))

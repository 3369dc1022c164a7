"""Formatting of limit scopes (:class:`Gate`) and their options."""

import shlex
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

from redrive.cli.session import CliSession
from redrive.domain.limits import Gate
from redrive.ledger.records import Record
lazy from redrive.health.outlook import BacklogOutlook
lazy from redrive.ledger.limits.pauses import ActivePauses
lazy from redrive.operations.pause.report import index_pauses

SCOPE_FLAGS: Final = {"everything": "--all"}
"""The flags of the scope's options that are not their names."""


def print_warnings(session: CliSession, warnings: Iterable[str]) -> None:
    """Print the warnings about a scope, with the flags of the options that they name."""
    for warning in warnings:
        session.out.warn(warning.replace("`tenant`", "--tenant").replace("`as_is`", "--as-is"))


def load_pauses(session: CliSession) -> ActivePauses:
    """Return the active pauses, ready to be matched against deliveries."""
    return index_pauses(session.backend().list_pauses())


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


def print_outlook(session: CliSession, outlook: BacklogOutlook) -> None:
    """Print how many of a scope's waiting deliveries can start, and why the others cannot."""
    session.out.note(outlook.summary)
    for reason in outlook.reasons:
        next_step = f"{reason.remedy}: {reason.command}" if reason.command else reason.remedy
        session.out.note(f"{reason.count} delayed: {reason.summary}; depends on {reason.changed_by}; {next_step}")

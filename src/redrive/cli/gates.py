"""Options that select a limit scope (:class:`Gate`), and formatting of scopes."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Annotated, Any, Final, TypeVar

import typer

from redrive.cli.session import Session
from redrive.cli.values import complete_destination, complete_handler
from redrive.domain.gates import Gate, GateKind
from redrive.domain.values import check_label, check_slug
from redrive.errors import InvalidInput, NotFound
from redrive.ledger.records import Record

_PANEL: Final = "What it stands over (one of them)"
T = TypeVar("T")


def _one(annotation: Any, flag: str, text: str, **more: Any) -> Any:
    return Annotated[annotation, typer.Option(flag, help=text, rich_help_panel=_PANEL, **more)]


GATE: Final[Mapping[str, Any]] = {
    "everything": _one(bool, "--all", "Everything"),
    "handler": _one(str | None, "--handler", "One handler", metavar="NAME", autocompletion=complete_handler),
    "destination": _one(
        str | None,
        "--destination",
        "One destination: its name or ID",
        metavar="NAME",
        autocompletion=complete_destination,
    ),
    "tenant": _one(str | None, "--tenant", "One tenant; with --destination, whose destination it is", metavar="NAME"),
    "credential": _one(str | None, "--credential", "Destinations with this credential scope", metavar="NAME"),
    "as_is": _one(
        bool,
        "--as-is",
        "Take the name though nothing is known by it yet; a destination's is then what handlers call their own",
    ),
}
HINT: Final = "give --all, --handler, --destination, --tenant or --credential"


def gate_of(session: Session, options: Mapping[str, Any], *, ahead: bool = False) -> tuple[Gate, bool]:
    """Return the limit scope that the options select, and whether its name is known.

    An unknown name is rejected without ``--as-is``, because a pause or limit on a typo would silently do nothing.
    ``ahead`` turns that error into a warning, for limits set before the first delivery. It does not apply to
    destinations, whose scope changes to their ID when they are registered.

    Raises :class:`InvalidInput` unless exactly one scope is selected, and :class:`NotFound` for an unknown name.
    """
    gate = _named(options)
    meant = session.operations.naming.meant(gate, tenant=options["tenant"], as_is=options["as_is"])
    found, seen = meant.gates[0], meant.seen[0]
    if not seen and not options["as_is"]:
        close = "" if meant.near is None else f"did you mean {meant.near}? "
        unknown = f"nothing is known of {gate.kind.label} {gate.name!r}"
        if not ahead or gate.kind is GateKind.DESTINATION:
            own = " (for what handlers call a destination of their own)" if gate.kind is GateKind.DESTINATION else ""
            hint = f"{close}--as-is takes the name all the same, before its first work comes{own}"
            raise NotFound(unknown, param=gate.kind.label, hint=hint)
        session.out.warn(f"{unknown}: this holds from its first work on. {close}".rstrip())
    if meant.other and options["as_is"]:
        session.out.warn(f"only what handlers call {gate.name} is meant; for the webhook destination leave out --as-is")
    elif meant.other:
        session.out.warn(f"only the webhook destination {gate.name} is meant; for what handlers call so add --as-is")
    return found, seen


def at_gate(session: Session, options: Mapping[str, Any], act: Callable[[Gate], T]) -> tuple[Gate, T]:
    """Call ``act`` on the selected limit scope, and return the scope and the result.

    If ``act`` raises :class:`NotFound` for a webhook destination, try the job destination of the same name, which may
    have been paused or limited before the registration. If both fail, raise the first error.
    """
    gate = _named(options)
    meant = session.operations.naming.meant(gate, tenant=options["tenant"], as_is=options["as_is"])
    missing: list[NotFound] = []
    for one in meant.gates:
        try:
            return one, act(one)
        except NotFound as exc:
            missing.append(exc)
    raise missing[0]


def _named(options: Mapping[str, Any]) -> Gate:
    """Build the limit scope from the options, without resolving a destination's name."""
    destination, tenant, as_is = options["destination"], options["tenant"], options["as_is"]
    named = [name for name in GATE if name != "as_is" and options[name] not in (None, False)]
    if destination is not None and tenant is not None:
        if as_is:
            raise InvalidInput(
                "what handlers call a destination of their own is the same for every tenant",
                param="tenant",
                hint="leave --tenant out, or --as-is",
            )
        named.remove("tenant")
    if len(named) != 1:
        said = "more than one gate is named" if named else "no gate is named"
        raise InvalidInput(said, param="gate", hint=HINT)
    kind = named[0]
    if kind == "everything":
        return Gate(GateKind.ALL)
    check = check_slug if kind == "handler" else check_label
    return Gate(GateKind[kind.upper()], check(options[kind], kind))


def gate_text(kind: str, name: str, names: Mapping[str, str]) -> str:
    """Format a limit scope for display: ``destination acme``."""
    return "everything" if kind == "all" else f"{kind} {names.get(name, name)}"


def gate_options(kind: str, name: str, names: Mapping[str, str]) -> str:
    """Format the options that select a scope: ``--destination acme``. ``names`` maps destination IDs to names."""
    if kind == "all":
        return "--all"
    called, more = names.get(name, name), ""
    if kind == "destination" and name in names:
        alike = sum(other == called for other in names.values()) > 1
        called = name if alike else called
    elif kind == "destination" and name in names.values():
        more = " --as-is"
    return f"--{kind} {shlex.quote(called)}{more}"


def gates_json(session: Session, views: Iterable[Record]) -> Iterator[dict[str, Any]]:
    """Yield limits or pauses as JSON, adding the name and tenant of webhook destinations."""
    registered = session.operations.naming.destinations()
    for view in views:
        shown = view.as_dict()
        tenant, name = registered.get(shown["name"], (None, None)) if shown["kind"] == "destination" else (None, None)
        yield {**shown, "destination_name": name, "destination_tenant": tenant}


def gate_json(session: Session, view: Record) -> dict[str, Any]:
    """Convert one record like :func:`gates_json`."""
    return next(gates_json(session, [view]))

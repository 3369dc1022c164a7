"""Options that select a limit scope (:class:`Gate`), and formatting of scopes."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Annotated, Any, Final, TypeVar

import typer

from redrive.cli.session import CliSession
from redrive.cli.values import complete_destination, complete_handler
from redrive.domain.gates import Gate, GateKind
from redrive.domain.handlers import is_http_job
from redrive.domain.values import check_label, check_slug
from redrive.errors import InvalidInput, NotFound
from redrive.ledger.records import Record

_PANEL: Final = "Limit scope (choose one)"
T = TypeVar("T")


def _scope_option(annotation: Any, flag: str, text: str, *aliases: str, **option_kwargs: Any) -> Any:
    return Annotated[annotation, typer.Option(flag, *aliases, help=text, rich_help_panel=_PANEL, **option_kwargs)]


GATE_OPTIONS: Final[Mapping[str, Any]] = {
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
        "--literal-name",
    ),
}
HINT: Final = "pass one of --all, --handler, --destination, --tenant or --credential"


def gate_from_options(session: CliSession, options: Mapping[str, Any], *, ahead: bool = False) -> tuple[Gate, bool]:
    """Return the limit scope that the options select, and whether its name is known.

    An unknown name is rejected without ``--as-is``, because a pause or limit on a typo would silently do nothing.
    ``ahead`` turns that error into a warning, for limits set before the first delivery. It does not apply to
    destinations, whose scope changes to their ID when they are registered.

    Raises :class:`InvalidInput` unless exactly one scope is selected, and :class:`NotFound` for an unknown name.
    """
    gate = _gate_from_options(options)
    resolution = session.operations.naming.resolve(gate, tenant=options["tenant"], as_is=options["as_is"])
    resolved_gate, is_known = resolution.gates[0], resolution.seen[0]
    _warn_if_shared(session, resolved_gate)
    if not is_known and not options["as_is"]:
        suggestion = "" if resolution.near is None else f"did you mean {resolution.near}? "
        message = f"unknown {gate.kind.label} {gate.name!r}"
        if not ahead or gate.kind is GateKind.DESTINATION:
            restriction = " (job destinations only)" if gate.kind is GateKind.DESTINATION else ""
            hint = f"{suggestion}--as-is accepts a name that has no deliveries yet{restriction}"
            raise NotFound(message, param=gate.kind.label, hint=hint)
        session.out.warn(f"{message}: the limit will apply from its first delivery. {suggestion}".rstrip())
    if resolution.other and resolved_gate == gate:
        session.out.warn(
            f"this affects only the job destination {gate.name}; "
            "for the webhook destination, pass --tenant without --as-is"
        )
    elif resolution.other:
        session.out.warn(f"this affects only the webhook destination {gate.name}; for the job destination, add --as-is")
    return resolved_gate, is_known


def resolve_gates(session: CliSession, options: Mapping[str, Any]) -> Sequence[Gate]:
    """Return the limit scopes that the options can mean, best match first."""
    gate = _gate_from_options(options)
    return session.operations.naming.resolve(gate, tenant=options["tenant"], as_is=options["as_is"]).gates


def apply_to_gate(session: CliSession, options: Mapping[str, Any], act: Callable[[Gate], T]) -> tuple[Gate, T]:
    """Call ``act`` on the selected limit scope, and return the scope and the result.

    If ``act`` raises :class:`NotFound` for a webhook destination, try the job destination of the same name, which may
    have been paused or limited before the registration. If both fail, raise the first error.
    """
    not_found_errors: list[NotFound] = []
    for candidate in resolve_gates(session, options):
        try:
            result = act(candidate)
        except NotFound as exc:
            not_found_errors.append(exc)
        else:
            _warn_if_shared(session, candidate)
            return candidate, result
    raise not_found_errors[0]


def _warn_if_shared(session: CliSession, gate: Gate) -> None:
    """Warn if a tenant is selected but the limit scope (``gate``) is shared by all tenants."""
    is_webhook = gate.kind is GateKind.DESTINATION and gate.name.startswith("dst_")
    if session.selected_tenant is not None and gate.kind is not GateKind.TENANT and not is_webhook:
        session.out.warn(f"{gate} is shared by all tenants, so this does not affect only {session.selected_tenant}")


def _gate_from_options(options: Mapping[str, Any]) -> Gate:
    """Build the limit scope from the options, without resolving a destination's name."""
    destination, tenant, as_is = options["destination"], options["tenant"], options["as_is"]
    selected_options = [name for name in GATE_OPTIONS if name != "as_is" and options[name] not in (None, False)]
    if destination is not None and tenant is not None:
        if as_is:
            raise InvalidInput(
                "a job destination is shared by all tenants, so --tenant cannot select one",
                param="tenant",
                hint="remove either --tenant or --as-is",
            )
        selected_options.remove("tenant")
    if len(selected_options) != 1:
        message = "more than one limit scope was selected" if selected_options else "no limit scope was selected"
        raise InvalidInput(message, param="gate", hint=HINT)
    kind = selected_options[0]
    if kind == "everything":
        return Gate(GateKind.ALL)
    check = check_slug if kind == "handler" and not is_http_job(options[kind]) else check_label
    return Gate(GateKind[kind.upper()], check(options[kind], kind))


def gate_text(kind: str, name: str, names: Mapping[str, str]) -> str:
    """Format a limit scope for display: ``destination acme``."""
    label = names.get(name, name) if kind == "destination" else name
    return "everything" if kind == "all" else f"{kind} {label}"


def gate_options(kind: str, name: str, names: Mapping[str, str]) -> str:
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


def gates_json(session: CliSession, views: Iterable[Record]) -> Iterator[dict[str, Any]]:
    """Yield limits or pauses as JSON, adding the name and tenant of webhook destinations."""
    destinations = session.operations.naming.destinations()
    for view in views:
        document = view.as_dict()
        tenant, name = (
            destinations.get(document["name"], (None, None)) if document["kind"] == "destination" else (None, None)
        )
        yield {**document, "destination_name": name, "destination_tenant": tenant}


def gate_json(session: CliSession, view: Record) -> dict[str, Any]:
    """Convert one record like :func:`gates_json`."""
    return next(gates_json(session, [view]))

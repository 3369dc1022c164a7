"""Selection of a limit scope (:class:`Gate`) by the names that a user enters."""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final, cast

from redrive.access import lookup
from redrive.access.destination_scopes import candidate_scopes, effective_scope, named_webhooks
from redrive.domain.actor import Actor, is_unrestricted_actor
from redrive.domain.filters import NamedTask, ScopeOptions
from redrive.domain.handlers import is_http_job
from redrive.domain.limits import EACH, Gate, GateKind, LiteralGate
from redrive.domain.selectors import OMITTED, refuse_missing
from redrive.domain.values import check_label, check_slug, tenant_name
from redrive.errors import InvalidInput, NotFound
from redrive.ledger.limits import scope_names
from redrive.ledger.records import Record
from redrive.ledger.tables import destinations
from redrive.ledger.tx import Tx

SCOPE_HINT: Final = "pass one of `everything`, `handler`, `destination`, `tenant` or `credential`"
_NAMED_KINDS: Final = ("handler", "destination", "tenant", "credential")


@dataclass(frozen=True, slots=True)
class LimitScope(Record):
    """The scope of a limit or pause. The name of a webhook destination's scope is its ID."""

    kind: str
    name: str
    handler: str | None = None
    """The handler, if the scope has only one handler's deliveries of the tenant ``name``."""

    @staticmethod
    def of(gate: Gate) -> LimitScope:
        """Return the record of a scope whose name is as it is stored."""
        return LimitScope(gate.kind.label, gate.subject, gate.handler)

    @property
    def gate(self) -> Gate:
        """The same scope, as ``limits`` takes it."""
        if self.handler is not None:
            return Gate.for_tenant(self.name, handler=self.handler)
        return LiteralGate(GateKind[self.kind.upper()], self.name)


@dataclass(frozen=True, slots=True)
class ResolvedScopes(Record):
    """The scopes that a user's names can mean."""

    scopes: tuple[LimitScope, ...]
    """The best match. After a webhook destination follows the job destination of the same name."""
    known: bool
    """Whether the ledger has any record of the best match. The name ``*`` needs none."""
    warnings: tuple[str, ...] = ()
    """The ways in which a new pause or limit on the best match may differ from the user's intent."""

    def try_each[T](self, act: Callable[[Gate], T]) -> tuple[LimitScope, T]:
        """Call ``act`` on each scope until it does not raise :class:`NotFound`, and return that scope and the result.

        A job destination may have been paused or limited before a webhook destination of its name was registered.
        """
        errors: list[NotFound] = []
        for scope in self.scopes:
            try:
                return scope, act(scope.gate)
            except NotFound as error:
                errors.append(error)
        raise errors[0]


def scope_options(scope: Gate) -> ScopeOptions:
    """Return the options that select exactly this stored scope."""
    if scope.kind is GateKind.ALL:
        return {"everything": True}
    options: dict[str, Any] = {scope.kind.label: scope.subject, "as_is": True}
    if scope.handler is not None:
        options["handler"] = scope.handler
    return cast("ScopeOptions", options)


def find_scopes(tx: Tx, actor: str, options: ScopeOptions) -> ResolvedScopes:
    """Return the scopes from which a pause, limit or block may be lifted. Unknown names are accepted."""
    scopes = _candidates(tx, actor, _entered_scope(options), options)
    return ResolvedScopes(tuple(map(LimitScope.of, scopes)), _is_known(tx, scopes[0]))


def select_scope(tx: Tx, actor: str, options: ScopeOptions, *, is_limit: bool) -> ResolvedScopes:
    """Return the scope of a new pause or limit.

    An unknown name is rejected without ``as_is``, because a pause or limit on a typo would silently do nothing. For a
    limit, which may be set before the first delivery, it is only a warning. That does not apply to destinations, whose
    scope changes to their ID when they are registered.

    Raises :class:`InvalidInput` unless exactly one scope is selected, and :class:`NotFound` for an unknown name.
    """
    entered = _entered_scope(options)
    if (handler := _handler_of(entered)) is not None and not (is_limit and EACH in handler):
        _check_handler_name(handler)
    scope, *other_scopes = _candidates(tx, actor, entered, options)
    if scope.handler is None:
        parts = [scope]
    else:  # a pause of such a scope is refused later, with better advice
        parts = [Gate(GateKind.HANDLER, scope.handler), Gate.for_tenant(scope.subject)] if is_limit else []
    unknown_parts = [part for part in parts if not _is_known(tx, part)]
    warnings = list(shared_scope_warnings(actor, scope))
    if not options.get("as_is"):
        for part in unknown_parts:
            warnings += _report_unknown(tx, actor, part, is_limit=is_limit)
        effective_scope(tx, actor, scope)  # refuses a name that has a stored limit, but that only endpoints use
    warnings += _namesake_warnings(tx, actor, entered, scope, other_scopes)
    return ResolvedScopes((LimitScope.of(scope),), not unknown_parts, tuple(warnings))


def shared_scope_warnings(actor: str, scope: Gate) -> Iterator[str]:
    """Yield a warning if the actor has selected a tenant, but the scope is shared by all tenants."""
    tenant = actor.selected_tenant if isinstance(actor, Actor) else None
    is_webhook = scope.kind is GateKind.DESTINATION and scope.name.startswith("dst_")
    if tenant is not None and scope.kind is not GateKind.TENANT and not is_webhook:
        yield f"{scope} is shared by all tenants, so this does not affect only {tenant}"


def _entered_scope(options: Mapping[str, Any]) -> Gate:
    """Build the scope with its name as it was entered."""
    names = {kind: options[kind] for kind in _NAMED_KINDS if options.get(kind, OMITTED) is not OMITTED}
    refuse_missing(names)
    if isinstance(names.get("handler"), NamedTask):
        names["handler"] = names["handler"].name
    if "tenant" in names:
        names["tenant"] = tenant_name(names["tenant"])
    if "destination" in names and "tenant" in names:
        if options.get("as_is"):
            message = "a job destination is shared by all tenants, so `tenant` cannot select one"
            raise InvalidInput(message, param="tenant", hint="remove either `tenant` or `as_is`")
        del names["tenant"]  # it is the destination's owner
    scopes = [Gate(GateKind[kind.upper()], check_label(name, kind)) for kind, name in names.items()]
    if options.get("everything"):
        scopes.append(Gate(GateKind.ALL))
    elif names.keys() == {"handler", "tenant"}:
        return Gate.for_tenant(names["tenant"], handler=names["handler"])
    if len(scopes) != 1:
        message = "more than one limit scope was selected" if scopes else "no limit scope was selected"
        raise InvalidInput(message, param="gate", hint=SCOPE_HINT)
    return scopes[0]


def _handler_of(scope: Gate) -> str | None:
    return scope.name if scope.kind is GateKind.HANDLER else scope.handler


def _check_handler_name(name: str) -> None:
    if not is_http_job(name):
        check_slug(name, "handler")


def _candidates(tx: Tx, actor: str, entered: Gate, options: ScopeOptions) -> list[Gate]:
    if entered.kind is GateKind.DESTINATION and not options.get("as_is"):
        owner = options.get("tenant", OMITTED)
        return candidate_scopes(tx, actor, entered, None if owner is OMITTED else tenant_name(owner))
    return [lookup.resolve_limit_scope(tx, actor, entered)]


def _is_known(tx: Tx, scope: Gate) -> bool:
    return scope.is_template or scope_names.is_known_name(tx, Gate(scope.kind, scope.subject))


def _report_unknown(tx: Tx, actor: str, scope: Gate, *, is_limit: bool) -> Iterator[str]:
    """Raise :class:`NotFound` for an unknown name, or yield a warning if a limit may precede its first use."""
    if is_limit and EACH in scope.name:
        return  # Limits.set refuses a pattern
    similar_name = scope_names.suggest_name(tx, scope) if is_unrestricted_actor(actor) else None
    suggestion = "" if similar_name is None else f"did you mean {similar_name}? "
    message = f"unknown {scope.kind.label} {scope.name!r}"
    if not is_limit or scope.kind is GateKind.DESTINATION:
        restriction = " (job destinations only)" if scope.kind is GateKind.DESTINATION else ""
        hint = f"{suggestion}`as_is` accepts a name that has no deliveries yet{restriction}"
        raise NotFound(message, param=scope.kind.label, hint=hint)
    yield f"{message}: the limit will apply from its first delivery. {suggestion}".rstrip()


def _namesake_warnings(tx: Tx, actor: str, entered: Gate, scope: Gate, other_scopes: list[Gate]) -> Iterator[str]:
    """Yield a warning if a webhook destination and a job destination share the entered name."""
    if entered.kind is not GateKind.DESTINATION or entered.is_template:
        return
    name = entered.name
    if destinations.find(tx, scope.name) is None and named_webhooks(tx, actor, name):
        advice = "for the webhook destination, pass `tenant` without `as_is`"
        yield f"this affects only the job destination {name}; {advice}"
    elif any(_is_known(tx, other_scope) for other_scope in other_scopes):
        yield f"this affects only the webhook destination {name}; for the job destination, add `as_is`"

"""Selection of a limit scope (:class:`Gate`) by name.

``options`` has the keys in :data:`SCOPE_KINDS`, and ``as_is``.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from redrive.domain.handlers import is_http_job
from redrive.domain.limits import EACH, Gate, GateKind
from redrive.domain.values import check_label, check_slug, tenant_name
from redrive.errors import InvalidInput, NotFound
from redrive.operations.context import VerbContext
from redrive.operations.limits.naming import ResolvedScopes

SCOPE_KINDS: Final = ("everything", "handler", "destination", "tenant", "credential")


def select_limit_scope(context: VerbContext, options: Mapping[str, Any], *, ahead: bool = False) -> tuple[Gate, bool]:
    """Return the limit scope that the options select, and whether its name is known.

    An unknown name is rejected without ``as_is``, because a pause or limit on a typo would silently do nothing.
    ``ahead`` turns that error into a warning, for limits set before the first delivery. It does not apply to
    destinations, whose scope changes to their ID when they are registered.

    Raises :class:`InvalidInput` unless exactly one scope is selected, and :class:`NotFound` for an unknown name.
    """
    scope, resolution = _resolve(context, options, accepts_star=ahead)
    resolved_scope, is_known, as_is = resolution.gates[0], resolution.seen[0], context.option("as_is")
    if scope.handler is not None:
        parts = (Gate(GateKind.HANDLER, scope.handler), Gate.for_tenant(scope.subject)) if ahead else ()
        resolutions = {part: context.backend.operations.naming.resolve(part, actor=context.actor) for part in parts}
        unknown = {part: resolved.near for part, resolved in resolutions.items() if not resolved.seen[0]}
        for part in () if options["as_is"] else unknown:
            _report_unknown(context, part, unknown[part], ahead=ahead)
        return scope, not unknown
    _warn_if_shared(context, resolved_scope)
    if not is_known and not options["as_is"]:
        _report_unknown(context, scope, resolution.near, ahead=ahead)
    if resolution.other and resolved_scope == scope:
        context.warn(
            f"this affects only the job destination {scope.name}; "
            f"for the webhook destination, pass {context.option('tenant')} without {as_is}"
        )
    elif resolution.other:
        context.warn(f"this affects only the webhook destination {scope.name}; for the job destination, add {as_is}")
    return resolved_scope, is_known


def resolve_limit_scopes(context: VerbContext, options: Mapping[str, Any]) -> Sequence[Gate]:
    """Return the limit scopes that the options can mean, best match first."""
    return _resolve(context, options, accepts_star=False)[1].gates


def apply_to_scope[T](context: VerbContext, options: Mapping[str, Any], act: Callable[[Gate], T]) -> tuple[Gate, T]:
    """Call ``act`` on the selected limit scope, and return the scope and the result.

    If ``act`` raises :class:`NotFound` for a webhook destination, try the job destination of the same name, which may
    have been paused or limited before the registration. If both fail, raise the first error.
    """
    not_found_errors: list[NotFound] = []
    for candidate in _resolve(context, options, accepts_star=True)[1].gates:
        try:
            result = act(candidate)
        except NotFound as exc:
            not_found_errors.append(exc)
        else:
            _warn_if_shared(context, candidate)
            return candidate, result
    raise not_found_errors[0]


def scope_hint(context: VerbContext) -> str:
    """Return the advice to select one scope."""
    *others, last = map(context.option, SCOPE_KINDS)
    return f"pass one of {', '.join(others)} or {last}"


def _resolve(context: VerbContext, options: Mapping[str, Any], *, accepts_star: bool) -> tuple[Gate, ResolvedScopes]:
    """Return the scope as it was entered, and the scopes that its name resolves to."""
    options = {**options, "tenant": tenant_name(options["tenant"])}
    scope, naming = _entered_scope(context, options, accepts_star), context.backend.operations.naming
    return scope, naming.resolve(scope, tenant=options["tenant"], as_is=options["as_is"], actor=context.actor)


def _report_unknown(context: VerbContext, scope: Gate, similar_name: str | None, *, ahead: bool) -> None:
    """Raise :class:`NotFound` for an unknown name, or only warn if a limit may be set ``ahead`` of its first use."""
    if ahead and EACH in scope.name:
        return  # Limits.set refuses a pattern
    suggestion = "" if similar_name is None else f"did you mean {similar_name}? "
    message = f"unknown {scope.kind.label} {scope.name!r}"
    if not ahead or scope.kind is GateKind.DESTINATION:
        restriction = " (job destinations only)" if scope.kind is GateKind.DESTINATION else ""
        hint = f"{suggestion}{context.option('as_is')} accepts a name that has no deliveries yet{restriction}"
        raise NotFound(message, param=scope.kind.label, hint=hint)
    context.warn(f"{message}: the limit will apply from its first delivery. {suggestion}".rstrip())


def _warn_if_shared(context: VerbContext, scope: Gate) -> None:
    """Warn if a tenant is selected but the limit scope is shared by all tenants."""
    tenant = context.selected_tenant
    is_webhook = scope.kind is GateKind.DESTINATION and scope.name.startswith("dst_")
    if tenant is not None and scope.kind is not GateKind.TENANT and not is_webhook:
        context.warn(f"{scope} is shared by all tenants, so this does not affect only {tenant}")


def _entered_scope(context: VerbContext, options: Mapping[str, Any], accepts_star: bool) -> Gate:
    """Build the limit scope from the options. No handler's name has a ``*``, but a stored limit's can."""
    kinds = [name for name in SCOPE_KINDS if options[name] not in (None, False)]
    if options["destination"] is not None and options["tenant"] is not None:
        if options["as_is"]:
            tenant = context.option("tenant")
            raise InvalidInput(
                f"a job destination is shared by all tenants, so {tenant} cannot select one",
                param="tenant",
                hint=f"remove either {tenant} or {context.option('as_is')}",
            )
        kinds.remove("tenant")
    elif kinds == ["handler", "tenant"]:
        handler = _entered_scope(context, {**options, "tenant": None}, accepts_star)
        return Gate.for_tenant(check_label(options["tenant"], "tenant"), handler=handler.name)
    if len(kinds) != 1:
        message = "more than one limit scope was selected" if kinds else "no limit scope was selected"
        raise InvalidInput(message, param="gate", hint=scope_hint(context))
    kind = kinds[0]
    if kind == "everything":
        return Gate(GateKind.ALL)
    name = check_label(options[kind], kind)
    if kind == "handler" and not is_http_job(name) and not (accepts_star and EACH in name):
        check_slug(name, kind)
    return Gate(GateKind[kind.upper()], name)

"""Checks of selectors: the arguments that narrow an action, such as a tenant or an event ID.

An omitted selector matches everything. None or a blank string is usually a failed lookup or an unset variable, so an
action refuses it instead of treating it as omitted.
"""

from collections.abc import Callable, Collection, Mapping
from typing import Any, Final

from redrive.domain.actor import DEFAULT_TENANT, tenants_of
from redrive.errors import InvalidInput

_MAX_SELECTOR_LENGTH = 32_768
"""The audit log stores selectors. No name or key that a selector could match is this long."""

OMITTED: Final[Any] = ...
"""The default of an argument for which None would be a value, or a mistake."""

PER_TENANT_FILTERS: Final = ("key", "event_id", "lock", "sequence")
"""The filters whose values identify work only within one tenant."""


class ExplicitEmpty(str):
    """An empty string that was chosen deliberately, unlike the value of an unset variable."""

    __slots__ = ()


def refuse_missing(selectors: Mapping[str, object]) -> None:
    """Raise :class:`InvalidInput` if a selector is None, blank or too long, or lists such a value."""
    for name, selector in selectors.items():
        for value in selector if isinstance(selector, list | tuple) else (selector,):
            if value is None:
                hint = f"check for a missing value; omit {name} only if it should not limit the action at all"
                raise InvalidInput(f"{name} must not be None or null", param=name, hint=hint)
            if isinstance(value, str) and len(value) > _MAX_SELECTOR_LENGTH:
                raise InvalidInput(f"{name} is longer than {_MAX_SELECTOR_LENGTH:,} characters", param=name)
            if isinstance(value, str) and not isinstance(value, ExplicitEmpty) and not value.strip():
                hint = "check for an unset variable"
                if name == "destination":
                    hint += "; to select dead jobs without a destination, use '-'"
                raise InvalidInput(f"{name} must not be empty", param=name, hint=hint)


def require_tenant_of_key(filters: Collection[str], actor: str, find_tenants: Callable[[], Collection[str]]) -> None:
    """Raise :class:`InvalidInput` if a tenant's own key is among the named filters, and its tenant is not.

    One matching tenant proves nothing, because the intended tenant's work may have finished. The exception is the
    tenant ``default``, which has the work that was also submitted without a tenant.
    """
    name = next((name for name in PER_TENANT_FILTERS if name in filters), None)
    if name is None or "tenant" in filters or len(tenants_of(actor) or ()) == 1:
        return
    tenants = sorted(find_tenants())
    if tenants not in ([], [DEFAULT_TENANT]):
        names = ", ".join(tenants[:10]) + (" and others" if len(tenants) > 10 else "")
        raise InvalidInput(
            f"`{name}` needs a tenant, because tenants can use the same value; it matches work of {names}",
            param="tenant",
            hint="pass `tenant`, or confirm a preview to act on every tenant that it lists",
        )


def without_none(**options: Any) -> dict[str, Any]:
    """Return the options that are set, for an interface in which None stands for an omitted option."""
    return {name: value for name, value in options.items() if value is not None}

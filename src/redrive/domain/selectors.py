"""Checks of selectors: the arguments that narrow an action, such as a tenant or an event ID.

An omitted selector matches everything. None or a blank string is usually a failed lookup or an unset variable, so an
action refuses it instead of treating it as omitted.
"""

from collections.abc import Mapping
from typing import Any, Final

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


def without_none(**options: Any) -> dict[str, Any]:
    """Return the options that are set, for an interface in which None stands for an omitted option."""
    return {name: value for name, value in options.items() if value is not None}

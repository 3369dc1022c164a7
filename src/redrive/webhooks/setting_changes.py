"""Partial updates of a destination's settings, as the API, the CLI and the console make them."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import fields, replace
from typing import Any, Final

from redrive.domain.options import errors_at
from redrive.domain.policy import DURATION_FIELDS, ResolvedPolicy, given_fields
from redrive.errors import InvalidInput
from redrive.webhooks.settings import DestinationSettings, SigningSecret

SETTING_NAMES: Final = tuple(field.name for field in fields(DestinationSettings))


def apply_changes(base: DestinationSettings, changes: Mapping[str, Any], *, path: str = "") -> DestinationSettings:
    """Return ``base`` with some settings changed.

    None restores a setting's default, and a list replaces the whole list. A mapping for ``policy`` or ``timeouts``
    changes only the fields that it has. An error's ``param`` starts with ``path``, if the changes are an argument.
    """
    _refuse_unknown(changes, SETTING_NAMES, "setting", path or None)
    if "url" in changes and changes["url"] is None:
        raise InvalidInput("a destination needs a url", param=_param(path, "url"))
    defaults = DestinationSettings(base.url)
    values = {}
    for name, value in changes.items():
        if value is None:
            values[name] = getattr(defaults, name)
        elif name == "policy" and isinstance(value, Mapping):
            values[name] = _change_policy(base.policy, value, path and f"{path}.policy")
        elif name == "timeouts" and isinstance(value, Mapping):
            values[name] = replace(base.timeouts, **value)
        elif name == "secrets":
            values[name] = tuple(_read_secrets(base.secrets, value, path))
        else:
            values[name] = tuple(value) if isinstance(value, list) else value
    return replace(base, **values)


def _change_policy(base: ResolvedPolicy, changes: Mapping[str, Any], path: str) -> ResolvedPolicy:
    stored = given_fields(base)
    _refuse_unknown(changes, stored, "policy field", path or "policy")
    # A duration needs a unit. Responses show microseconds without one, and can still be sent back unchanged.
    unchanged_durations = {name for name in DURATION_FIELDS if changes.get(name) == stored[name]}
    new_values = {name: value for name, value in changes.items() if name not in unchanged_durations}
    try:
        return replace(base, **new_values)
    except InvalidInput as error:
        raise InvalidInput(error.message, param=_param(path, error.param or ""), hint=error.hint) from None


def _read_secrets(stored: Sequence[SigningSecret], secrets: Iterable[Any], path: str) -> Iterator[SigningSecret]:
    """Convert secrets that are mappings. A stored one can be sent back, even if its expiry looks like Unix seconds."""
    stored_by_value = {(secret.ref, secret.until): secret for secret in stored}
    for index, secret in enumerate(secrets):
        if not isinstance(secret, Mapping):
            yield secret
            continue
        with errors_at(param=_param(path, f"secrets[{index}].until")):
            converted = stored_by_value.get((secret["ref"], secret.get("until"))) or SigningSecret(**secret)
        yield converted


def _refuse_unknown(names: Iterable[str], valid_names: Iterable[str], kind: str, param: str | None) -> None:
    if unknown := sorted(set(names).difference(valid_names)):
        raise InvalidInput(
            f"unknown {kind} {unknown[0][:100]!a}", param=param, hint=f"one of: {', '.join(valid_names)}"
        )


def _param(path: str, name: str) -> str:
    return f"{path}.{name}" if path else name

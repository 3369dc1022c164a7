"""Parsing and applying partial updates of a destination's settings."""

import contextlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import fields, replace
from functools import cache
from typing import Annotated, Any, Final, get_type_hints

from redrive.api.authorization import Caller
from redrive.api.durations import read_duration
from redrive.api.requests import FieldFormat, FieldParser, RequestSchemas, field_doc
from redrive.domain.options import errors_at
from redrive.domain.policy import DURATION_FIELDS, ResolvedPolicy, given_fields
from redrive.domain.units import Microseconds
from redrive.errors import ConfigError, Forbidden, InvalidInput
from redrive.webhooks.settings import DestinationSettings, SigningSecret

_POLICY: Final = FieldParser(
    RequestSchemas().of(dict[str, Any]).read,
    {
        "type": "object",
        "description": "Retry policy with the fields of RetryPolicy. Responses give durations in microseconds. "
        "To change one, send a string such as `5m`.",
    },
)


@cache
def setting_parsers() -> Mapping[str, FieldParser]:
    """Return the parser and schema of each destination setting."""
    hints = get_type_hints(DestinationSettings)
    field_hints = {
        name: hint for name, hint in hints.items() if name in {field.name for field in fields(DestinationSettings)}
    }
    compiler = RequestSchemas()
    return {
        name: _POLICY if name == "policy" else _compile_inline(compiler, hint) for name, hint in field_hints.items()
    }


def _compile_inline(compiler: RequestSchemas, hint: Any) -> FieldParser:
    """Compile an annotation with its nested schemas inlined."""
    parser = compiler.of(hint)
    schemas_by_ref = {f"#/components/schemas/{name}": schema for name, schema in compiler.named.items()}

    def inline_refs(schema: Any) -> Any:
        if isinstance(schema, dict):
            target = schemas_by_ref.get(schema.get("$ref", ""))
            return (
                inline_refs(target) if target is not None else {key: inline_refs(part) for key, part in schema.items()}
            )
        return schema

    return parser._replace(schema=inline_refs(parser.schema))


def _read_settings(value: Any, param: str, caller: Caller) -> dict[str, Any]:
    if not isinstance(value, dict):
        raise InvalidInput(f"{param} must be an object", param=param)
    settings = {}
    for name, item in value.items():
        if name not in setting_parsers():
            raise InvalidInput(
                f"unknown setting {name[:100]!a}", param=param, hint=f"valid settings: {', '.join(setting_parsers())}"
            )
        setting = [_mark_expiry(secret) for secret in item] if name == "secrets" and isinstance(item, list) else item
        settings[name] = None if item is None else setting_parsers()[name].read(setting, f"{param}.{name}", caller)
    return settings


def _mark_expiry(secret: Any) -> Any:
    """Accept any ``until`` for now, so that a stored one can be sent back. :func:`apply_update` checks new ones."""
    if isinstance(secret, dict) and type(secret.get("until")) is int:
        return {**secret, "until": Microseconds(secret["until"])}
    return secret


def _settings_schema() -> dict[str, Any]:
    properties = {name: {**parser.schema} for name, parser in setting_parsers().items()}
    for schema in properties.values():
        if isinstance(schema.get("type"), str):
            schema["type"] = [schema["type"], "null"]
    return {"type": "object", "properties": properties, "additionalProperties": False}


Settings = Annotated[
    dict[str, Any],
    FieldFormat(_settings_schema(), _read_settings),
    field_doc("Settings to change. Omitted settings are kept, null restores the default, and lists are replaced."),
]


def apply_update(base: DestinationSettings, given: Mapping[str, Any]) -> DestinationSettings:
    """Apply a partial update to ``base``."""
    if given.get("url", "") is None:
        raise InvalidInput("a destination needs a url", param="settings.url")
    defaults = DestinationSettings("https://example.com/")
    changes = {name: getattr(defaults, name) if value is None else value for name, value in given.items()}
    if given.get("policy") is not None:
        changes["policy"] = _merge_policy(base.policy, given["policy"])
    _check_expiries(base.secrets, given.get("secrets") or ())
    return replace(base, **changes)


@contextlib.contextmanager
def locate_setting_errors() -> Iterator[None]:
    """Attribute a refused privileged setting to its place in the request body."""
    try:
        yield
    except Forbidden as exc:
        if exc.param in setting_parsers():
            exc.param = f"settings.{exc.param}"
        raise


def _check_expiries(stored_secrets: Sequence[SigningSecret], secrets: Sequence[SigningSecret]) -> None:
    """Refuse a new ``until`` in Unix seconds or milliseconds, which would expire the secret at once."""
    for index, secret in enumerate(secrets):
        if secret.until is not None and secret not in stored_secrets:
            with errors_at(param=f"settings.secrets[{index}].until"):
                replace(secret, until=int(secret.until))  # without the mark, the secret validates its expiry


def _merge_policy(base: ResolvedPolicy, overrides: Mapping[str, Any]) -> ResolvedPolicy:
    stored = given_fields(base)
    if unknown := sorted(overrides.keys() - stored.keys()):
        hint = f"valid fields: {', '.join(stored)}"
        raise InvalidInput(f"unknown policy field {unknown[0][:100]!a}", param="settings.policy", hint=hint)
    changes = dict(overrides)
    for name in sorted(changes.keys() & set(DURATION_FIELDS)):
        if changes[name] == stored[name]:  # a response, which shows microseconds, can always be sent back
            del changes[name]
        else:
            read_duration(changes[name], f"settings.policy.{name}")
    try:
        return replace(base, **changes)
    except ConfigError as exc:
        param = "settings.policy" + (f".{exc.param}" if exc.param else "")
        raise InvalidInput(exc.message, param=param, hint=exc.hint) from None

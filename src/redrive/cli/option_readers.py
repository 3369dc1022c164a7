"""Conversion of an option's text to the argument of an operation, for the types that Typer does not parse."""

from collections.abc import Callable, Mapping
from datetime import datetime
from typing import Any, get_origin

from redrive.access.request import RequestField
from redrive.cli.values import read_instant, read_seconds
from redrive.domain.actor import Role
from redrive.domain.values import duration_us
from redrive.errors import InvalidInput


def find_reader(field: RequestField, flag: str) -> Callable[[Any], Any] | None:
    """Return the function that converts an option's value, or None if the operation takes it as it is."""
    param = flag.removeprefix("--").replace("-", "_")
    if field.name.endswith("_us"):
        return lambda text: duration_us(text, param)
    if field.name.endswith("_s"):
        return lambda text: read_seconds(text, param)
    if field.types == (datetime,):
        return lambda text: read_instant(text, param)
    if field.types == (Role,):
        return Role.read
    if len(field.types) == 1 and get_origin(field.types[0]) is tuple:
        return tuple
    if takes_pairs(field):
        return lambda pairs: _read_pairs(pairs, flag, param)
    return None


def takes_pairs(field: RequestField) -> bool:
    """Return whether a field is a mapping, whose option is repeated as ``NAME=VALUE``."""
    return len(field.types) == 1 and get_origin(field.types[0]) is Mapping


def _read_pairs(pairs: list[str], flag: str, param: str) -> dict[str, str]:
    """The errors omit the values, which may be personal data."""
    values = {}
    for pair in pairs:
        name, separator, value = pair.partition("=")
        if not separator:
            raise InvalidInput(f"{flag} needs an equals sign, as in {flag} NAME=VALUE", param=param)
        if name in values:
            raise InvalidInput(f"{flag} names {name} twice", param=param)
        values[name] = value
    return values

"""A command's options, derived from the request of the operation that it calls."""

import dataclasses
import enum
import re
from collections.abc import Callable, Collection, Iterable, Mapping
from datetime import datetime, timedelta
from typing import Annotated, Any, Final, Literal, get_origin

import typer

from redrive.access.declaration import declaration_of
from redrive.access.request import REQUIRED, RequestField, request_fields, to_markdown
from redrive.cli.command import IF_SET, IS_REQUIRED, OptionReader, command
from redrive.cli.help_text import FILTER_PANEL
from redrive.cli.option_readers import find_reader, takes_pairs
from redrive.cli.values import complete_destination, complete_handler
from redrive.domain.actor import Role
from redrive.domain.etags import ETag
from redrive.domain.filters import FILTER_NAMES
from redrive.domain.limits import Rate
from redrive.process.argument_types import parameter_names

_METAVARS: Final = {Rate: "RATE", datetime: "TIME", timedelta: "TIME", int: "N"}
_COMPLETIONS: Final = {"destination": complete_destination, "handler": complete_handler}


def operation_command[Function: Callable[..., int | None]](
    path: str,
    *operations: Callable[..., Any],
    without: Collection[str] = (),
    flags: Mapping[str, str] = frozendict(),
    settings: Collection[str] = (),
    ledger_wide: bool = False,
) -> Callable[[Function], Function]:
    """Like :func:`command`, with the operations' arguments as ``options``, except those that the function takes itself.

    If an operation changes state, the command gets ``--dry-run`` and the actor setting.
    """
    changes = any(declaration_of(method).changes for method in operations)
    settings = ("actor", *settings) if changes else tuple(settings)

    def register(function: Function) -> Function:
        options = operation_options(*operations, without={*without, *parameter_names(function)}, flags=flags)
        return command(path, settings=settings, options=options, ledger_wide=ledger_wide, changes=changes)(function)

    return register


def operation_options(
    *definitions: Callable[..., Any],
    without: Collection[str] = (),
    flags: Mapping[str, str] = frozendict(),
    as_text: Collection[str] = (),
) -> dict[str, Any]:
    """Return an option for each field of the operations or records, for the ``options`` argument of ``command``.

    The command gets only the options that were set, and can pass them on as keyword arguments. An option is
    required if every definition requires it, so ``--reason`` is optional in a command that also has a preview.

    Args:
        definitions: Methods of operations, or the records or ``TypedDict`` classes that they take.
        without: The fields that the command sets itself, or takes in a form of its own.
        flags: The flags that are not the field's name with hyphens, by field.
        as_text: The fields whose text the command parses itself, because it also accepts a word such as ``none``.
    """
    fields = {name: field for definition in definitions for name, field in request_fields(definition).items()}
    fields |= {name: dataclasses.replace(fields[name], annotation=str) for name in as_text}
    flag_names = {name: flags.get(name, _default_flag(field)) for name, field in fields.items()}
    required = set(fields).intersection(*map(_required_names, definitions))
    has_filters = fields.keys() >= {"tenant", "since", "until"}
    return {
        name: _option(field, flag_names, is_filter=has_filters and name in FILTER_NAMES, is_required=name in required)
        for name, field in fields.items()
        if name not in without and ETag not in field.types
    }


def _default_flag(field: RequestField) -> str:
    return "--" + field.name_without_unit.replace("_", "-")


def _required_names(definition: Callable[..., Any]) -> set[str]:
    return {name for name, field in request_fields(definition).items() if field.default is REQUIRED}


def _option(field: RequestField, flag_names: Mapping[str, str], *, is_filter: bool, is_required: bool) -> Any:
    flag, value_type = flag_names[field.name], _value_type(field)
    if value_type is bool and is_filter:
        flag = f"{flag}/--not-{flag.removeprefix('--')}"
    option = typer.Option(
        flag,
        help=_help_text(field, flag_names),
        metavar=None if value_type is bool or get_origin(value_type) is Literal else _metavar(field),
        rich_help_panel=FILTER_PANEL if is_filter else None,
        autocompletion=_COMPLETIONS.get(field.name),
    )
    reader = OptionReader(find_reader(field, flag))
    if is_required:
        return Annotated[value_type, option, IS_REQUIRED, reader]
    return Annotated[value_type | None, option, IF_SET, reader]


def _value_type(field: RequestField) -> Any:
    """Return the type that Typer parses. The operation parses durations, times and rates from their text."""
    if field.has_unit or field.types == (Role,):
        return str
    for member in field.types:
        origin = get_origin(member)
        if origin is Literal or isinstance(member, enum.EnumType):
            return member
        if isinstance(origin, type) and issubclass(origin, Iterable):
            return list[str]
    return field.types[0] if field.types in ((bool,), (int,), (float,)) else str


def _metavar(field: RequestField) -> str:
    if field.name in ("tenant", "lock", "sequence"):  # these also take an integer in Python
        return "TEXT"
    if field.has_unit:
        return "TIME"
    if takes_pairs(field):
        return "NAME=VALUE"
    if any(isinstance(member, enum.EnumType) for member in field.types):
        return field.name.upper()
    return next((metavar for member, metavar in _METAVARS.items() if member in field.types), "TEXT")


def _help_text(field: RequestField, flag_names: Mapping[str, str]) -> str:
    """Return a field's description, with the flags of the fields that it names, and its default."""
    text = re.sub(r"`([^`]*)`", lambda span: flag_names.get(span[1], span[1]), to_markdown(field.description))
    text = text.removesuffix(".")
    if get_origin(_value_type(field)) is list:
        text += "; repeatable"
    is_described = "Defaults to" in text or field.has_unit
    if type(field.default) in (int, float, str, Rate) and field.default != "" and not is_described:
        text += f" (default: {field.default})"
    return text

"""Calls an operation through its command, with a command line that is built from a case's arguments."""

import dataclasses
import functools
import json
from collections.abc import Iterator, Mapping
from datetime import datetime
from operator import attrgetter

import pytest
from tests.support.cli_rig import run
from tests.support.commands import COMMANDS
from tests.support.world import dump

from redrive.domain.limits import Gate
from redrive.errors import RedriveError
from redrive.ledger.queries.criteria import DeadLetterFilter, DeliveryFilter
from redrive.operations.filtering import to_filter_options
from redrive.webhooks.settings import DestinationSettings

RENAMED = {"ref": "secret", "most": "approve_over", "text": "search"}
"""The arguments whose option has another name."""


@dataclasses.dataclass(frozen=True)
class Refusal:
    """The code of the error with which a call was refused."""

    code: str


def command_name(template):
    """Return ``show`` for ``show --timeline``."""
    return template.partition(" -")[0]


def flatten(arguments):
    """Yield each argument as a name and a value. A record, such as a filter, stands for the fields that are set."""
    for name, value in arguments.items():
        if isinstance(value, DeadLetterFilter | DeliveryFilter):
            yield from to_filter_options(value).items()
            if ids := getattr(value, "deliveries", None):
                yield "deliveries", ids
        elif isinstance(value, Gate):
            yield value.kind.label, value.name
        elif isinstance(value, DestinationSettings):
            defaults = DestinationSettings("https://example.com/")
            names = [field.name for field in dataclasses.fields(value)]
            yield from (
                (name, getattr(value, name)) for name in names if getattr(value, name) != getattr(defaults, name)
            )
        elif name in ("selection", "filters") and dataclasses.is_dataclass(value):
            fields = [field for field in dataclasses.fields(value) if getattr(value, field.name) != field.default]
            yield from flatten({field.name: getattr(value, field.name) for field in fields})
        elif (name, value) != ("filters", None):
            yield name, value


def words(name, value):
    """Return a value as a user types it, with one word for each member of a collection."""
    if name in ("payload", "schema"):
        return [json.dumps(value)]
    if name == "wait" and isinstance(value, int):
        return [f"{value}s"]
    if name.endswith(("_us", "_s")):
        return [f"{value}{name.rpartition('_')[2]}"]
    if isinstance(value, Mapping):
        return [f"{key}={item}" for key, item in value.items()]
    if isinstance(value, list | tuple):
        return list(map(str, value))
    return [value.isoformat() if isinstance(value, datetime) else str(getattr(value, "label", value))]


def command_line(template, arguments, subject):
    """Return the words with which a command such as ``show --timeline`` passes the arguments, or None if it cannot.

    An argument goes to the parameter with its name or flag. ``subject`` is the operation's first argument, which a
    command may take as a positional parameter with another name.
    """
    command = COMMANDS[f"redrive {command_name(template)}"]
    params = getattr(command, "default_command", command).params
    by_name = {param.opts[0].lstrip("-").replace("-", "_"): param for param in params}
    by_name |= {param.name: param for param in params}
    positionals = [param for param in params if param.param_type_name == "argument"]
    if positionals and (subject not in by_name or positionals[0].required):
        by_name[subject] = positionals[0]
    values = {}
    for name, value in flatten(arguments):
        param = by_name.get(name) or by_name.get(RENAMED.get(name, name.removesuffix("_us").removesuffix("_s")))
        if param is None or param.name in values or value is None:
            return None
        values[param.name] = True if value is True else words(name, value)
    required = [param for param in params if param.required and f" {param.opts[0]}=" not in template]
    if any(param.name not in values for param in required):
        return None
    line = [*template.split(), "--output=json", *["--yes"] * ("yes" in by_name)]
    for param in params:
        value = values.get(param.name, ())
        prefix = "" if param in positionals else f"{param.opts[0]}="
        line += [param.opts[0]] if value is True else [prefix + word for word in value]
    return line


def call_command(backend, name, line):
    """Run a command. Return its refusal, or else the JSON text of each result that it got from the operation ``name``.

    There is no result if the command had no need to call the operation, as after an empty preview.
    """
    path, _, method_name = name.rpartition(".")
    service = type(attrgetter(path)(backend) if path else backend)
    method, results, errors = getattr(service, method_name), [], []

    @functools.wraps(method)
    def recorded(*args, **kwargs):
        try:
            result = method(*args, **kwargs)
            items = list(result) if isinstance(result, Iterator) else None
        except RedriveError as error:
            errors.append(error)
            raise
        results.append(dump(result if items is None else items))
        return result if items is None else iter(items)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(service, method_name, recorded)
        finished = run(*line)
    last_line = finished.err.strip().rpartition("\n")[2]
    if finished.code and last_line.startswith('{"error"'):
        return [Refusal(json.loads(last_line)["error"]["code"])]
    assert not errors, (line, errors)
    return results

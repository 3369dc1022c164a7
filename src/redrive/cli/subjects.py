"""Argument checks for the commands that act on several kinds of object."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from redrive.errors import InvalidInput
from redrive.ledger.queries.criteria import PARAMETERS


def sole_id(arguments: Sequence[str] | None, prefix: str) -> str | None:
    """Return the ID with this prefix, if there is one. Raise :class:`InvalidInput` if other IDs accompany it."""
    if not arguments or not any(argument.startswith(f"{prefix}_") for argument in arguments):
        return None
    if len(arguments) > 1:
        raise InvalidInput(
            f"{prefix}_... cannot be combined with other IDs", param="id", hint="run the command once for each ID"
        )
    return arguments[0]


def refuse_options(subject: str, options: Mapping[str, object]) -> None:
    """Raise :class:`InvalidInput` if one of ``options`` is set, because the command would ignore it for ``subject``."""
    flags = {"everything": "--all", **{parameter.field: parameter.flag for parameter in PARAMETERS}}
    for name, value in options.items():
        if value not in (None, []):
            flag = flags.get(name, f"--{name.replace('_', '-')}")
            raise InvalidInput(f"{flag} does not apply to {subject}", param=name, hint=f"remove {flag}")

"""The context in which commands call :mod:`redrive.operations`."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, cast

from redrive.cli.output import Output
from redrive.cli.session import CliSession
from redrive.ledger.queries.criteria import PARAMETERS
from redrive.operations import context
from redrive.operations.context import ManagementApis, VerbContext

_FILTERS: Final = {parameter.field: parameter for parameter in PARAMETERS}


@dataclass(frozen=True)
class CliVerbContext(VerbContext):
    """A command's call of a verb. Messages name flags, and warnings go to the command's output."""

    output: Output

    def warn(self, message: str) -> None:
        """Print a warning."""
        self.output.warn(message)

    def option(self, name: str, value: object = None) -> str:
        """Spell an option as its flag, with a value if there is one."""
        return _flag(name, value)


def _flag(name: str, value: object = None) -> str:
    if parameter := _FILTERS.get(name):
        return parameter.flag if value is None else parameter.option(value)
    flag = f"--{name.replace('_', '-')}"
    return flag if value is None else f"{flag} {value}"


def refuse_options(subject: str, options: Mapping[str, object]) -> None:
    """Raise :class:`InvalidInput` if one of ``options`` is set, because the command would ignore it for ``subject``."""
    context.refuse_options(subject, options, _flag)


def verb_context(session: CliSession) -> VerbContext:
    """Return the context of a command's call."""
    return CliVerbContext(cast("ManagementApis", session.backend()), session.actor, session.out)

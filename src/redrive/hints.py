"""The hint builder of this process, for the commands in its console pages, alert notices, logs and tracebacks."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from redrive.domain.hints import HintBuilder
from redrive.errors import RedriveError

_builders: Final = [HintBuilder()]


def current_hints() -> HintBuilder:
    """Return the builder of the running CLI command, or else that of the application's framework, if any."""
    return _builders[-1]


def set_default_program(program: str) -> None:
    """Start the commands that are suggested outside the CLI with ``program``, such as ``flask redrive``."""
    _builders[0] = HintBuilder.from_options({}, program=program)
    RedriveError._complete_hint = lambda hint: current_hints().apply(str(hint))


@contextmanager
def use_hints(builder: HintBuilder) -> Iterator[None]:
    """Make ``builder`` the current one in every thread, for the duration of the block."""
    _builders.append(builder)
    try:
        yield
    finally:
        del _builders[_builders.index(builder, 1)]  # the default builder may be equal

"""The hint builder of this process, for the commands in its console pages and alert notices."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from redrive.domain.hints import HintBuilder

_builders: Final = [HintBuilder()]


def current_hints() -> HintBuilder:
    """Return the builder of the running CLI command. Outside the CLI, the builder changes nothing."""
    return _builders[-1]


@contextmanager
def use_hints(builder: HintBuilder) -> Iterator[None]:
    """Make ``builder`` the current one in every thread, for the duration of the block."""
    _builders.append(builder)
    try:
        yield
    finally:
        _builders.remove(builder)

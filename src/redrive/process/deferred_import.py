"""Imports that a process which only enqueues never performs. Type checkers and import rules see an ordinary import::

    if TYPE_CHECKING:
        from redrive.access import lookup
    else:
        lookup = DeferredModule("redrive.access.lookup")

Annotations that refer to the module still resolve at run time.
"""

from __future__ import annotations

from functools import cache
from importlib import import_module
from types import ModuleType
from typing import Any, Final

from redrive.process.fork import FORK_LOCK

_deferred_names: Final[set[str]] = set()


class DeferredModule:
    """Stands for a module that is imported on first use. It is thread-safe."""

    __slots__ = ("_name",)

    def __init__(self, name: str) -> None:
        self._name = name
        defer_import(name)

    def __getattr__(self, attribute: str) -> Any:
        if attribute.startswith("_"):  # copy, pickle and inspect probe for these
            raise AttributeError(attribute)
        return getattr(_import_once(self._name), attribute)


@cache
def _import_once(name: str) -> ModuleType:
    with FORK_LOCK:  # a fork must not interrupt an import
        return import_module(name)


def defer_import(name: str) -> None:
    """Have workers import a module when they start."""
    _deferred_names.add(name)


def import_deferred_modules() -> None:
    """Import every deferred module, so that no job waits for an import or fails because no file can be opened."""
    imported: set[str] = set()
    while names := _deferred_names - imported:
        for name in sorted(names):
            _import_once(name)
        imported |= names

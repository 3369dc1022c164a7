"""Test utilities. ``Sandbox`` runs an application's handlers against a temporary ledger and a manual clock.

The recording receiver and the offline checker serve redrive's own tests and demos. Workers do not use this package.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from redrive.testing.clock import Clock
    from redrive.testing.inbox import SandboxReceiver
    from redrive.testing.sandbox import ANYTHING, Sandbox, UnexpectedDeadLetters

__all__ = ["ANYTHING", "Clock", "Sandbox", "SandboxReceiver", "UnexpectedDeadLetters"]

_MODULE_BY_NAME = {"Clock": "clock", "SandboxReceiver": "inbox"}


def __getattr__(name: str) -> object:
    # Import lazily, so that the pytest plugin loads the engine only if a test needs it.
    if name not in __all__:
        raise AttributeError(f"module 'redrive.testing' has no attribute {name!r}")
    from importlib import import_module

    return getattr(import_module(f"redrive.testing.{_MODULE_BY_NAME.get(name, 'sandbox')}"), name)

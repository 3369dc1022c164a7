"""Test utilities. ``Sandbox`` runs an application's handlers against a temporary ledger and a manual clock.

The recording receiver and the offline checker serve redrive's own tests and demos. Workers do not use this package.
"""

lazy from redrive.testing.clock import Clock
lazy from redrive.testing.inbox import SandboxReceiver
lazy from redrive.testing.sandbox import ANYTHING, Sandbox, UnexpectedDeadLetters

__all__ = ["ANYTHING", "Clock", "Sandbox", "SandboxReceiver", "UnexpectedDeadLetters"]

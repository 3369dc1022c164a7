"""Test utilities. ``Sandbox`` runs an application's handlers against a temporary ledger and a manual clock."""

lazy from redrive.testing.clock import Clock
lazy from redrive.testing.inbox import SandboxReceiver
lazy from redrive.testing.sandbox import ANYTHING, Sandbox, UnexpectedDeadLetters

__all__ = ["ANYTHING", "Clock", "Sandbox", "SandboxReceiver", "UnexpectedDeadLetters"]

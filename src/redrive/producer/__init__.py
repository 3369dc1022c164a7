"""Enqueuing jobs and publishing events."""

from redrive._compat import forward

__getattr__ = forward(__name__)

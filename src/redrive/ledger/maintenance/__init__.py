"""Periodic ledger maintenance, run by one elected worker."""

from redrive._compat import forward

__getattr__ = forward(__name__)

"""Limits over the REST API."""

from __future__ import annotations  # otherwise a method named list hides the builtin in annotations

from typing import Any

from redrive.client.operations import limit_scope_params
from redrive.client.records import decode_record
from redrive.client.remote import RemoteService
from redrive.domain.limits import Gate, Limit, Rate, WhenFull
from redrive.ledger.limits.limit_scopes import LimitView


class RemoteLimits(RemoteService):
    """Blocking client for :class:`~redrive.operations.limits.service.Limits`, which documents the arguments."""

    def list(self, *, actor: str = "") -> list[LimitView]:
        """List the scopes that have a limit, a block, a pause, or a circuit breaker that is not closed."""
        return [decode_record(LimitView, item) for item in self._http.acting_as(actor).pages("/limits")]

    def set(
        self, gate: Gate, *, reason: str | None = None, actor: str = "", seen: Limit | None = None, **changes: Any
    ) -> LimitView:
        """Update the given limits of a scope (``gate``) and keep the others. A value of None removes that limit.

        If ``seen`` is given, the update succeeds only if the scope still has those limits.
        """
        new_limits = {name: _encode_limit(value) for name, value in changes.items() if value is not None}
        removed_limits = [name for name, value in changes.items() if value is None]
        body = {"gate": limit_scope_params(gate), "reason": reason, "without": removed_limits, **new_limits}
        return decode_record(LimitView, self._http.acting_as(actor).if_match(_etag(seen)).post("/limits", body))

    def clear(self, gate: Gate, *, reason: str | None = None, actor: str = "", seen: Limit | None = None) -> None:
        """Remove the limits set by an operator and restore the configured ones, if any."""
        self._http.acting_as(actor).if_match(_etag(seen)).post(
            "/limits/clear", {"gate": limit_scope_params(gate), "reason": reason}
        )

    def unblock(self, gate: Gate, *, reason: str, actor: str = "") -> None:
        """Lift a block caused by a destination's responses, and close its circuit breaker."""
        self._http.acting_as(actor).post("/limits/unblock", {"gate": limit_scope_params(gate), "reason": reason})


def _etag(limit: Limit | None) -> str | None:
    return None if limit is None else f'"{limit.digest}"'


def _encode_limit(value: Any) -> Any:
    return value.label if isinstance(value, WhenFull) else str(value) if isinstance(value, Rate) else value

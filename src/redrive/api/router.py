"""The route table, shared by the server, the OpenAPI document and the authorization tests."""

from __future__ import annotations

from typing import Final

from redrive.api.route import Row as Row
from redrive.api.routes import bulk, deliveries, destinations, fleet, gates, redrives, resends, schedules, work
from redrive.api.routes import dead_letters as letters

BELOW: Final = "/api/v1"
"""Path prefix of all routes."""


def routes() -> tuple[Row, ...]:
    """Return all routes, grouped by resource."""
    modules = (work, deliveries, bulk, letters, redrives, resends, destinations, gates, schedules, fleet)
    return tuple(row for module in modules for row in module.ROUTES)

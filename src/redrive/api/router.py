"""The table of routes. The server, the OpenAPI file and the test of who may do what are made of it."""

from __future__ import annotations

from typing import Final

from redrive.api.route import Row as Row
from redrive.api.routes import dead_letters as letters
from redrive.api.routes import deliveries, destinations, fleet, gates, redrives, schedules, work

BELOW: Final = "/api/v1"
"""Where all of them are."""


def routes() -> tuple[Row, ...]:
    """All of them, by path."""
    rooms = (work, deliveries, letters, redrives, destinations, gates, schedules, fleet)
    return tuple(row for room in rooms for row in room.ROUTES)

"""Find the time zones in which an application may write to a database."""

from __future__ import annotations

import time
from typing import Final

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.cleanup.database.tables import statement, temporary_setting
from redrive.cleanup.database.zones import HOST_ZONE, UTC_ONLY, Zones

UNKNOWN_ZONE: Final = "Etc/GMT+12"
"""Stands in for a zone that cannot be determined. No zone is further behind UTC."""


def read_server_zones(db: Connection) -> Zones:
    """Return UTC, which many applications use regardless, and each other zone in which sessions start.

    SQLite has no zone, but the application that writes to it runs on this host.
    """
    if db.dialect.name != "postgresql":
        return ("UTC", HOST_ZONE) if time.timezone or time.altzone else UTC_ONLY
    with temporary_setting(db, "timezone", None):
        settings = set(db.scalars(statement("zone_settings"), {"unknown": UNKNOWN_ZONE}))
    zones = {resolve_zone(db, setting) or UNKNOWN_ZONE for setting in settings - {"UTC", "Etc/UTC"}}
    return ("UTC", *sorted(zones - {"UTC"}))


def resolve_zone(db: Connection, setting: str) -> str | None:
    """Return the zone that a ``timezone`` setting names: ``UTC`` for any alias, or None if PostgreSQL rejects it.

    A setting is not always a zone's name. For example, ``AT TIME ZONE`` would read ``-8`` as east of UTC.
    """
    try:
        with db.begin_nested(), temporary_setting(db, "timezone", setting):
            return str(db.scalar(statement("current_zone")))
    except sa.exc.DataError:
        return None

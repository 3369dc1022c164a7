"""Detection of destinations whose signing secrets have all expired. Workers defer their deliveries."""

import json

from redrive.domain.internal import destination_arguments
from redrive.ledger.tables.destinations import DestinationRow


def expired_at(destination: DestinationRow, now: int) -> int | None:
    """Return when a destination's last signing secret expired, or None if it has a current secret or no secrets."""
    return settings_expired_at(destination.settings, now)


def settings_expired_at(settings: str, now: int) -> int | None:
    """Return :func:`expired_at` for a destination's stored settings."""
    secrets = json.loads(settings).get("secrets", ())
    expiries: list[int | None] = [secret["until"] for secret in secrets]
    past_expiries = [until for until in expiries if until is not None and until <= now]
    return max(past_expiries) if past_expiries and len(past_expiries) == len(expiries) else None


def rotation_hint(tenant: str, name: str) -> str:
    """Return the instruction for giving a destination a new signing secret."""
    arguments = destination_arguments(name, tenant)
    return f"add a secret with redrive destination rotate-secret {arguments} --generate-secret FILE"

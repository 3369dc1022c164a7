"""Channels: names, such as a project's ID, by which a destination restricts itself to some of a tenant's events."""

from collections.abc import Collection
from typing import Final

from redrive.domain.values import check_slug
from redrive.errors import InvalidInput

MAX_CHANNELS: Final = 10
"""The most channels that an event, a destination or an endpoint can have."""


def read_channels(raw: object) -> tuple[str, ...]:
    """Validate a list of channels, or one channel, and return the distinct names in order. None means no channels."""
    names = () if raw is None else [raw] if isinstance(raw, str) else raw
    if not isinstance(names, list | tuple | set | frozenset):
        raise InvalidInput("channels must be a list of names", param="channels", hint='for example ["project-42"]')
    channels = sorted({check_slug(name, "channels") for name in names})
    if len(channels) > MAX_CHANNELS:
        raise InvalidInput(f"there can be at most {MAX_CHANNELS} channels", param="channels")
    return tuple(channels)


def stored_channels(channels: tuple[str, ...]) -> str | None:
    """Return the value of an event's ``channels`` column."""
    return " ".join(channels) or None


def listens_to(restriction: Collection[str], channels: Collection[str]) -> bool:
    """Return whether a destination gets an event with these channels. Without a restriction, it gets every event."""
    return not restriction or any(channel in restriction for channel in channels)

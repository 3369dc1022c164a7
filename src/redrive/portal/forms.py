"""Conversion between form fields and the arguments of ``app.endpoints(tenant)``."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta, timezone
from typing import Final

from redrive.endpoints.records import Endpoint
from redrive.errors import InvalidInput
from redrive.ledger.times import read_instant
from redrive.webhooks.endpoint_template import CatalogEntry

PERIODS: Final = {"1h": "The last hour", "24h": "The last 24 hours", "7d": "The last 7 days", "30d": "The last 30 days"}
OVERLAPS: Final = {"1h": "In 1 hour", "24h": "In 24 hours", "7d": "In 7 days", "0s": "Immediately"}
_CHECKBOX_PREFIX: Final = "event:"
_CREDENTIALS: Final = re.compile(r"^(\w+:/+)?+(?:[^/]*:.*|[^/?#]*)@", re.DOTALL)
"""Also matches in a malformed URL, such as one without a scheme or with a slash in its password."""


@dataclass(frozen=True, slots=True)
class EndpointForm:
    """The fields of the form that adds or edits an endpoint."""

    url: str = ""
    description: str = ""
    all_events: bool = True
    checked: tuple[str, ...] = ()
    """The selected event types of the catalog."""
    patterns: str = ""
    """Other event types and patterns, separated by commas."""
    password_hidden: bool = False
    """Whether credentials that the customer typed were removed from ``url``."""
    channel_text: str = ""
    """The channels, separated by commas."""

    @classmethod
    def of(cls, endpoint: Endpoint, catalog: Sequence[CatalogEntry]) -> EndpointForm:
        """Fill in the form with an endpoint's settings."""
        names = {entry.name for entry in catalog}
        checked = tuple(name for name in endpoint.event_types if name in names)
        patterns = ", ".join(name for name in endpoint.event_types if name not in names)
        return cls(
            endpoint.url,
            endpoint.description,
            not endpoint.event_types,
            checked,
            patterns,
            channel_text=", ".join(endpoint.channels),
        )

    @classmethod
    def read(cls, form: Mapping[str, str]) -> EndpointForm:
        """Read the posted form, without validating it."""
        checked = tuple(name.removeprefix(_CHECKBOX_PREFIX) for name in form if name.startswith(_CHECKBOX_PREFIX))
        url, description = form.get("url", "").strip(), form.get("description", "")
        return cls(
            url,
            description,
            form.get("events") != "selected",
            checked,
            form.get("patterns", ""),
            channel_text=form.get("channels", ""),
        )

    def without_password(self) -> EndpointForm:
        """Return a copy that is safe to show again."""
        url = _CREDENTIALS.sub(r"\1***@", self.url)
        return replace(self, url=url, password_hidden=url != self.url)

    def channels(self) -> list[str]:
        """Return the channels, which are empty for all events."""
        return self.channel_text.replace(",", " ").split()

    def event_types(self) -> list[str]:
        """Return the subscriptions, which are empty for all events. Raises :class:`InvalidInput` if none is chosen."""
        if self.all_events:
            return []
        if selected := [*self.checked, *self.patterns.replace(",", " ").split()]:
            return selected
        raise InvalidInput("select at least one event type, or choose all events", param="event_types")


def read_since(form: Mapping[str, str]) -> datetime | str:
    """Return the start of the period to recover. A typed time is in UTC, unless portal.js has sent its offset."""
    if (period := form.get("period", "")) in PERIODS:
        return period
    try:
        zone = timezone(-timedelta(minutes=int(form.get("utc_offset") or 0)))
        since = read_instant(form.get("since", ""), "since", zone=zone).astimezone(UTC)
    except InvalidInput, ValueError, OverflowError:
        raise InvalidInput("enter a complete date and time", param="since") from None
    if since > datetime.now(UTC):
        raise InvalidInput("enter a time in the past", param="since")
    return max(since, datetime(2000, 1, 1, tzinfo=UTC))


def read_overlap(form: Mapping[str, str]) -> str:
    """Return the time for which the previous secret keeps signing."""
    if (overlap := form.get("overlap", "")) not in OVERLAPS:
        raise InvalidInput("choose when the current secret expires", param="overlap")
    return overlap

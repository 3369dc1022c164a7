"""Conversion between form fields and the arguments of ``app.endpoints(tenant)``."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta, timezone
from typing import Final

from redrive.domain.etags import ETag
from redrive.endpoints.records import STATUSES, Endpoint
from redrive.errors import InvalidInput
from redrive.ledger.times import read_instant
from redrive.portal.formatting import selected_types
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
        selected = selected_types(endpoint.event_types)
        checked = tuple(name for name in selected if name in names)
        patterns = ", ".join(name for name in selected if name not in names)
        return cls(
            endpoint.url,
            endpoint.description,
            not selected,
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
            password_hidden="password_hidden" in form,
            channel_text=form.get("channels", ""),
        )

    def channels(self) -> list[str]:
        """Return the channels, which are empty for all events."""
        return self.channel_text.replace(",", " ").split()

    def event_types(self) -> list[str]:
        """Return the subscriptions."""
        return ["*"] if self.all_events else [*self.checked, *self.patterns.replace(",", " ").split()]


def without_secrets(form: Mapping[str, str]) -> dict[str, str]:
    """Return the fields that are safe to show again, which excludes a header's value and a URL's credentials."""
    fields = {name: value for name, value in form.items() if name != "value"}
    typed_url = form.get("url", "").strip()
    if (url := _CREDENTIALS.sub(r"\1***@", typed_url)) != typed_url:
        fields |= {"url": url, "password_hidden": "yes"}
    return fields


def read_etag(form: Mapping[str, str]) -> ETag | None:
    """Return the version of the endpoint that the form's page showed."""
    return ETag(form["etag"]) if form.get("etag") else None


def read_filters(query: Mapping[str, str]) -> dict[str, str]:
    """Return the filters of a list of deliveries that are set, as the parameters that each of its links keeps."""
    names = ["event_id", "event_type"]
    if query.get("status") in STATUSES:
        names.append("status")
    if query.get("period") in PERIODS:
        names.append("period")
    elif query.get("period") == "custom":
        names += ["period", "since", "since_offset", "until", "until_offset"]
    return {name: value for name in names if (value := query.get(name, "").strip())}


def read_period(filters: Mapping[str, str]) -> tuple[datetime | str | None, datetime | None]:
    """Return the start and the exclusive end of the filters' period, which includes the minute typed as its end."""
    if filters.get("period") in PERIODS:
        return filters["period"], None
    since = _read_time(filters, "since") if "since" in filters else None
    return since, _read_time(filters, "until") + timedelta(minutes=1) if "until" in filters else None


def read_since(form: Mapping[str, str]) -> datetime | str:
    """Return the start of the period to recover."""
    if (period := form.get("period", "")) in PERIODS:
        return period
    since = _read_time(form, "since")
    if since > datetime.now(UTC):
        raise InvalidInput("enter a time in the past", param="since")
    return since


def _read_time(fields: Mapping[str, str], name: str) -> datetime:
    """Read a typed time, which is in UTC unless portal.js has sent its offset."""
    try:
        zone = timezone(-timedelta(minutes=int(fields.get(f"{name}_offset") or 0)))
        moment = read_instant(fields.get(name, ""), name, zone=zone).astimezone(UTC)
    except InvalidInput, ValueError, OverflowError:
        raise InvalidInput("enter a complete date and time", param=name) from None
    return min(max(moment, datetime(2000, 1, 1, tzinfo=UTC)), datetime(2200, 1, 1, tzinfo=UTC))


def read_overlap(form: Mapping[str, str]) -> str:
    """Return the time for which the previous secret keeps signing."""
    if (overlap := form.get("overlap", "")) not in OVERLAPS:
        raise InvalidInput("choose when the current secret expires", param="overlap")
    return overlap

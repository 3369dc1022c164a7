"""Destination URLs as API clients see them: without the path, which may contain a token."""

from __future__ import annotations

from typing import Final, Self

from redrive.webhooks.settings import DestinationSettings
from redrive.webhooks.url import parse_url

_HIDDEN_PATH: Final = "/..."


class MaskedUrl(str):
    """A masked URL, with the ETag of the settings that it was read with. The ETag covers the hidden path too."""

    etag: str

    @classmethod
    def of(cls, origin: str, etag: str) -> Self:
        """Build the URL from the ``origin`` and ``etag`` of an API response."""
        url = cls(origin + _HIDDEN_PATH)
        url.etag = etag
        return url


def etag_of(settings: DestinationSettings) -> str:
    """Return the ETag of settings, whether they were read from the ledger or from the API."""
    return settings.url.etag if isinstance(settings.url, MaskedUrl) else f'"{settings.digest()}"'


def mask(url: str) -> str:
    """Return a URL's origin followed by a placeholder for its path."""
    return parse_url(url).origin + _HIDDEN_PATH


def is_masked(url: str) -> bool:
    """Return whether a URL is a result of :func:`mask`."""
    return url == mask(url)

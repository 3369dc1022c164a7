"""Destination URLs as API clients see them: without the path, which may contain a token."""

from typing import Final, Self

from redrive.domain.identity import is_id
from redrive.errors import InvalidInput
from redrive.webhooks.url import parse_url

_HIDDEN_PATH: Final = "/..."


class MaskedUrl(str):
    """A masked URL, with the ETag of the settings that it was read with. The ETag covers the hidden path too."""

    destination_id: str
    etag: str

    @classmethod
    def of(cls, destination_id: str, origin: str, etag: str) -> Self:
        """Build the URL from the fields of an API response."""
        url = cls(origin + _HIDDEN_PATH)
        url.destination_id, url.etag = destination_id, etag
        return url

    def to_request(self) -> str:
        """Return the URL with its destination's ID, so that the server can refuse it for another destination."""
        return f"{self}#{self.destination_id}"

    @classmethod
    def from_request(cls, text: str) -> str:
        """Undo :meth:`to_request`. Any other URL is returned unchanged."""
        origin, separator, destination_id = text.rpartition(f"{_HIDDEN_PATH}#")
        return cls.of(destination_id, origin, etag="") if separator and is_id(destination_id) else text


def mask(url: str) -> str:
    """Return a URL's origin followed by a placeholder for its path."""
    return parse_url(url).origin + _HIDDEN_PATH


def is_masked(url: str) -> bool:
    """Return whether a URL is a result of :func:`mask`, or was built by appending to one."""
    return url.startswith(mask(url))


def check_source(url: str, destination_id: str) -> None:
    """Raise :class:`InvalidInput` if ``url`` stands for the hidden URL of another destination."""
    if isinstance(url, MaskedUrl) and url.destination_id != destination_id:
        raise incomplete_url()


def incomplete_url() -> InvalidInput:
    """Return the error for a masked URL that cannot be restored."""
    return InvalidInput(
        "the URL contains /..., which stands for a path that the API hides",
        param="url",
        hint="set the complete URL, for example with dataclasses.replace(settings, url=...)",
    )

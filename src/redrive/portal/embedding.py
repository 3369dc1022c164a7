"""The pages that may show the portal in a frame."""

import logging
import re
from collections.abc import Mapping, Sequence
from typing import Final

from redrive.errors import ConfigError

_log = logging.getLogger("redrive.portal")
_SELF: Final = "self"
_ORIGIN: Final = re.compile(r"https?://[a-z0-9-]+(\.[a-z0-9-]+)*(:[0-9]{1,5})?", re.IGNORECASE)


class Embedding:
    """The origins of the application's own pages, which may embed the portal if they are on its site."""

    def __init__(self, origins: Sequence[str]) -> None:
        if not isinstance(origins, list | tuple):
            raise ConfigError(
                'embed_origins must be a list, such as ["https://app.example.com"]', param="embed_origins"
            )
        for origin in origins:
            if origin != _SELF and not (isinstance(origin, str) and _ORIGIN.fullmatch(origin)):
                raise ConfigError(
                    f"embed_origins contains {origin!r}, which is not an origin; "
                    'write "self", or a scheme and host such as "https://app.example.com", without a path or wildcard',
                    param="embed_origins",
                )
        self._sources = tuple(f"'{_SELF}'" if origin == _SELF else origin for origin in origins)
        self._has_warned = False

    def frame_ancestors(self, headers: Mapping[str, str]) -> Sequence[str]:
        """Return the Content Security Policy sources that may frame the response to a request.

        Only the browser knows which hosts belong to one site, so a listed origin on another site is refused here.
        """
        if not (self._sources and is_framed(headers) and headers.get("sec-fetch-site") == "cross-site"):
            return self._sources
        if not self._has_warned:
            self._has_warned = True
            _log.warning(
                "refused to show the portal in a frame on another site; embed_origins works only for pages with the "
                "portal's scheme and registrable domain, such as app.example.com and webhooks.example.com"
            )
        return ()


def is_framed(headers: Mapping[str, str]) -> bool:
    """Return whether a browser has requested the page for a frame. Browsers send this only to HTTPS and localhost."""
    return headers.get("sec-fetch-dest") in ("iframe", "frame")

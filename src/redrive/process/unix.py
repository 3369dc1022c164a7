"""The platform limit: everything that opens a ledger needs a Unix system."""

import os
from typing import Final

from redrive.errors import ConfigError

IS_UNIX: Final = hasattr(os, "register_at_fork")


def require_unix(feature: str) -> None:
    """Raise :class:`ConfigError` unless this is a Unix system. ``feature`` names what the caller needs it for."""
    if not IS_UNIX:
        raise ConfigError(
            f"{feature} is not supported on Windows; it needs Linux, macOS or another Unix system",
            hint="use WSL, or a server's REST API through redrive.client.Client or its URL in REDRIVE_LEDGER",
        )

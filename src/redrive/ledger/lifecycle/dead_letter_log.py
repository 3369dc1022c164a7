"""The log of dead letters."""

from __future__ import annotations

import logging
import threading
import time
from typing import Final

from redrive.domain.identity import to_text

MOST: Final = 100
"""Lines in one minute: when everything fails, the log says so without drowning all else."""
_log = logging.getLogger("redrive.dead")


class Deaths:
    """Names each dead letter, up to :data:`MOST` a minute; then it says once that there are more."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._since = 0.0
        self._told = 0

    def tell(self, delivery_id: bytes, handler: str, cause: str, last: str) -> None:
        """A delivery is dead; call it once that is durable."""
        with self._lock:
            if time.monotonic() - self._since >= 60:
                self._since, self._told = time.monotonic(), 0
            self._told += 1
            told = self._told
        if told <= MOST:
            delivery = to_text("dlv", delivery_id)
            _log.warning("%s is a dead letter: handler %s, %s, last %s", delivery, handler, cause, last)
        elif told == MOST + 1:
            _log.warning("more than %d dead letters in a minute; see all: redrive dead count", MOST)


DEATHS: Final = Deaths()
"""This process's."""

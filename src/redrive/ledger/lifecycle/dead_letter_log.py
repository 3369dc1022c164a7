"""Rate-limited logging of new dead letters."""

import logging
import threading
import time
from typing import Final

from redrive.domain.identity import to_text
lazy from redrive import logs

MAX_LINES_PER_MINUTE: Final = 100
"""Maximum log lines per minute, so that an outage does not flood the log."""
_log = logging.getLogger("redrive.dead")


class DeadLetterLogger:
    """A logger that reports up to :data:`MAX_LINES_PER_MINUTE` dead letters a minute, then one warning that there are
    more.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._since = 0.0
        """The monotonic start time of the current one-minute window, in which log lines are limited."""
        self._count = 0
        """The number of dead letters in that window, whether logged or not."""

    def log(
        self,
        delivery_id: bytes,
        handler: str,
        cause: str,
        last: str,
        has_failure_line: bool = False,
        tenant: str = "",
        destination: str = "",
    ) -> None:
        """Log a new dead letter. Call this after it is committed."""
        with self._lock:
            if time.monotonic() - self._since >= 60:
                self._since, self._count = time.monotonic(), 0
            self._count += 1
            count = self._count
        if count <= MAX_LINES_PER_MINUTE:
            delivery = to_text("dlv", delivery_id)
            extra = {logs.IS_SUPERSEDED: has_failure_line}
            last += f", tenant {tenant}" if tenant else ""
            last += f", destination {destination}" if destination else ""
            _log.warning("%s is a dead letter: handler %s, %s, last %s", delivery, handler, cause, last, extra=extra)
        elif count == MAX_LINES_PER_MINUTE + 1:
            _log.warning(
                "more than %d dead letters in a minute; for totals, run: redrive dead count", MAX_LINES_PER_MINUTE
            )

    @property
    def is_silent(self) -> bool:
        """Whether this minute's limit has been reached."""
        return self._count > MAX_LINES_PER_MINUTE and time.monotonic() - self._since < 60


DEAD_LETTER_LOGGER: Final = DeadLetterLogger()
"""The process-wide dead-letter logger."""

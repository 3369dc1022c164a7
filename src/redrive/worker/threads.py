"""Threads for sync handlers."""

from __future__ import annotations

from redrive.process.threads import DaemonExecutor


class Threads(DaemonExecutor):
    """A handler that never returns must not keep a drained process from ending."""

    def close(self) -> None:
        """Start nothing more; threads end when what they run has returned."""
        self.shutdown(wait=False, cancel_futures=True)

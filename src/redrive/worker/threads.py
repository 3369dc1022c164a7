"""Threads for sync handlers."""

from redrive.process.threads import DaemonExecutor


class Threads(DaemonExecutor):
    """A daemon thread pool, so that a hung handler cannot prevent a drained process from exiting."""

    runs_application_code = True

    def close(self) -> None:
        """Cancel queued calls without waiting for running ones."""
        self.shutdown(wait=False, cancel_futures=True)

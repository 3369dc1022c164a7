"""List the replays that may still send dead letters."""

from collections.abc import Iterator
from typing import Final

from redrive.cli.session import CliSession
lazy from redrive.ledger.tables.replay_plans import ReplayView

_PAGE_SIZE: Final = 500


def all_replays(session: CliSession) -> Iterator[ReplayView]:
    """Yield every replay, newest first. A slow or halted replay can be older than any number of finished ones."""
    plans = session.backend().plans
    page = plans.list(limit=_PAGE_SIZE)
    yield from page
    while len(page) == _PAGE_SIZE:
        page = plans.list(after=page[-1].id, limit=_PAGE_SIZE)
        yield from page

"""The checks that precede a change of a ledger's environment or location. They only read, and accept any format."""

import time
from collections.abc import Callable
from typing import Final, NamedTuple

from redrive.domain.ports import MAX_HEARTBEAT_INTERVAL_S
from redrive.domain.units import SECOND
from redrive.errors import Conflict
from redrive.ledger import opening
from redrive.ledger.migrate import Progress
from redrive.ledger.sqlite.clock import wall_us
from redrive.ledger.statements import ledger_now, sql
from redrive.ledger.tables.location import adds_location, is_copy
from redrive.ledger.tx import Tx

SILENCE_US: Final = int(2 * MAX_HEARTBEAT_INTERVAL_S + 5) * SECOND
"""Time within which every live worker writes a heartbeat, even an idle one that skips every second beat."""
_POLL_S: Final = 0.25
_MAX_NAMED_WORKERS: Final = 5


class WorkerHeartbeat(NamedTuple):
    """The latest heartbeat of a worker that has not reported a shutdown."""

    seen_at: int
    worker: str
    host: str
    pid: int


class HeartbeatBaseline(NamedTuple):
    """The heartbeats since a ledger time. A copy inherits them, so only a further one shows that a worker is alive."""

    since: int
    heartbeats: frozenset[WorkerHeartbeat]

    def refuse_live_workers(self, tx: Tx, where: str) -> frozenset[WorkerHeartbeat]:
        """Raise :class:`Conflict` if there is a further heartbeat. Return those whose workers have not stopped."""
        heartbeats = _read_heartbeats(tx, self.since)
        if live := sorted(heartbeats - self.heartbeats):
            names = ", ".join(f"PID {beat.pid} on {beat.host}" for beat in live[:_MAX_NAMED_WORKERS])
            raise Conflict(
                f"workers are using ledger {where}: {names}",
                param="ledger",
                hint="check that this is the intended database; if it is, stop its workers and try again",
            )
        return heartbeats


def _read_heartbeats(tx: Tx, since: int) -> frozenset[WorkerHeartbeat]:
    return frozenset(map(WorkerHeartbeat._make, tx.rows(sql("adoption_heartbeats"), (since,))))


def wait_for_silence(url: str, where: str, clock: Callable[[], int] | None, progress: Progress) -> HeartbeatBaseline:
    """Watch the recent heartbeats until they expire. Raise :class:`Conflict` as soon as a worker sends another.

    A known copy needs no wait, because no worker runs on it.
    """
    timer = clock or (lambda: time.monotonic_ns() // 1000)
    is_known_copy = read_is_copy(url)
    with opening.unchecked_reader(url) as tx:
        # An unmigrated SQLite ledger stores its time elsewhere. The host's time is never later, so it misses no worker.
        now = wall_us() if tx.dialect == "sqlite" else ledger_now(tx, wall_us())
        since = (clock() if clock else now) - SILENCE_US
        baseline = HeartbeatBaseline(since, _read_heartbeats(tx, since))
        if is_known_copy or not baseline.heartbeats:
            return baseline
        wait_us = min(max(baseline.heartbeats).seen_at - since, SILENCE_US)  # the source's clock may be ahead
        deadline = timer() + wait_us
        progress(f"waiting up to {wait_us // SECOND + 1} seconds to confirm that the ledger's workers are not running")
        while True:
            has_expired = timer() > deadline
            if not baseline.refuse_live_workers(tx, where) or has_expired:
                return baseline
            time.sleep(_POLL_S)


def read_is_copy(url: str) -> bool | None:
    """Return whether the ledger is a copy, or None if it is from a release that did not record its location."""
    if adds_location(opening.pending_migrations(url).todo):
        return None
    with opening.unchecked_reader(url) as tx:
        return is_copy(tx)


def original_error(problem: str, environment: str) -> Conflict:
    """Return the error for a database that is not known to be a copy."""
    return Conflict(
        f"{problem}, so it may be {environment}'s own",
        param="force",
        hint="nothing was changed; check the URL. If you are certain that this is a copy, such as a physical clone or "
        "a disk snapshot, pass --force",
    )


def possible_copy_error(where: str, environment: str) -> Conflict:
    """Return the error for a ledger that is not known to be the original."""
    return Conflict(
        f"ledger {where} may be a copy, which would repeat the jobs and webhooks of {environment}",
        param="force",
        hint="nothing was changed; for a copy, use ledger adopt instead. If you are certain that this is the only "
        "ledger with this work, pass --force",
    )

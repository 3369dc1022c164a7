"""What the ledger itself knows to have changed since deliveries died: it shows that they are worth trying again."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from redrive.ledger.records import Record
from redrive.ledger.statements import sql
from redrive.ledger.stats import fleet
from redrive.ledger.stats.fleet import ListedWorker
from redrive.ledger.tables import destinations as registry
from redrive.ledger.tables.redrives import RedriveView
from redrive.ledger.times import utc
from redrive.ledger.tx import Tx

RESTARTED: Final = "restarted"
"""The name of evidence that shows only that a worker was started, perhaps with newer code."""


@dataclass(frozen=True, slots=True)
class Evidence(Record):
    """One thing that shows, or fails to show, that it is worth trying again."""

    name: str
    ok: bool
    text: str
    destination: str = ""
    """Which one it is about, as in ``Survey.destinations``."""


class Died(NamedTuple):
    """What one destination's dead letters have to be compared with to find a change. A plan stores it as JSON."""

    destination: str
    name: str
    """As in ``Survey.destinations``."""
    newest_at: int
    """When the newest of them died."""
    failed_in: Mapping[str, Sequence[str | None]]
    """Their handlers, each with the versions of the application in which its deliveries failed last."""


def evidence(tx: Tx, now: int, died: Iterable[Died]) -> Iterator[Evidence]:
    """What has changed for each destination since its newest dead letter."""
    workers = [worker for worker in fleet.workers(tx, now) if not worker.silent]
    for destination, name, since, failed_in in died:
        registered = registry.find(tx, destination) is not None
        # The audit, and not when it was last updated: to disable a destination and enable it again mends nothing.
        changes = tx.rows(sql("audit_newest"), (destination, "destination.change", since))
        tested = registry.last_test(tx, destination, since)
        if registered and changes:
            changed_at = changes[0][0]
            text = f"destination {name} was changed at {utc(changed_at)}"
            yield Evidence("changed", tested is None or tested.works or changed_at > tested.at, text, name)
        if tested is not None:
            ended = "succeeded" if tested.works else "failed"
            yield Evidence("tested", tested.works, f"a test of {name} at {utc(tested.at)} {ended}", name)
        if not registered:
            found = [_newer_code(workers, handler, since, then) for handler, then in failed_in.items()]
            ok = all(one is not None and one.ok for one in found)
            yield from (replace(one, ok=ok, destination=name) for one in found if one is not None)


def without_change(destinations: Iterable[str], found: Iterable[Evidence], *, restart_counts: bool) -> list[str]:
    """Destinations for which nothing shows a change. A worker's start counts as one only with ``restart_counts``:
    workers are restarted every night, and that mends nothing.
    """
    shown = {one.destination for one in found if one.ok and (restart_counts or one.name != RESTARTED)}
    return sorted(set(destinations) - shown)


def unmended(tx: Tx, now: int, view: RedriveView) -> list[str]:
    """Destinations of a redrive without a change since their newest dead letters, and since the redrive halted itself,
    if it has: what was changed before that has mended nothing.
    """
    halted_at = view.decided_at or 0 if view.decided_by == "redrive" else 0
    died = [Died(*one) for one in view.shown.get("died", ())]
    since = [one._replace(newest_at=max(one.newest_at, halted_at)) for one in died]
    return without_change(view.shown.get("destinations", ()), evidence(tx, now, since), restart_counts=False)


def _newer_code(
    workers: Iterable[ListedWorker], handler: str, since: int, failed_in: Collection[str | None]
) -> Evidence | None:
    """Whether a handler runs in another version of the application than those in which it failed.

    If workers were not told their version, only a start since then can show newer code. None: nothing does.
    """
    knowing = [worker for worker in workers if handler in dict(worker.routes)]
    now, then = {worker.app_version for worker in knowing}, set(failed_in)
    if now and then and None not in now | then:
        failed = ", ".join(sorted(map(str, then)))
        if now & then:
            return Evidence("deployed", False, f"{handler} still runs in a version in which they failed: {failed}")
        runs = ", ".join(sorted(map(str, now)))
        return Evidence("deployed", True, f"{handler} now runs in version {runs}; they failed in {failed}")
    started = max((worker.started_at for worker in knowing), default=0)
    if started <= since:
        return None
    text = f"a worker that executes {handler} started at {utc(started)}, perhaps with newer code"
    return Evidence(RESTARTED, True, text)

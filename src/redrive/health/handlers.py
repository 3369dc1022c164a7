"""Statistics, backlog and workers by handler. They cover all tenants, so restricted actors cannot read them."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from redrive.domain.actor import Role, require_permission
from redrive.domain.handlers import executor_of
from redrive.domain.values import check_label
from redrive.ledger.base import Ledger
from redrive.ledger.statements import ledger_now
from redrive.ledger.stats import fleet, handler_history
from redrive.ledger.stats.fleet import ListedWorker
from redrive.ledger.stats.handler_backlog import Backlogs, HandlerBacklog
from redrive.ledger.stats.handler_history import AttemptStatistics, HandlerActivity, PeriodRange
from redrive.ledger.stats.hangs import find_hangs
from redrive.ledger.tx import Tx


@dataclass(frozen=True, slots=True)
class HandlerSummary:
    """A handler's entry in the list of handlers."""

    name: str
    activity: HandlerActivity
    backlog: HandlerBacklog
    workers: Sequence[ListedWorker]
    """The live workers that run the handler."""
    is_stalled: bool = False


@dataclass(frozen=True, slots=True)
class HandlerDetail:
    """One handler's history over a range, with its current backlog and live workers."""

    name: str
    span: PeriodRange
    total: AttemptStatistics
    periods: Sequence[AttemptStatistics]
    backlog: HandlerBacklog
    workers: Sequence[ListedWorker]


class HandlerStatistics:
    """Bounded queries about handlers. Methods block, and ``window_us`` is the length of a range that ends now.

    Raises:
        Forbidden: The actor is restricted to some tenants or event types.
    """

    def __init__(self, ledger: Ledger, actor: str = "library") -> None:
        require_permission(actor, Role.VIEWER, "view handlers", None)
        self._ledger = ledger

    def throughput(self, window_us: int) -> tuple[PeriodRange, list[tuple[int, int]]]:
        """Return the range, and the (succeeded, failed) attempts of all handlers in each of its periods."""
        return self._read(window_us, lambda tx, now, span: (span, handler_history.read_throughput(tx, span)))

    def summaries(self, window_us: int) -> list[HandlerSummary]:
        """List the handlers that have attempts, a backlog or a live worker: stalled, then failing, then busiest."""

        def query(tx: Tx, now: int, span: PeriodRange) -> list[HandlerSummary]:
            activity, backlogs, workers = handler_history.read_activity(tx, span), Backlogs(tx, now), _workers(tx, now)
            stalled = {hang.handler for hang in find_hangs(tx, now)}
            return [
                HandlerSummary(
                    name,
                    activity.get(name, HandlerActivity()),
                    backlogs.of(name),
                    workers.get(executor_of(name), ()),
                    is_stalled=name in stalled,
                )
                for name in activity.keys() | backlogs.handlers | workers.keys()
            ]

        return sorted(
            self._read(window_us, query),
            key=lambda summary: (
                not summary.is_stalled,
                -summary.activity.failed,
                -summary.activity.succeeded,
                summary.name,
            ),
        )

    def detail(self, handler: str, window_us: int) -> HandlerDetail:
        """Return one handler's statistics. They are empty for an unknown handler."""
        check_label(handler, "handler")

        def query(tx: Tx, now: int, span: PeriodRange) -> HandlerDetail:
            total, periods = handler_history.read_history(tx, span, handler)
            backlog = Backlogs(tx, now, handler).of(handler)
            return HandlerDetail(
                handler, span, total, periods, backlog, _workers(tx, now).get(executor_of(handler), ())
            )

        return self._read(window_us, query)

    def _read[T](self, window_us: int, query: Callable[[Tx, int, PeriodRange], T]) -> T:
        estimate = self._ledger.estimate()

        def run(tx: Tx) -> T:
            now = ledger_now(tx, estimate)
            return query(tx, now, PeriodRange.ending_at(now, window_us))

        return self._ledger.read_sync(run)


def _workers(tx: Tx, now: int) -> dict[str, list[ListedWorker]]:
    """Return the live workers of each handler."""
    by_handler: dict[str, list[ListedWorker]] = {}
    for worker in fleet.list_workers(tx, now):
        for handler in {handler for handler, _ in worker.routes}:
            by_handler.setdefault(handler, []).append(worker)
    return by_handler

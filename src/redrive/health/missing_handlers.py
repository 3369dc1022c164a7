"""The check for jobs and schedules whose task or handler was renamed or removed."""

from collections.abc import Callable, Collection, Iterator

from redrive.domain.handlers import ALERT, QUEUE_PREFIX, SWEEPS, WEBHOOK, executor_of
from redrive.domain.spelling import did_you_mean
from redrive.ledger.base import Ledger
from redrive.ledger.checks import CheckResult, warning
from redrive.ledger.stats import fleet
from redrive.ledger.stats.handler_backlog import Backlogs
from redrive.ledger.tables import tenant_schedules
from redrive.ledger.tx import Tx


def check_handlers(ledger: Ledger, load_handlers: Callable[[], Collection[str] | None]) -> Iterator[CheckResult]:
    """Yield a warning for each missing handler that has waiting jobs or tenants' schedules.

    ``load_handlers`` returns the application's handler names. If it returns None, the running workers' handlers are
    used instead. A handler of another application's running worker is not missing.
    """
    now = ledger.estimate()

    def query(tx: Tx) -> tuple[Backlogs, set[str], list[set[str]]]:
        workers = [
            {name for name, _ in worker.routes if not _is_built_in(name)} for worker in fleet.list_workers(tx, now)
        ]
        return Backlogs(tx, now), set(tenant_schedules.check_times(tx)), workers

    backlogs, scheduled, workers = ledger.read_sync(query)
    pending = {name for name in backlogs.handlers if backlogs.of(name).waiting.count or backlogs.of(name).held.count}
    needed = {name for name in pending | scheduled if not _is_built_in(name)}
    if not needed:
        return
    if (known := load_handlers()) is not None:
        problem = "the application has no such task or handler"
    elif workers:
        known, problem = set().union(*workers), "no running worker has this task or handler"
    else:
        return
    foreign = {name for handlers in workers if handlers.isdisjoint(known) for name in handlers}
    for name in sorted(needed - foreign - set(known)):
        backlog = backlogs.of(name)
        moved = [other for other in known if other.rpartition(".")[2] == name.rpartition(".")[2]]
        suggestion = f"did you mean {min(moved)}?" if moved else did_you_mean(name, sorted(known), "")
        restore = f'{suggestion} if it was renamed, register the old name too, with @app.task(name="{name}")'.strip()
        if name in pending:
            counts = f"{backlog.waiting} waiting" + (f" and {backlog.held} held" if backlog.held.count else "")
            advice = (
                f"{restore}; if another application has it, start that worker; "
                f"if it was removed, run: redrive cancel --handler {name} --reason TEXT"
            )
            if any(name in handlers for handlers in workers):
                advice = f"a running worker has it, so ignore this if it belongs to another application; {restore}"
            yield warning("handlers", f"{name}: {counts}, but {problem}", advice)
        if name in scheduled:
            advice = f"{restore}; or change or delete the schedules, which redrive schedule list shows"
            yield warning("schedules", f"{name}: tenants' schedules run it, but {problem}", advice)


def _is_built_in(handler: str) -> bool:
    return executor_of(handler) in (WEBHOOK, ALERT) or handler in SWEEPS or handler.startswith(QUEUE_PREFIX)

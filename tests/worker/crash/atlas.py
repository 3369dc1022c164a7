"""Generate ``docs/crash-atlas.md`` from recorded runs: ``python -m tests.worker.crash.atlas``."""

import re
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from tests.support.services.postgres import PostgresServer
from tests.worker.crash.conftest import databases
from tests.worker.crash.rig import ROOT
from tests.worker.crash.scenario import Scenario
from tests.worker.crash.story import JOB, RUNS, WEBHOOK, CrashRun, CrashRuns, DeliverySnapshot, run_all_crashes

from redrive.process.failpoint import NAMES

PAGE: Final = ROOT / "docs" / "crash-atlas.md"

FAILPOINT_DESCRIPTIONS: Final = {
    "enqueue.before_commit": "after the producer wrote the delivery, but before it committed",
    "enqueue.after_commit": "after the producer committed, but before the call returned",
    "reserve.before_commit": "after the worker wrote the attempt and its lease, but before it committed",
    "reserve.after_commit": "after the worker committed the lease, but before it dispatched the attempt",
    "execute.before": "before the handler was called",
    "connect.before": "after the request was signed, but before a connection was acquired",
    "send.before": "on an open connection, just before the request was written",
    "send.after": "after the complete response was received",
    "receive.head": "after the response headers were parsed, but before the body was read",
    "execute.after": "after the handler returned, but before the outcome was written",
    "close.before_commit": "after the worker wrote the outcome, but before it committed",
    "close.after_commit": "after the outcome was committed, but before the worker learned of the commit",
    "close_in.before_commit": "after the handler wrote its effect and outcome in one transaction, "
    "but before it committed",
    "extend.before_commit": "after the heartbeat extended a lease, but before it committed",
    "reap.before_commit": "after the reaper reclaimed another worker's expired lease, but before it committed",
    "reap.after_commit": "after the reaper reclaimed another worker's expired lease and committed",
}
"""The location of each failpoint."""

_INTRO: Final = """# Crash atlas

This page shows how a delivery recovers when its process is killed with SIGKILL. The summary has the result of a
crash at each *failpoint*, a named location in the code, and the later sections have each run's measurements.

For example, suppose that a receiver processes a webhook and responds with 200, but the worker dies before it records
the outcome ([close.before_commit](#close-before-commit)). The attempt is already in the ledger, which recorded it
before the request was sent. When the lease expires, another worker's reaper records the outcome as `unknown` with the
category `worker_lost`. The webhook is sent again with the same delivery ID, so the receiver can deduplicate it.

## Method

1. Start a receiver in a separate process. It logs each request before it responds.
2. Run only webhooks or only jobs, with a {lease:g} s lease (6 s for `extend.before_commit`). Kill the process
   when it first reaches the failpoint.
3. Read the ledger and the logs of the receiver and handlers.
4. Enqueue the rest of {events} events and {jobs} jobs, and run a new worker until all of them finish.
5. Compare the logs with the ledger, and run `redrive ledger verify`. Both checks passed after every run: no
   delivery was lost, exceeded its budget, was attempted early or had an unexplained duplicate.

When you read the results:

- Every run includes two intentional dead letters (a 400 response and a rejected job) and one intentional unknown
  outcome (a request that gets no response). All other deliveries succeeded, including the one that crashed.
- *All activity* is listed only if several attempts reached the receiver or handler.
- A duplicate is *explained* if an earlier attempt was recorded as `unknown`.
- Recovery time runs from the crash to the next attempt. It includes enqueueing the rest and starting the new worker.
- Results are for SQLite unless labelled PostgreSQL. Every run was made on both.

`python -m tests.worker.crash.atlas` generates this page. `make test-full` repeats and compares the runs.

## Summary

| Failpoint | Activity before the crash | Ledger after the crash | PostgreSQL | Recovery |
|---|---|---|---|---|
"""


Runs = Mapping[tuple[str, str], CrashRun]


def render(on_sqlite: Runs, on_postgres: Runs) -> str:
    """Return the page as Markdown."""
    scenario = Scenario(0, "")
    events, jobs = sum(scenario.events.values()), sum(scenario.jobs.values())
    parts = [_INTRO.format(lease=scenario.lease, events=events, jobs=jobs)]
    rows: dict[str, dict[str, list[str]]] = {}  # runs with the same results share a row
    for name, kind in RUNS:
        cells = _cells(on_sqlite[name, kind], on_postgres[name, kind])
        rows.setdefault(cells, {}).setdefault(name, []).append(kind)
    for cells, failpoints in rows.items():
        links = [f"[{name}](#{_anchor(name)}) ({', '.join(kinds)})" for name, kinds in failpoints.items()]
        parts.append(f"| {', '.join(links)} | {cells} |\n")
    for name in NAMES:
        parts.append(
            f'\n<a id="{_anchor(name)}"></a>\n\n## {name}\n\nThe process died {FAILPOINT_DESCRIPTIONS[name]}.\n'
        )
        kinds = [kind for kind in (WEBHOOK, JOB) if (name, kind) in on_sqlite]
        parts += [_section(on_sqlite[name, kind], on_postgres[name, kind]) for kind in kinds]
    return "".join(parts)


def _cells(run: CrashRun, on_postgres: CrashRun) -> str:
    return " | ".join([_activity(run, run.at_kill), _ledger(run), _difference(run, on_postgres), _recovery(run)])


def _anchor(name: str) -> str:
    return name.replace(".", "-").replace("_", "-")


def _activity(run: CrashRun, snapshot: DeliverySnapshot) -> str:
    """Describe the requests or handler steps that were logged outside the ledger."""
    steps = {"start": "called the handler", "effect": "took effect"}
    parts = [
        f"attempt {attempt.removeprefix('0.')} "
        + (f"reached the receiver (HTTP {result})" if run.kind == WEBHOOK else steps[result])
        for attempt, result in snapshot.seen
    ]
    return "; ".join(parts) or "none"


def _outcomes(snapshot: DeliverySnapshot) -> list[str]:
    return [f"attempt {n} recorded as `{outcome}` (`{category}`)" for n, outcome, category in snapshot.attempts]


def _ledger(run: CrashRun) -> str:
    """Describe the delivery's state immediately after the crash."""
    snapshot = run.at_kill
    if snapshot.disposition == "absent":
        return "no delivery"
    if snapshot.disposition == "leased":
        return f"leased, attempt {snapshot.attempt} in progress (fencing token {snapshot.fence})"
    return f"{snapshot.disposition}, {', '.join(_outcomes(snapshot)) or 'no attempts used'}"


def _recovery(run: CrashRun) -> str:
    parts = _outcomes(run.at_end)[len(run.at_kill.attempts) :]
    if run.at_kill.disposition == "absent":
        parts.insert(0, "the producer retried and created the delivery")
    elif run.failpoint.startswith("enqueue."):
        parts.insert(0, "the producer retried and got the existing delivery")
    return "; ".join(parts) or "not needed"


def _difference(run: CrashRun, other_run: CrashRun) -> str:
    """Describe the state of ``other_run`` after the crash, if it differs from that of ``run``."""
    first, second = (
        f"{_activity(crash_run, crash_run.at_kill)}; {_ledger(crash_run)}" for crash_run in (run, other_run)
    )
    return "same state" if first == second else second


def _recovery_time(run: CrashRun, on_postgres: CrashRun) -> str | None:
    if run.next_start_ms is None:
        return None
    return f"{run.next_start_ms} ms (PostgreSQL: {on_postgres.next_start_ms} ms)"


def _section(run: CrashRun, on_postgres: CrashRun) -> str:
    """Return the measurements of a run that the summary does not have."""
    totals = ", ".join(f"{count} {word}" for word, count in sorted(run.totals_at_kill.items())) or "none"
    totals_template = "{attempts} attempts ({unknown} unknown), {requests} requests"
    if run.summary["duplicates_explained"]:
        totals_template += ". Explained duplicates: {duplicates_explained}"
    active_attempts = {attempt for attempt, _ in run.at_end.seen}
    facts = {
        "Deliveries after the crash": totals,
        "Recovery time": _recovery_time(run, on_postgres),
        "Recovery on PostgreSQL": None if _recovery(on_postgres) == _recovery(run) else _recovery(on_postgres),
        "All activity": _activity(run, run.at_end) if len(active_attempts) > 1 else None,
        "Run totals": totals_template.format_map(run.summary),
    }
    lines = "".join(f"- **{label}:** {text}.\n" for label, text in facts.items() if text)
    return f"\n### {run.failpoint}: {run.kind}\n\n{lines}"


def structure(text: str) -> list[str]:
    """Return the headings and table columns that do not depend on timing."""
    lines, runs = [], []
    for line in text.splitlines():
        if line.startswith("| "):
            failpoints, *states = line.split("|")[1:5]
            for name, kinds in re.findall(r"\[(\S+)\]\(\S+\) \((.+?)\)", failpoints):
                runs += ["|".join([name, kind, *states]) for kind in kinds.split(", ")]
        elif line.startswith(("#", "The process died")):
            lines.append(line)
    return lines + sorted(runs)


def main() -> None:
    with tempfile.TemporaryDirectory() as folder, PostgresServer.start(durable=False) as server:
        on_sqlite = _successful(run_all_crashes(Path(folder, "sqlite")))
        with databases(server) as new:
            on_postgres = _successful(run_all_crashes(Path(folder, "postgres"), new))
    PAGE.write_text(render(on_sqlite, on_postgres), encoding="utf-8")
    print(f"wrote {PAGE.relative_to(ROOT)}: {len(NAMES)} failpoints, {len(on_sqlite) + len(on_postgres)} runs")


def _successful(outcomes: CrashRuns) -> dict[tuple[str, str], CrashRun]:
    results: dict[tuple[str, str], CrashRun] = {}
    for run, result in outcomes.items():
        if isinstance(result, BaseException):
            raise result
        results[run] = result
    return results


if __name__ == "__main__":
    main()

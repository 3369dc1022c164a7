"""One kill at one failpoint, and what it came to: the run behind a test, and behind a section of the crash atlas."""

import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

from examples.demo.receiver import Receiver
from tests.worker.crash.rig import KILLED, Rig, receiver
from tests.worker.crash.scenario import CLOSE_IN_HANDLER, Scenario

from redrive.process.failpoint import NAMES

CONCURRENCY: Final = 3
WEBHOOK, JOB = "webhook", "job"
_JOBS_ONLY: Final = {"close_in.before_commit": CLOSE_IN_HANDLER, "extend.before_commit": "slow"}
"""Failpoints that take a handler of their own, so that nothing else is in their way."""
_WEBHOOKS_ONLY: Final = ("connect.before", "send.before", "send.after", "receive.head")
RUNS: Final = tuple(
    (name, kind)
    for name in NAMES
    for kind in (WEBHOOK, JOB)
    if not (name in _JOBS_ONLY and kind == WEBHOOK) and not (name in _WEBHOOKS_ONLY and kind == JOB)
)
"""Every failpoint with every kind of work that passes it."""


@dataclass(frozen=True, slots=True)
class DeliverySnapshot:
    """One delivery at one moment: what is on the ledger, and what the outside saw."""

    disposition: str
    """``absent`` where the ledger does not know it."""
    attempt: int
    fence: int
    attempts: tuple[tuple[int, str, str], ...]
    """(number, outcome, category) of each closed attempt."""
    seen: tuple[tuple[str, str], ...]
    """(attempt, answer): requests with their answers, or a handler's steps."""


@dataclass(frozen=True, slots=True)
class CrashRun:
    """What one kill came to. Times are milliseconds after the kill."""

    failpoint: str
    kind: str
    """``webhook`` or ``job``."""
    subject: str
    """What the process was busy with: a destination or a handler."""
    at_kill: DeliverySnapshot
    at_end: DeliverySnapshot
    next_start_ms: int | None
    """When the subject was attempted again; None if it was not."""
    totals_at_kill: dict[str, int]
    summary: dict[str, int]
    """The checker's report at the end."""


def run_crash(name: str, kind: str, folder: Path, process: Receiver, ledger: str = "") -> CrashRun:
    """Kill at ``name``, first time it is passed, one slot; then finish, check and describe. Asserts the contract.

    Only work of ``kind`` is there when the process dies, and of webhooks only those that are answered with 200, since
    whose turn it is first is nobody's promise; so a run is the same each time. The rest is handed over afterwards.
    """
    full_scenario = Scenario(process.port, prefix(name, kind), ledger=ledger)
    jobs = {_JOBS_ONLY[name]: 1} if name in _JOBS_ONLY else {"plain": 2}
    events = {"ok": full_scenario.events["ok"]}
    kill_scenario = (
        replace(full_scenario, jobs={}, events=events)
        if kind == WEBHOOK
        else replace(full_scenario, events={}, jobs=jobs)
    )
    if name == "extend.before_commit":
        # An idle heartbeat passes this failpoint too. The first one, a third of a lease in, must find the job running.
        kill_scenario = replace(kill_scenario, lease=6.0)
    with Rig(folder, process, kill_scenario) as rig:
        if name.startswith("enqueue."):
            assert rig.run("produce", f"{name}:1") == KILLED, rig.stderr_tails()
            killed_at = time.time_ns() // 1000
            subject, at_kill, totals = _inspect_after_kill(rig, name, kind)
        else:
            rig.produce()
            if name.startswith("reap."):
                assert rig.run("work", "reserve.after_commit:1", 1) == KILLED, rig.stderr_tails()
                # The reaping worker runs another handler, so that it cannot lease the retry before it dies.
                replace(kill_scenario, handlers=["sync"]).save(folder)
                assert rig.run("serve", f"{name}:1", 1) == KILLED, rig.stderr_tails()
            else:
                assert rig.run("work", f"{name}:1", 1) == KILLED, rig.stderr_tails()
            killed_at = time.time_ns() // 1000
            subject, at_kill, totals = _inspect_after_kill(rig, name, kind)
        full_scenario.save(folder)
        rig.produce()
        rig.finish()
        report = rig.assert_consistent()
        row = next(row for row in rig.deliveries() if row["key"] == subject)
        starts = [attempt["started_at"] - killed_at for attempt in rig.attempts(row["seq"])]
        starts_after_kill = [start for start in starts if start > 0]
        return CrashRun(
            name,
            kind,
            subject.rpartition("-")[0],
            at_kill,
            _snapshot(rig, row),
            min(starts_after_kill) // 1000 if starts_after_kill else None,
            totals,
            report.summary(),
        )


def prefix(name: str, kind: str) -> str:
    """Where a run's requests arrive."""
    return f"/{name}/{kind}"


def _inspect_after_kill(rig: Rig, name: str, kind: str) -> tuple[str, DeliverySnapshot, dict[str, int]]:
    """The ledger and the receiver's log as the kill left them: whom it hit, how that stands, and all by disposition."""
    rows = rig.deliveries()
    totals: dict[str, int] = {}
    for row in rows:
        totals[row["disposition"]] = totals.get(row["disposition"], 0) + 1
    if not rows:
        return "ok-0" if kind == WEBHOOK else "plain-0", DeliverySnapshot("absent", 0, 0, (), ()), totals
    lost = [row for row in rows if any(attempt["category"] == "worker_lost" for attempt in rig.attempts(row["seq"]))]
    leased = sorted((row for row in rows if row["disposition"] == "leased"), key=lambda row: row["started_at"])
    touched = [row for row in rows if row["fence"] > 0]
    ended = [row for row in touched if row["disposition"] != "leased"] if name == "close.after_commit" else []
    affected = (ended or lost or leased or touched or rows)[0]
    return affected["key"], _snapshot(rig, affected), totals


def _snapshot(rig: Rig, row: dict[str, Any]) -> DeliverySnapshot:
    attempts = tuple(
        (attempt["number"], attempt["outcome"], attempt["category"]) for attempt in rig.attempts(row["seq"])
    )
    if row["handler"] == "webhook":
        activity = [
            (request["attempt"], str(request["answer"]))
            for request in rig.requests()
            if request["delivery"] == row["name"]
        ]
    else:
        activity = [(step["attempt"], step["step"]) for step in rig.effects() if step["delivery"] == row["name"]]
    return DeliverySnapshot(row["disposition"], row["attempt"], row["fence"], attempts, tuple(activity))


CrashRuns = dict[tuple[str, str], CrashRun | BaseException]


def run_all_crashes(folder: Path, new_ledger: Callable[[], str] = str) -> CrashRuns:
    """Every run once, a few at a time: most of a run is waiting for a lease to end. Each has a ledger of its own."""

    def run_or_error(run: tuple[str, str]) -> CrashRun | BaseException:
        try:
            return run_crash(*run, folder / "-".join(run), process, new_ledger())
        except BaseException as exc:
            return exc

    prefixes = [prefix(*run) for run in RUNS]
    with receiver(folder / "receiver", prefixes) as process, ThreadPoolExecutor(CONCURRENCY) as pool:
        return dict(zip(RUNS, pool.map(run_or_error, RUNS), strict=True))

"""Converts ledger rows to log entries, so that the same rules apply to redrive's own deliveries."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any, Final

from redrive.doctor.advice import AdviceTarget, advised, chosen_again
from redrive.doctor.diagnosis import Diagnosis, ProblemGroup, examine
from redrive.doctor.duplicates import AcceptedDelivery, doubled
from redrive.doctor.entry import LogEntry, LogStep
from redrive.doctor.history import LoggedDelivery
from redrive.doctor.loops import JobLink, loops
from redrive.doctor.rules import DoctorFinding, Rule, clock
from redrive.domain.envelope import payload_hash
from redrive.domain.gates import Gate, GateKind
from redrive.domain.handlers import SWEEPS, has_registered_destinations
from redrive.domain.identity import to_text
from redrive.domain.outcome import SUCCESS, Flag
from redrive.domain.ports import LIVE_US
from redrive.domain.release import ReplayState
from redrive.domain.units import DAY, HOUR
from redrive.ledger.base import Ledger
from redrive.ledger.limits.gate_names import ScopeFormatter
from redrive.ledger.statements import ledger_now, sql, steady
from redrive.ledger.stats.load import ROUTES, WORKERS
from redrive.ledger.tables import redrives
from redrive.ledger.tables.redrives import RedriveView
from redrive.ledger.tx import Row, Tx

_DEFAULT: Final = "default"  # the tenant used when none is given
NEWEST: Final = 10_000
"""Number of most recent deliveries to examine."""
_ATTEMPTS: Final = 100_000
_WAITING: Final = 10_000
_PLANS: Final = 100
_EMPTY: Final = frozenset(payload_hash("application/json", body) for body in (b"{}", b"null", b"[]"))
"""Hashes of empty payloads. Deliveries with these payloads are distinguished only by key."""


def examine_ledger(ledger: Ledger) -> Diagnosis:
    """Diagnose the newest deliveries, recent replay plans, and deliveries that no worker can handle."""
    estimate = ledger.estimate()

    def query(tx: Tx) -> Diagnosis:
        steady(tx, sort=False)
        now = ledger_now(tx, estimate)
        rows = tx.rows(sql("doctor_deliveries"), (NEWEST,))
        if not rows:
            return Diagnosis(0, now, now, 0, 0, tuple(_stuck(tx, now)), ())
        origins = tx.rows(sql("doctor_origins"), (rows[-1][0],))
        looping = _looping(rows, {seq: bytes(parent) for seq, parent, _ in origins if parent})
        reusable = {seq for seq, _, if_pending in origins if if_pending}  # their keys and payloads are meant to recur
        targets: dict[str, AdviceTarget] = {}
        diagnosis = examine(list(_entries(tx, rows, targets, reusable)))
        suspects = [advised(suspect, targets[suspect.delivery.destination]) for suspect in diagnosis.suspects]
        found = (*_unserved(tx, now), *_stuck(tx, now), *looping, *_doubled(tx, rows, reusable), *suspects)
        return replace(diagnosis, suspects=found, notes=())

    return ledger.read_sync(query)


def _target(names: ScopeFormatter, handler: str, destination: str) -> AdviceTarget:
    if not destination:
        return AdviceTarget(names.options(Gate(GateKind.HANDLER, handler)))
    gate = names.options(Gate(GateKind.DESTINATION, destination))
    return AdviceTarget(gate, gate.removeprefix("--destination ") if has_registered_destinations(handler) else "")


def _label(names: ScopeFormatter, handler: str, tenant: str, destination: str) -> str:
    to = names.destination(destination) if destination else handler
    return to if tenant == _DEFAULT else f"{to} for {tenant}"


def _payload(digest: bytes) -> str:
    return "" if bytes(digest) in _EMPTY else bytes(digest).hex()


def _entries(tx: Tx, rows: Sequence[Row], targets: dict[str, AdviceTarget], reusable: set[int]) -> Iterator[LogEntry]:
    """Yield log entries for the rows, and add each destination to ``targets`` under its label."""
    names = ScopeFormatter(tx)
    first = rows[-1][0]
    generations = {
        (seq, generation): (most, deadline, at)
        for seq, generation, most, deadline, at in tx.rows(sql("doctor_generations"), (first, _ATTEMPTS))
    }
    about: dict[int, dict[str, Any]] = {}
    for seq, raw, handler, tenant, destination, key, payload, most, deadline, at in rows:
        label = _label(names, handler, tenant, destination)
        if label not in targets:
            targets[label] = _target(names, handler, destination)
        job = to_text("dlv", bytes(raw))
        about[seq] = {"job": job, "event": key, "destination": label, "payload": _payload(payload)}
        if seq in reusable:
            about[seq] |= {"event": job, "payload": ""}
        generations[seq, 0] = most, deadline, at
    for (seq, generation), (most, _, at) in generations.items():
        again = {"replay_of": about[seq]["job"]} if generation else {}
        yield LogEntry(at, step=LogStep.ENQUEUED, max_attempts=most, **about[seq], **again)
    aged = {tuple(row) for row in tx.rows(sql("doctor_aged"), (first, NEWEST))}
    for seq, generation, number, at, outcome, category, flags in tx.rows(sql("doctor_attempts"), (first, _ATTEMPTS)):
        if flags & Flag.TOLD_TO_WAIT or (seq, generation) not in generations:
            continue  # not counted as an attempt, or its generation is beyond the row limit
        most, deadline, _ = generations[seq, generation]
        late: dict[str, Any] = {}
        if (seq, generation) in aged:  # rows are newest first, so this is the final attempt
            aged.discard((seq, generation))
            late = {"retry_at": deadline, "expires_at": deadline}
        step = LogStep.DELIVERED if outcome in SUCCESS else LogStep.FAILED
        error = "" if step is LogStep.DELIVERED else category
        yield LogEntry(at, step=step, attempt=number, max_attempts=most, error=error, **about[seq], **late)


def _looping(rows: Sequence[Row], parents: dict[int, bytes]) -> Iterator[ProblemGroup]:
    """Find handlers that keep enqueuing their own jobs."""
    links = [
        JobLink(bytes(job), parents.get(seq), handler, bytes(payload))
        for seq, job, handler, _, _, _, payload, *_ in rows
        if handler not in SWEEPS
    ]
    for handler, count, finding in loops(links):
        yield ProblemGroup((finding,), LoggedDelivery("", f"handler {handler}", ()), count, 0, of_destination=True)


def _doubled(tx: Tx, rows: Sequence[Row], reusable: set[int]) -> Iterator[ProblemGroup]:
    """Find work that two producers or two schedules both enqueue."""
    names = ScopeFormatter(tx)
    accepted = [
        AcceptedDelivery(seq, at, _label(names, handler, tenant, destination), key, _payload(payload))
        for seq, _, handler, tenant, destination, key, payload, _, _, at in rows
        if seq not in reusable
    ]
    repeats: dict[int, tuple[int, str]] = {}
    for seq, at, producer in tx.rows(sql("doctor_repeats"), (rows[-1][0], _ATTEMPTS)):
        repeats[seq] = min((at, producer), repeats.get(seq, (at, producer)))
    schedules = [name for (name,) in tx.rows(sql("doctor_schedules"), (NEWEST,))]
    for to, count, finding in doubled(accepted, repeats, schedules):
        yield ProblemGroup((finding,), LoggedDelivery("", to, ()), count, 0, of_destination=True)


def _unserved(tx: Tx, now: int) -> Iterator[ProblemGroup]:
    """Find work that no running worker can handle."""
    live = tx.rows(sql("figures_fleet"), (now - LIVE_US, WORKERS))
    served = {(handler, version) for routes, _ in live for handler, version in json.loads(routes)}
    for (route,) in tx.rows(sql("routes_waiting"), (ROUTES,)):
        handler, version = tx.rows(sql("route_name"), (route,))[0]
        if (handler, version) in served:
            continue
        waiting = tx.rows(sql("route_waiting"), (route, _WAITING))[0][0]
        none = "no worker is running" if not live else f"no running worker handles envelope version {version}"
        finding = DoctorFinding(Rule.NO_WORKER, none, "redrive envelope list" if live else "redrive worker")
        yield ProblemGroup((finding,), LoggedDelivery("", f"handler {handler}", ()), waiting, 0, of_destination=True)


def _stuck(tx: Tx, now: int) -> Iterator[ProblemGroup]:
    """Find stalled replay plans that still have dead letters to replay."""
    for view in redrives.listed(tx, limit=_PLANS):
        stuck = _why_stuck(view, now) if view.progress.to_go else None
        dead = tx.rows(sql("doctor_left"), (view.number,))[0][0] if stuck else 0
        if stuck is not None and dead:
            finding = DoctorFinding(Rule.STUCK_PLAN, *stuck)
            yield ProblemGroup((finding,), LoggedDelivery("", f"plan {view.id}", ()), dead, 0, of_destination=True)


def _why_stuck(view: RedriveView, now: int) -> tuple[str, str] | None:
    """Return the reason a plan is stuck and a command to run, or None if it is not stuck."""
    approval_ended = view.state is ReplayState.HALTED and not view.may_resume(now)
    if approval_ended or view.standing(now) is ReplayState.EXPIRED:
        if now - view.expires_at >= DAY:
            return None
        what = "its approval expired" if approval_ended else "it expired"
        return f"{what} at {clock(view.expires_at)}, before the replay finished", chosen_again(view.selection)
    if view.awaits_approval and 2 * now > view.created_at + view.expires_at:
        until = f"since {clock(view.created_at)}, expires at {clock(view.expires_at)}"
        return f"awaiting approval {until}", f"redrive plan approve {view.id} --reason ..."
    since = view.decided_at or view.started_at or now
    if view.state is ReplayState.HALTED and now - since > HOUR:
        why = f"halted since {clock(since)}: {view.decided_why}"
        return why, f"redrive release resume {view.id} --reason ..."
    if view.state is ReplayState.RELEASING and now - since > HOUR + view.selected * view.pace.interval_ns // 500:
        why = f"releasing since {clock(since)}, more than twice as long as expected at its rate"
        return why, f"redrive release watch {view.id}"
    return None

"""Converts ledger rows to log entries, so that the same rules apply to redrive's own deliveries."""

import contextlib
import json
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Any, Final

from redrive.domain.envelope import payload_hash
from redrive.domain.handlers import SWEEPS, has_registered_destinations
from redrive.domain.identity import to_text
from redrive.domain.limits import Gate, GateKind
from redrive.domain.outcome import SUCCESS, Flag
from redrive.domain.policy import ResolvedPolicy
from redrive.domain.rehearsal import REHEARSAL_TENANTS
from redrive.domain.release import ReplayState
from redrive.domain.units import DAY, HOUR
from redrive.errors import ConfigError
from redrive.ledger.base import Ledger
from redrive.ledger.limits.scope_names import ScopeFormatter
from redrive.ledger.queries.ambiguity import find_replay_option
from redrive.ledger.statements import ALL_ROWS, ledger_now, prefer_index_scans, sql
from redrive.ledger.stats.load import MAX_ROUTES
from redrive.ledger.tables import destinations, replay_plans
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.ledger.tables.workers import live_workers
from redrive.ledger.times import format_utc
from redrive.ledger.tx import Row, Tx
from redrive.tuning.doctor.advice import AdviceTarget, chosen_again, with_advice
from redrive.tuning.doctor.diagnosis import Diagnosis, ProblemGroup, examine
from redrive.tuning.doctor.duplicates import AcceptedDelivery, find_duplicates
from redrive.tuning.doctor.entry import LogEntry, LogStep
from redrive.tuning.doctor.loops import JobLink, find_loops
from redrive.tuning.doctor.rules import DoctorFinding, Rule

_DEFAULT_TENANT: Final = "default"  # the tenant used when none is given
MAX_EXAMINED: Final = 10_000
"""Number of most recent deliveries to examine."""
_MAX_ATTEMPTS: Final = 100_000
_MAX_WAITING: Final = 10_000
_EMPTY_PAYLOAD_HASHES: Final = frozenset(payload_hash("application/json", body) for body in (b"{}", b"null", b"[]"))
"""Hashes of empty payloads. Deliveries with these payloads are distinguished only by key."""


def examine_ledger(ledger: Ledger) -> Diagnosis:
    """Diagnose the newest deliveries, replay plans, and deliveries that no worker can handle."""
    estimate = ledger.estimate()

    def query(tx: Tx) -> Diagnosis:
        prefer_index_scans(tx, sort=False)
        now = ledger_now(tx, estimate)
        rows = [row for row in tx.rows(sql("doctor_deliveries"), (MAX_EXAMINED,)) if row[3] not in REHEARSAL_TENANTS]
        if not rows:
            return Diagnosis(0, now, now, 0, 0, tuple(_find_stuck_plans(tx, now)), ())
        origins = tx.rows(sql("doctor_origins"), (rows[-1][0],))
        loop_suspects = _find_loops(rows, {seq: bytes(parent) for seq, parent, _ in origins if parent})
        reusable_seqs = {seq for seq, _, if_pending in origins if if_pending}  # their keys and payloads may recur
        names = ScopeFormatter(tx)
        names.load({Gate(GateKind.DESTINATION, row[4]) for row in rows if row[4]})
        labelled = {_label(names, *row[2:5]): (row[2], row[4]) for row in reversed(rows)}
        diagnosis = examine(list(_entries(tx, names, rows, reusable_seqs)))
        suspects = [
            with_advice(suspect, _target(tx, names, *labelled[suspect.delivery.destination]))
            for suspect in diagnosis.suspects
        ]
        all_suspects = (
            *_find_unserved(tx, now),
            *_find_stuck_plans(tx, now),
            *loop_suspects,
            *_find_duplicates(tx, names, rows, reusable_seqs),
            *suspects,
        )
        return replace(diagnosis, suspects=all_suspects, notes=())

    return ledger.read_sync(query)


def with_stranded_archives(diagnosis: Diagnosis, problems: Iterable[tuple[str, str, str]]) -> Diagnosis:
    """Add sweep archives that will not be erased, each given as its policy, the cause and a hint."""
    groups = (
        ProblemGroup.of(f"policy {policy}", 0, DoctorFinding(Rule.STRANDED_ARCHIVE, cause, hint))
        for policy, cause, hint in problems
    )
    return replace(diagnosis, suspects=(*groups, *diagnosis.suspects))


def _target(tx: Tx, names: ScopeFormatter, handler: str, destination: str) -> AdviceTarget:
    """Return the command-line arguments that identify a destination, or the handler if there is none."""
    if not destination:
        return AdviceTarget(names.options(Gate(GateKind.HANDLER, handler)))
    scope_options = names.options(Gate(GateKind.DESTINATION, destination))
    if not has_registered_destinations(handler):
        return AdviceTarget(scope_options)
    row, policy = destinations.find(tx, destination), None
    with contextlib.suppress(ConfigError, KeyError):  # unreadable settings must not prevent a diagnosis
        policy = None if row is None else ResolvedPolicy.from_spec(json.dumps(json.loads(row.settings)["policy"]))
    return AdviceTarget(scope_options, scope_options.removeprefix("--destination "), policy)


def _label(names: ScopeFormatter, handler: str, tenant: str, destination: str) -> str:
    target = names.destination(destination) if destination else handler
    return target if tenant == _DEFAULT_TENANT else f"{target} for {tenant}"


def _payload_hex(digest: bytes) -> str:
    """Return a payload's hash in hexadecimal, or "" for an empty payload, which is no evidence of a duplicate."""
    return "" if bytes(digest) in _EMPTY_PAYLOAD_HASHES else bytes(digest).hex()


def _entries(tx: Tx, names: ScopeFormatter, rows: Sequence[Row], reusable_seqs: set[int]) -> Iterator[LogEntry]:
    """Yield log entries for the deliveries' enqueues, replays and attempts.

    Generation 0 is a delivery's original series of attempts, and each replay adds one.

    ``reusable_seqs`` are deliveries whose key and payload are meant to recur, so those must not mark them as
    duplicates.
    """
    first_seq, examined_seqs = rows[-1][0], {row[0] for row in rows}
    generations = {
        (seq, generation): (max_attempts, deadline, at)
        for seq, generation, max_attempts, deadline, at in tx.rows(
            sql("doctor_generations"), (first_seq, _MAX_ATTEMPTS)
        )
        if seq in examined_seqs
    }
    entry_fields: dict[int, dict[str, Any]] = {}
    for seq, raw_id, handler, tenant, destination, key, payload, max_attempts, deadline, at in rows:
        label = _label(names, handler, tenant, destination)
        job = to_text("dlv", bytes(raw_id))
        entry_fields[seq] = {"job": job, "event": key, "destination": label, "payload": _payload_hex(payload)}
        if seq in reusable_seqs:
            entry_fields[seq] |= {"event": job, "payload": ""}
        generations[seq, 0] = max_attempts, deadline, at
    for (seq, generation), (max_attempts, _, at) in generations.items():
        replay_fields = {"replay_of": entry_fields[seq]["job"]} if generation else {}
        yield LogEntry(at, step=LogStep.ENQUEUED, max_attempts=max_attempts, **entry_fields[seq], **replay_fields)
    expired_generations = {tuple(row) for row in tx.rows(sql("doctor_aged"), (first_seq, MAX_EXAMINED))}
    for seq, generation, number, at, outcome, category, flags in tx.rows(
        sql("doctor_attempts"), (first_seq, _MAX_ATTEMPTS)
    ):
        if flags & Flag.TOLD_TO_WAIT or (seq, generation) not in generations:
            continue  # not counted as an attempt, or its generation is beyond the row limit
        max_attempts, deadline, _ = generations[seq, generation]
        expiry_fields: dict[str, Any] = {}
        if (seq, generation) in expired_generations:  # rows are newest first, so this is the final attempt
            expired_generations.discard((seq, generation))
            expiry_fields = {"retry_at": deadline, "expires_at": deadline}
        step = LogStep.DELIVERED if outcome in SUCCESS else LogStep.FAILED
        error = "" if step is LogStep.DELIVERED else category
        yield LogEntry(
            at, step=step, attempt=number, max_attempts=max_attempts, error=error, **entry_fields[seq], **expiry_fields
        )


def _find_loops(rows: Sequence[Row], parents: dict[int, bytes]) -> Iterator[ProblemGroup]:
    """Find handlers that keep enqueuing their own jobs."""
    links = [
        JobLink(bytes(job), parents.get(seq), handler, bytes(payload))
        for seq, job, handler, _, _, _, payload, *_ in rows
        if handler not in SWEEPS
    ]
    return find_loops(links)


def _find_duplicates(
    tx: Tx, names: ScopeFormatter, rows: Sequence[Row], reusable_seqs: set[int]
) -> Iterator[ProblemGroup]:
    """Find work that two producers or two schedules both enqueue."""
    accepted = [
        AcceptedDelivery(seq, at, _label(names, handler, tenant, destination), key, _payload_hex(payload))
        for seq, _, handler, tenant, destination, key, payload, _, _, at in rows
        if seq not in reusable_seqs
    ]
    duplicates: dict[int, tuple[int, str]] = {}
    for seq, at, producer in tx.rows(sql("doctor_repeats"), (rows[-1][0], _MAX_ATTEMPTS)):
        duplicates[seq] = min((at, producer), duplicates.get(seq, (at, producer)))
    schedules = [name for (name,) in tx.rows(sql("doctor_schedules"), (MAX_EXAMINED,))]
    return find_duplicates(accepted, duplicates, schedules)


def _find_unserved(tx: Tx, now: int) -> Iterator[ProblemGroup]:
    """Find waiting deliveries whose handler and payload version (``route``) no running worker supports."""
    workers = live_workers(tx, now)
    supported_versions = {route for worker in workers for route in worker.routes}
    for (route,) in tx.rows(sql("routes_waiting"), (MAX_ROUTES,)):
        handler, version = tx.rows(sql("route_name"), (route,))[0]
        if (handler, version) in supported_versions:
            continue
        waiting_count = tx.rows(sql("route_waiting"), (route, _MAX_WAITING))[0][0]
        evidence = "no worker is running" if not workers else f"no running worker handles envelope version {version}"
        finding = DoctorFinding(Rule.NO_WORKER, evidence, "redrive worker versions" if workers else "redrive worker")
        yield ProblemGroup.of(f"handler {handler}", waiting_count, finding)


def _find_stuck_plans(tx: Tx, now: int) -> Iterator[ProblemGroup]:
    """Find stalled replay plans that still have dead letters to replay."""
    for view in replay_plans.list_replays(tx, limit=ALL_ROWS):
        reason = _stuck_reason(tx, view, now) if view.progress.remaining else None
        dead_count = tx.rows(sql("doctor_left"), (view.number,))[0][0] if reason else 0
        if reason is not None and dead_count:
            finding = DoctorFinding(Rule.STUCK_PLAN, *reason)
            yield ProblemGroup.of(f"plan {view.id}", dead_count, finding)


def _stuck_reason(tx: Tx, view: ReplayView, now: int) -> tuple[str, str] | None:
    """Return the reason a plan is stuck and a command to run, or None if it is not stuck."""
    approval_ended = view.state is ReplayState.HALTED and not view.may_resume(now)
    if approval_ended or view.standing(now) is ReplayState.EXPIRED:
        if now - view.expires_at >= DAY:
            return None
        cause = "its approval expired" if approval_ended else "it expired"
        return f"{cause} at {format_utc(view.expires_at)}, before the replay finished", chosen_again(view.selection)
    if view.awaits_approval and 2 * now > view.created_at + view.expires_at:  # past half of its lifetime
        period_text = f"since {format_utc(view.created_at)}, expires at {format_utc(view.expires_at)}"
        return f"awaiting approval {period_text}", f"redrive replay approve {view.id} --reason ..."
    since = view.decided_at or view.started_at or now
    if view.state is ReplayState.HALTED and now - since > HOUR:
        reason = f"halted since {format_utc(since)}: {view.decided_why}"
        if command := replay_plans.build_failed_command(view, find_replay_option(tx, view.number)):
            reason += f"; resuming skips the deliveries that failed again, so recover those first ({command})"
        return reason, f"redrive resume {view.id} --reason ..."
    # Dividing nanoseconds by 500 gives twice the expected duration, in microseconds.
    if view.state is ReplayState.RELEASING and now - since > HOUR + view.selected * view.pace.interval_ns // 500:
        reason = f"releasing since {format_utc(since)}, more than twice as long as expected at its rate"
        return reason, f"redrive replay watch {view.id}"
    return None

"""Runs ``beat_schedule`` as schedules. Celery sends each run, and its job commits with the schedule's progress."""

import contextlib
import hashlib
import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Any, Final

from celery import beat, schedules

from redrive.contrib.celery.backend.attempt import RUNNING_ATTEMPT, TaskAttempt
from redrive.contrib.celery.backend.bridge import CeleryBridge, handler_name
from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.schedule import Schedule
from redrive.errors import ConfigError, Conflict, InvalidInput
from redrive.jobs.schedules.definition import build
from redrive.jobs.schedules.runs import InsertRuns, ScheduledRun
from redrive.ledger.lifecycle.outcome_writes import apply_writes
from redrive.ledger.tables.celery_states import find_task
from redrive.ledger.tx import Tx
from redrive.worker import scopes

_WINDOW: Final = "365d"
"""Beat sends a missed run however late it is."""
_CRON_FIELDS: Final = {"minute": 60, "hour": 24, "day_of_month": 31, "month_of_year": 12, "day_of_week": 7}


def register_schedules(bridge: CeleryBridge) -> None:
    """Define a schedule for each entry, in place of those that an earlier call has defined."""
    app = bridge.app
    for name, _ in app._run_senders:
        del app._schedules[name]
    app._run_senders = {}
    for key, fields in sorted(bridge.celery.conf.beat_schedule.items()):
        if (task_name := fields.get("task")) == "celery.backend_cleanup":  # ledger retention deletes the results
            continue
        if (name := _schedule_name(key)) in app._schedules:
            raise ConfigError(f"beat entry {key!r} has the name of another schedule", hint="rename one of them")
        if not task_name or fields.get("schedule") is None:
            raise ConfigError(f"beat entry {key!r} lacks a task or a schedule", hint="complete or remove the entry")
        entry = beat.ScheduleEntry(**{**fields, "name": name, "app": bridge.celery})
        schedule = app._schedules[name] = replace(_define_schedule(entry), keeps_cycle=True)
        app._run_senders[name, schedule.handler] = partial(_send_runs, bridge, entry)


def _schedule_name(key: str) -> str:
    """Return the entry's name or, if no schedule can have that, a similar name that ends with a hash."""
    name = re.sub(r"[^\w .:-]|^\W| $", "_", key, flags=re.ASCII)[:100]
    return name if name and name == key else f"{name}_{hashlib.sha256(key.encode()).hexdigest()[:8]}"


def _define_schedule(entry: Any) -> Schedule:
    when, timing = entry.schedule, dict[str, Any](window=_WINDOW)
    is_known = type(when) in (schedules.crontab, schedules.schedule)
    if not is_known or abs(when.maybe_make_aware(when.now()) - datetime.now(UTC)) > timedelta(minutes=1):
        kind = "a nowfun that shifts the time" if is_known else f"a schedule of type {type(when).__name__}"
        raise ConfigError(
            f"beat entry {entry.name!r} has {kind}, which redrive cannot follow",
            param="beat_schedule",
            hint="use a plain crontab or interval, with a task that checks whether its work is due",
        )
    if isinstance(when, schedules.crontab):
        timing |= {"cron": _cron_expression(when), "timezone": str(when.tz)}
        if (deadline_s := entry.app.conf.beat_cron_starting_deadline) is not None:
            timing["window"] = max(deadline_s, 10)  # workers poll, so even a punctual run is a little late
    else:
        timing["every"] = round(when.seconds)
    try:
        return build(entry.name, handler=handler_name(entry.task), overlap="allow", **timing)
    except InvalidInput as error:
        hints = {"every": "use an interval of 10 seconds or more", "timezone": "set Celery's timezone to an IANA name"}
        raise ConfigError(
            f"beat entry {entry.name!r}: {error.message}",
            param="beat_schedule",
            hint=hints.get(error.param or "", "correct or remove the entry"),
        ) from None


def _cron_expression(crontab: Any) -> str:
    fields = []
    for attribute, size in _CRON_FIELDS.items():
        values = sorted(getattr(crontab, attribute))
        fields.append("*" if len(values) == size else ",".join(map(str, values)))
    if "*" not in (fields[2], fields[4]):  # Celery requires both day fields to match
        fields[4] = f"+{fields[4]}"
    return " ".join(fields)


@contextlib.contextmanager
def _send_runs(bridge: CeleryBridge, entry: Any, runs: Sequence[ScheduledRun]) -> Iterator[InsertRuns]:
    """Send the entry once for each run, and yield the function that writes the jobs in the scheduler's transaction."""
    with scopes.block():
        writes_of_runs = [_send(bridge, entry) for _ in runs]

    def insert(tx: Tx, now: int) -> list[int]:
        seqs = []
        for task_id, attempt in writes_of_runs:
            apply_writes(tx, now, attempt.writes)
            job, _ = find_task(tx, task_id)
            assert job is not None
            seqs.append(job.seq)
        return seqs

    yield insert


def _send(bridge: CeleryBridge, entry: Any) -> tuple[str, TaskAttempt]:
    """Run beat's code for sending an entry, and return the task's ID and the attempt that has collected the writes."""
    attempt = TaskAttempt("", 0, DEFAULT_TENANT, None, bridge.is_sensitive(entry.task), has_body_ended=True)
    bridge.celery.set_current()
    with RUNNING_ATTEMPT.set(attempt):
        beat.Scheduler(bridge.celery, lazy=True).apply_async(entry, advance=False)
    task_ids = [write[1] for write in attempt.writes if write[0] == "send_task"]
    if not task_ids:  # the task may lock out duplicates
        raise Conflict(f"apply_async of task {entry.task} sent no message")
    return str(task_ids[-1]), attempt

"""Converts the log formats of BullMQ, Celery, Sidekiq, SQS and their usual tools to entries."""

from __future__ import annotations

import enum
import itertools
import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from redrive.doctor.cells import deadline, digest, instant, name, number, parsed, step
from redrive.doctor.entry import MAX_ENTRIES, LogEntry, LogStep, check_count
from redrive.doctor.rows import LogRow, decoded, plain, read
from redrive.errors import InvalidInput

COLUMNS: Final[Mapping[str, str]] = {
    "time": "timestamp ts at date datetime loggedat occurredat",
    "id": "jobid taskid messageid deliveryid",
    "what": "status state outcome result step",
    "attempt": "attemptnumber try",
    "event": "eventid",
    "destination": "endpoint url queue handler",
    "payload": "data args body",
    "producer": "enqueuedby scheduler",
    "release": "version",
    "replay_of": "",
    "max_attempts": "",
    "retry_at": "nextattemptat",
    "expires_at": "deadline",
    "error": "reason",
}
"""The documented columns and their aliases."""
_NAMES: Final = {column: (plain(column), *others.split()) for column, others in COLUMNS.items()}
_LOOKED: Final = 1_000
"""Number of rows sampled to detect the log format."""
_SHORTEST: Final = 10
"""Minimum size of an entry in bytes: a time and an ID."""


class LogFormat(enum.StrEnum):
    """A log format."""

    COLUMNS = "columns"
    BULLMQ = "bullmq"
    CELERY = "celery"
    SIDEKIQ = "sidekiq"
    SQS = "sqs"


@dataclass(frozen=True, slots=True)
class LogReader:
    """A log reader, with the options that cannot be inferred from the log."""

    queue: LogFormat | None = None
    """The log format, or None to detect it from the columns."""
    columns: Mapping[str, str] = field(default_factory=dict)
    """Maps documented column names to the names used in the log."""
    day_first: bool | None = None
    notes: list[str] = field(default_factory=list)
    """Descriptions of the input skipped while reading."""

    def entries(self, data: bytes) -> list[LogEntry]:
        """Parse a file into entries. Raises :class:`InvalidInput`, naming the line, for invalid input."""
        theirs = {plain(name): plain(column) for column, name in self.columns.items()}
        if unknown := [column for column in self.columns if column not in COLUMNS]:
            raise InvalidInput(
                f"{unknown[0]} is not a known column", param="column", hint=f"use one of: {', '.join(COLUMNS)}"
            )
        known = _KNOWN | set(theirs)
        text = decoded(data)
        rows = read(text, known, self.notes)
        if theirs:
            rows = (LogRow(row.place, {theirs.get(name, name): it for name, it in row.cells.items()}) for row in rows)
        first = next(rows, None)
        if first is None:
            raise InvalidInput("the file has a header but no entries", param="from")
        queue = self.queue or (LogFormat.COLUMNS if theirs else _queue_of(read(text, known, []), first))
        if queue is LogFormat.COLUMNS and len(data) > _SHORTEST * MAX_ENTRIES:
            # Each row is one entry, and counting rows is much faster than parsing them.
            check_count(sum(1 for _ in itertools.islice(read(text, known, []), MAX_ENTRIES + 1)))
        found: list[LogEntry] = []
        passed: list[str] = []
        for row in itertools.chain([first], rows):
            made = _MEANINGS[queue](row, self.day_first)
            if not made and queue is LogFormat.COLUMNS:
                passed.append(row.place)
            found += made
            check_count(len(found))
        if passed:
            self.notes.append(f"skipped rows with no time and no ID ({len(passed):,}): {passed[0]}")
        if not found:
            raise InvalidInput(
                f"no row of the log file matches the {queue} format",
                param="from",
                hint=f"its first row has: {', '.join(first.cells)}",
            )
        return found


def _queue_of(rows: Iterable[LogRow], first: LogRow) -> LogFormat:
    for row in itertools.islice(rows, _LOOKED):
        for queue, recognised in _RECOGNISED.items():
            if recognised(row):
                return queue
    names = ", ".join(first.cells)
    raise InvalidInput(
        f"the log needs a job ID column and a time column; found: {names}",
        param="from",
        hint="map your columns with --column time=NAME --column id=NAME; see docs/doctor.md",
    )


class _EntryBuilder:
    """Builds the entries of one row from their shared fields."""

    def __init__(self, row: LogRow, day_first: bool | None, job: str, **common: Any) -> None:
        self._row, self._day_first = row, day_first
        self._common = {"job": job, **common}
        self.job = job
        self.made: list[LogEntry] = []

    def at(self, *names: str) -> int | None:
        """Parse the time in the first non-empty column of ``names``."""
        return instant(self._row.get(*names), self._row.place, day_first=self._day_first)

    def add(self, at: int | None, step: LogStep, attempt: int | None = None, **more: Any) -> None:
        """Add an entry, unless ``at`` is None."""
        if at is not None:
            self.made.append(LogEntry(at, step=step, attempt=attempt or None, **{**self._common, **more}))


def _due(row: LogRow, day_first: bool | None, *names: str) -> int | None:
    """Parse a due time or expiry time. None means never."""
    return deadline(row.get(*names), row.place, day_first=day_first)


def _columns(row: LogRow, day_first: bool | None) -> list[LogEntry]:
    job = name(row.get(*_NAMES["id"]) or "", row.place)
    make = _EntryBuilder(row, day_first, job)
    try:
        at = make.at(*_NAMES["time"])
    except InvalidInput:
        if job:
            raise
        at = None
    if at is None and not job:
        return []  # a row of totals, units or remarks
    if at is None or not job:
        raise InvalidInput(f"{row.place} has no {'time' if job else 'id'}", param="from")
    what = row.get(*_NAMES["what"])
    words = ("event", "destination", "producer", "release", "replay_of", "error")
    make.add(
        at,
        LogStep.STARTED if what is None else step(what, row.place),
        number(row.get(*_NAMES["attempt"])),
        **{column: row.text(*_NAMES[column]) for column in words},
        payload=digest(row.get(*_NAMES["payload"])),
        max_attempts=number(row.get(*_NAMES["max_attempts"])),
        retry_at=_due(row, day_first, *_NAMES["retry_at"]),
        expires_at=_due(row, day_first, *_NAMES["expires_at"]),
    )
    return make.made


def _bullmq(row: LogRow, day_first: bool | None) -> list[LogEntry]:
    """Read a job in ``job.toJSON()`` format, or a ``QueueEvents`` line."""
    event = row.text("event", "type")
    job = row.text("jobid") or ("" if event else row.text("id"))
    if not job:
        return []
    queue = row.text("queuequalifiedname", "queuename", "queue")
    options = row.inner("opts")
    tried = number(row.get("attemptsmade", "atm"))
    make = _EntryBuilder(
        row,
        day_first,
        f"{queue}:{job}" if queue else job,
        destination=row.text("name") or queue,
        payload=digest(row.get("data")),
        producer=row.text("repeatjobkey", "rjk"),
        max_attempts=number(options.get("attempts")),
        error=row.text("failedreason")[:80],
    )
    if event:
        return _bullmq_event(row, make, event, tried)
    make.add(make.at("timestamp"), LogStep.ENQUEUED, error="")
    ended = make.at("finishedon")
    if ended is None:
        make.add(make.at("processedon"), LogStep.FAILED if tried else LogStep.STARTED, tried)
        return make.made
    # A job that eventually succeeded may keep an earlier failure reason, so count the stack traces (one per failure).
    traces = parsed(row.get("stacktrace"))
    failed = bool(row.get("failedreason")) and row.get("returnvalue") in (None, "null")
    most = number(options.get("stacktracelimit"))  # BullMQ keeps at most this many traces
    kept = tried if most is None or tried is None else min(most, tried)
    failed = failed and not (isinstance(traces, list) and kept is not None and len(traces) < kept)
    make.add(ended, LogStep.FAILED if failed else LogStep.DELIVERED, tried, **({} if failed else {"error": ""}))
    return make.made


_BULLMQ_EVENTS: Final = {
    "added": LogStep.ENQUEUED,
    "waiting": LogStep.ENQUEUED,
    "active": LogStep.STARTED,
    "completed": LogStep.DELIVERED,
    "failed": LogStep.FAILED,
}


def _bullmq_event(row: LogRow, make: _EntryBuilder, event: str, tried: int | None) -> list[LogEntry]:
    at = make.at("timestamp", "time", "ts")
    if at is None and (stamp := row.text("id").partition("-")[0]):  # a stream entry's ID starts with its time
        at = instant(stamp, row.place)
    if event in _BULLMQ_EVENTS:
        # A finished job that is waiting again was retried manually.
        again = event == "waiting" and row.text("prev") in ("failed", "completed")
        more = {"replay_of": make.job} if again else {}
        make.add(at, _BULLMQ_EVENTS[event], tried, **more)
    return make.made


def _celery(row: LogRow, day_first: bool | None) -> list[LogEntry]:
    """Read a Celery task event, a Flower task or a django-celery-results row."""
    job = row.text("uuid", "taskid")
    if not job:
        return []
    parent = row.text("parentid", "parent")
    retries = number(row.get("retries"))
    attempt = None if retries is None else retries + 1
    make = _EntryBuilder(
        row,
        day_first,
        job,
        destination=row.text("name", "taskname"),
        payload=digest("".join(part for part in (_called(row, "args"), _called(row, "kwargs")) if part)),
        producer=row.text("periodictaskname"),
        replay_of="" if parent == job else parent,  # a retry is its own parent
        retry_at=_due(row, day_first, "eta"),
        expires_at=_due(row, day_first, "expires"),
        error=next((name for name in _RAISED.findall(row.text("exception")) if name != "Retry"), "")
        or row.inner("result").text("exctype")[:80],
    )
    kind = row.text("type")
    if kind.startswith("task-"):
        at = make.at("timestamp")
        if kind == "task-sent":
            make.add(at, LogStep.ENQUEUED, producer=row.text("hostname").rpartition("@")[2])  # gen<pid>@host
        elif kind == "task-received":  # task-started has no attempt number
            make.add(at, LogStep.STARTED, attempt)
        elif kind in ("task-retried", "task-failed"):
            make.add(at, LogStep.FAILED, attempt)
        elif kind == "task-succeeded":
            make.add(at, LogStep.DELIVERED, attempt)
        return make.made
    make.add(make.at("sent", "datecreated"), LogStep.ENQUEUED, error="")
    make.add(make.at("started", "received", "datestarted"), LogStep.STARTED, attempt, error="")
    state = plain(row.text("state", "status")).upper()
    if state in ("FAILURE", "RETRY"):
        make.add(make.at("failed", "retried", "datedone", "timestamp"), LogStep.FAILED, attempt)
    elif state == "SUCCESS":
        make.add(make.at("succeeded", "datedone", "timestamp"), LogStep.DELIVERED, attempt, error="")
    return make.made


_RAISED: Final = re.compile(r"(\w{1,80})\(")
"""Matches the exception names in ``Retry(Retry(...), ConnectionError('refused'), 180)``."""


def _called(row: LogRow, what: str) -> str:
    text = row.text(what, f"task{what}").strip("\"'")
    return "" if text in ("", "()", "[]", "{}", "None") else text


def _sidekiq(row: LogRow, day_first: bool | None) -> list[LogEntry]:
    """Read a job from Sidekiq's dead set or retry set, or a line of its JSON log."""
    context = row.inner("ctx")
    source = context if context.cells else row
    wrapped = _active_job(row)
    job = wrapped.text("jobid") or source.text("jid")
    if not job:
        return []
    retries = {"true": 25, "false": 0}.get(row.text("retry").lower(), number(row.get("retry")))
    make = _EntryBuilder(
        row,
        day_first,
        job,
        destination=source.text("wrapped", "class"),
        payload=digest(wrapped.get("arguments") or source.get("args")),
        max_attempts=None if retries is None else retries + 1,
        error=row.text("errorclass")[:80],
    )
    what = {"start": LogStep.STARTED, "done": LogStep.DELIVERED, "fail": LogStep.FAILED}.get(row.text("msg", "message"))
    if what is not None:
        make.add(make.at("ts", "timestamp", "time"), what)
        return make.made
    make.add(make.at("createdat", "enqueuedat"), LogStep.ENQUEUED, error="")
    make.add(make.at("failedat"), LogStep.FAILED, 1)
    if count := number(row.get("retrycount")):
        make.add(make.at("retriedat"), LogStep.FAILED, count + 1)
    return make.made


def _active_job(row: LogRow) -> LogRow:
    """Unwrap an Active Job job. Its ID is stable, whereas Sidekiq's changes on each Active Job retry."""
    arguments = parsed(row.get("args"))
    if "ActiveJob" in row.text("class") and isinstance(arguments, list) and arguments:
        return LogRow(row.place, {"it": arguments[0]}).inner("it")
    return LogRow(row.place, {})


def _sqs(row: LogRow, day_first: bool | None) -> list[LogEntry]:
    """Read a message in ``receive-message`` or Lambda format. Each row is one receipt."""
    job = row.text("messageid")
    if not job:
        return []
    cells = {**row.cells, **row.inner("attributes").cells}
    cells |= {name.removeprefix("attributes"): value for name, value in row.cells.items()}
    every = LogRow(row.place, cells)
    body = every.inner("body")
    make = _EntryBuilder(
        every,
        day_first,
        job,
        destination=every.text("eventsourcearn", "queueurl", "queue").replace("/", ":").rpartition(":")[2],
        # Ignore the SNS envelope, whose timestamp and signature differ each time.
        payload=digest(body.get("message") if body.get("topicarn") else every.get("body")),
        producer=every.text("senderid"),
    )
    received = number(every.get("approximatereceivecount", "receivecount"))
    make.add(make.at("senttimestamp"), LogStep.ENQUEUED)
    at = make.at("timestamp", "time", "receivedat", "ts") or make.at("approximatefirstreceivetimestamp")
    if at is None and received:
        at = make.at("senttimestamp")
    make.add(at, LogStep.STARTED, received)
    return make.made


_MEANINGS: Final[Mapping[LogFormat, Callable[[LogRow, bool | None], list[LogEntry]]]] = {
    LogFormat.COLUMNS: _columns,
    LogFormat.BULLMQ: _bullmq,
    LogFormat.CELERY: _celery,
    LogFormat.SIDEKIQ: _sidekiq,
    LogFormat.SQS: _sqs,
}
_RECOGNISED: Final[Mapping[LogFormat, Callable[[LogRow], bool]]] = {
    LogFormat.SQS: lambda row: bool(
        row.get("messageid") and row.get("attributes", "receipthandle", "approximatereceivecount", "md5ofbody")
    ),
    LogFormat.SIDEKIQ: lambda row: bool(row.get("jid") or row.inner("ctx").get("jid")),
    LogFormat.CELERY: lambda row: bool(
        row.text("type").startswith(("task-", "worker-"))
        or (row.get("uuid", "taskid") and row.get("name", "taskname", "datedone") and row.get("state", "status"))
    ),
    LogFormat.BULLMQ: lambda row: bool(
        row.get("attemptsmade", "atm") is not None
        or (row.get("jobid") and row.text("event") in (*_BULLMQ_EVENTS, "delayed", "progress", "stalled"))
    ),
    LogFormat.COLUMNS: lambda row: not any(row.cells.keys().isdisjoint(_NAMES[column]) for column in ("id", "time")),
}
_OTHERS: Final = """
    jid class createdat enqueuedat failedat retriedat retrycount
    uuid name taskname datecreated datedone received started succeeded
    senttimestamp approximatereceivecount attributes receipthandle
    attemptsmade processedon finishedon failedreason opts
"""
_KNOWN: Final = frozenset(_OTHERS.split()).union(*_NAMES.values())
"""Column names used to locate a CSV header."""

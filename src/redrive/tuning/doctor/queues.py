"""Converts the log formats of BullMQ, Celery, Sidekiq, SQS and their usual tools to entries."""

import enum
import itertools
import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from redrive.errors import InvalidInput
from redrive.tuning.doctor.cells import (
    hash_payload,
    name,
    parse_deadline,
    parse_json,
    parse_number,
    parse_step,
    parse_time,
)
from redrive.tuning.doctor.entry import MAX_ENTRIES, LogEntry, LogStep, check_count
from redrive.tuning.doctor.rows import LogRow, decode_file, normalize_name, read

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
_NAMES: Final = {column: (normalize_name(column), *aliases.split()) for column, aliases in COLUMNS.items()}
_SAMPLE_ROWS: Final = 1_000
"""Number of rows sampled to detect the log format."""
_MIN_ROW_BYTES: Final = 10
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
        renames = {normalize_name(name): normalize_name(column) for column, name in self.columns.items()}
        if unknown := [column for column in self.columns if column not in COLUMNS]:
            raise InvalidInput(
                f"{unknown[0]} is not a known column", param="column", hint=f"use one of: {', '.join(COLUMNS)}"
            )
        known_columns = _KNOWN_COLUMNS | set(renames)
        text = decode_file(data)
        rows = read(text, known_columns, self.notes)
        if renames:
            rows = (
                LogRow(row.place, {renames.get(name, name): cell for name, cell in row.cells.items()}) for row in rows
            )
        first_row = next(rows, None)
        if first_row is None:
            raise InvalidInput("the file has a header but no entries", param="from")
        queue = self.queue or (
            LogFormat.COLUMNS if renames else _detect_queue(read(text, known_columns, []), first_row)
        )
        if queue is LogFormat.COLUMNS and len(data) > _MIN_ROW_BYTES * MAX_ENTRIES:
            # Each row is one entry, and counting rows is much faster than parsing them.
            check_count(sum(1 for _ in itertools.islice(read(text, known_columns, []), MAX_ENTRIES + 1)))
        entries: list[LogEntry] = []
        skipped_rows: list[str] = []
        for row in itertools.chain([first_row], rows):
            row_entries = _ROW_PARSERS[queue](row, self.day_first)
            if not row_entries and queue is LogFormat.COLUMNS:
                skipped_rows.append(row.place)
            entries += row_entries
            check_count(len(entries))
        if skipped_rows:
            self.notes.append(f"skipped rows with no time and no ID ({len(skipped_rows):,}): {skipped_rows[0]}")
        if not entries:
            raise InvalidInput(
                f"no row of the log file matches the {queue} format",
                param="from",
                hint=f"its first row has: {', '.join(first_row.cells)}",
            )
        return entries


def _detect_queue(rows: Iterable[LogRow], first_row: LogRow) -> LogFormat:
    for row in itertools.islice(rows, _SAMPLE_ROWS):
        for queue, matches_format in _DETECTORS.items():
            if matches_format(row):
                return queue
    names = ", ".join(first_row.cells)
    raise InvalidInput(
        f"the log needs a job ID column and a time column; found: {names}",
        param="from",
        hint="map your columns with --column time=NAME --column id=NAME; see docs/reference/incidents.md",
    )


class _EntryBuilder:
    """Builds the entries of one row from their shared fields."""

    def __init__(self, row: LogRow, day_first: bool | None, job: str, **common: Any) -> None:
        self._row, self._day_first = row, day_first
        self._common = {"job": job, **common}
        self.job = job
        self.entries: list[LogEntry] = []

    def at(self, *names: str) -> int | None:
        """Parse the time in the first non-empty column of ``names``."""
        return parse_time(self._row.get(*names), self._row.place, day_first=self._day_first)

    def add(self, at: int | None, step: LogStep, attempt: int | None = None, **extra_fields: Any) -> None:
        """Add an entry, unless ``at`` is None."""
        if at is not None:
            self.entries.append(LogEntry(at, step=step, attempt=attempt or None, **{**self._common, **extra_fields}))


def _parse_deadline(row: LogRow, day_first: bool | None, *names: str) -> int | None:
    """Parse a due time or expiry time. None means never."""
    return parse_deadline(row.get(*names), row.place, day_first=day_first)


def _parse_columns(row: LogRow, day_first: bool | None) -> list[LogEntry]:
    """Parse a row of a generic log, whose columns are recognized by name, into at most one entry."""
    job = name(row.get(*_NAMES["id"]) or "", row.place)
    builder = _EntryBuilder(row, day_first, job)
    try:
        at = builder.at(*_NAMES["time"])
    except InvalidInput:
        if job:
            raise
        at = None
    if at is None and not job:
        return []  # a row of totals, units or remarks
    if at is None or not job:
        raise InvalidInput(f"{row.place} has no {'time' if job else 'id'}", param="from")
    status = row.get(*_NAMES["what"])
    text_columns = ("event", "destination", "producer", "release", "replay_of", "error")
    builder.add(
        at,
        LogStep.STARTED if status is None else parse_step(status, row.place),
        parse_number(row.get(*_NAMES["attempt"])),
        **{column: row.text(*_NAMES[column]) for column in text_columns},
        payload=hash_payload(row.get(*_NAMES["payload"])),
        max_attempts=parse_number(row.get(*_NAMES["max_attempts"])),
        retry_at=_parse_deadline(row, day_first, *_NAMES["retry_at"]),
        expires_at=_parse_deadline(row, day_first, *_NAMES["expires_at"]),
    )
    return builder.entries


def _parse_bullmq(row: LogRow, day_first: bool | None) -> list[LogEntry]:
    """Read a job in ``job.toJSON()`` format, or a ``QueueEvents`` line."""
    event = row.text("event", "type")
    job = row.text("jobid") or ("" if event else row.text("id"))
    if not job:
        return []
    queue = row.text("queuequalifiedname", "queuename", "queue")
    options = row.inner("opts")
    attempts_made = parse_number(row.get("attemptsmade", "atm"))
    builder = _EntryBuilder(
        row,
        day_first,
        f"{queue}:{job}" if queue else job,
        destination=row.text("name") or queue,
        payload=hash_payload(row.get("data")),
        producer=row.text("repeatjobkey", "rjk"),
        max_attempts=parse_number(options.get("attempts")),
        error=row.text("failedreason")[:80],
    )
    if event:
        return _parse_bullmq_event(row, builder, event, attempts_made)
    builder.add(builder.at("timestamp"), LogStep.ENQUEUED, error="")
    ended_at = builder.at("finishedon")
    if ended_at is None:
        builder.add(builder.at("processedon"), LogStep.FAILED if attempts_made else LogStep.STARTED, attempts_made)
        return builder.entries
    # A job that eventually succeeded may keep an earlier failure reason, so count the stack traces (one per failure).
    traces = parse_json(row.get("stacktrace"))
    failed = bool(row.get("failedreason")) and row.get("returnvalue") in (None, "null")
    trace_limit = parse_number(options.get("stacktracelimit"))  # BullMQ keeps at most this many traces
    max_traces = attempts_made if trace_limit is None or attempts_made is None else min(trace_limit, attempts_made)
    failed = failed and not (isinstance(traces, list) and max_traces is not None and len(traces) < max_traces)
    builder.add(
        ended_at, LogStep.FAILED if failed else LogStep.DELIVERED, attempts_made, **({} if failed else {"error": ""})
    )
    return builder.entries


_BULLMQ_EVENTS: Final = {
    "added": LogStep.ENQUEUED,
    "waiting": LogStep.ENQUEUED,
    "active": LogStep.STARTED,
    "completed": LogStep.DELIVERED,
    "failed": LogStep.FAILED,
}


def _parse_bullmq_event(row: LogRow, builder: _EntryBuilder, event: str, attempts_made: int | None) -> list[LogEntry]:
    at = builder.at("timestamp", "time", "ts")
    if at is None and (stamp := row.text("id").partition("-")[0]):  # a stream entry's ID starts with its time
        at = parse_time(stamp, row.place)
    if event in _BULLMQ_EVENTS:
        # A finished job that is waiting again was retried manually.
        is_manual_retry = event == "waiting" and row.text("prev") in ("failed", "completed")
        replay_fields = {"replay_of": builder.job} if is_manual_retry else {}
        builder.add(at, _BULLMQ_EVENTS[event], attempts_made, **replay_fields)
    return builder.entries


def _parse_celery(row: LogRow, day_first: bool | None) -> list[LogEntry]:
    """Read a Celery task event, a Flower task or a django-celery-results row."""
    job = row.text("uuid", "taskid")
    if not job:
        return []
    parent = row.text("parentid", "parent")
    retries = parse_number(row.get("retries"))
    attempt = None if retries is None else retries + 1
    builder = _EntryBuilder(
        row,
        day_first,
        job,
        destination=row.text("name", "taskname"),
        payload=hash_payload(
            "".join(part for part in (_argument_text(row, "args"), _argument_text(row, "kwargs")) if part)
        ),
        producer=row.text("periodictaskname"),
        replay_of="" if parent == job else parent,  # a retry is its own parent
        retry_at=_parse_deadline(row, day_first, "eta"),
        expires_at=_parse_deadline(row, day_first, "expires"),
        error=next((name for name in _EXCEPTION_NAME.findall(row.text("exception")) if name != "Retry"), "")
        or row.inner("result").text("exctype")[:80],
    )
    kind = row.text("type")
    if kind.startswith("task-"):
        at = builder.at("timestamp")
        if kind == "task-sent":
            builder.add(at, LogStep.ENQUEUED, producer=row.text("hostname").rpartition("@")[2])  # gen<pid>@host
        elif kind == "task-received":  # task-started has no attempt number
            builder.add(at, LogStep.STARTED, attempt)
        elif kind in ("task-retried", "task-failed"):
            builder.add(at, LogStep.FAILED, attempt)
        elif kind == "task-succeeded":
            builder.add(at, LogStep.DELIVERED, attempt)
        return builder.entries
    builder.add(builder.at("sent", "datecreated"), LogStep.ENQUEUED, error="")
    builder.add(builder.at("started", "received", "datestarted"), LogStep.STARTED, attempt, error="")
    state = normalize_name(row.text("state", "status")).upper()
    if state in ("FAILURE", "RETRY"):
        builder.add(builder.at("failed", "retried", "datedone", "timestamp"), LogStep.FAILED, attempt)
    elif state == "SUCCESS":
        builder.add(builder.at("succeeded", "datedone", "timestamp"), LogStep.DELIVERED, attempt, error="")
    return builder.entries


_EXCEPTION_NAME: Final = re.compile(r"(\w{1,80})\(")
"""Matches the exception names in ``Retry(Retry(...), ConnectionError('refused'), 180)``."""


def _argument_text(row: LogRow, column: str) -> str:
    text = row.text(column, f"task{column}").strip("\"'")
    return "" if text in ("", "()", "[]", "{}", "None") else text


def _parse_sidekiq(row: LogRow, day_first: bool | None) -> list[LogEntry]:
    """Read a job from Sidekiq's dead set or retry set, or a line of its JSON log."""
    context = row.inner("ctx")
    source = context if context.cells else row
    wrapped = _unwrap_active_job(row)
    job = wrapped.text("jobid") or source.text("jid")
    if not job:
        return []
    retries = {"true": 25, "false": 0}.get(row.text("retry").lower(), parse_number(row.get("retry")))
    builder = _EntryBuilder(
        row,
        day_first,
        job,
        destination=source.text("wrapped", "class"),
        payload=hash_payload(wrapped.get("arguments") or source.get("args")),
        max_attempts=None if retries is None else retries + 1,
        error=row.text("errorclass")[:80],
    )
    logged_step = {"start": LogStep.STARTED, "done": LogStep.DELIVERED, "fail": LogStep.FAILED}.get(
        row.text("msg", "message")
    )
    if logged_step is not None:
        builder.add(builder.at("ts", "timestamp", "time"), logged_step)
        return builder.entries
    builder.add(builder.at("createdat", "enqueuedat"), LogStep.ENQUEUED, error="")
    builder.add(builder.at("failedat"), LogStep.FAILED, 1)
    if count := parse_number(row.get("retrycount")):
        builder.add(builder.at("retriedat"), LogStep.FAILED, count + 1)
    return builder.entries


def _unwrap_active_job(row: LogRow) -> LogRow:
    """Unwrap an Active Job job. Its ID is stable, whereas Sidekiq's changes on each Active Job retry."""
    arguments = parse_json(row.get("args"))
    if "ActiveJob" in row.text("class") and isinstance(arguments, list) and arguments:
        return LogRow(row.place, {"it": arguments[0]}).inner("it")
    return LogRow(row.place, {})


def _parse_sqs(row: LogRow, day_first: bool | None) -> list[LogEntry]:
    """Read a message in ``receive-message`` or Lambda format. Each row is one receipt."""
    job = row.text("messageid")
    if not job:
        return []
    cells = {**row.cells, **row.inner("attributes").cells}
    cells |= {name.removeprefix("attributes"): value for name, value in row.cells.items()}
    merged_row = LogRow(row.place, cells)
    body = merged_row.inner("body")
    builder = _EntryBuilder(
        merged_row,
        day_first,
        job,
        destination=merged_row.text("eventsourcearn", "queueurl", "queue").replace("/", ":").rpartition(":")[2],
        # Ignore the SNS envelope, whose timestamp and signature differ each time.
        payload=hash_payload(body.get("message") if body.get("topicarn") else merged_row.get("body")),
        producer=merged_row.text("senderid"),
    )
    receive_count = parse_number(merged_row.get("approximatereceivecount", "receivecount"))
    builder.add(builder.at("senttimestamp"), LogStep.ENQUEUED)
    at = builder.at("timestamp", "time", "receivedat", "ts") or builder.at("approximatefirstreceivetimestamp")
    if at is None and receive_count:
        at = builder.at("senttimestamp")
    builder.add(at, LogStep.STARTED, receive_count)
    return builder.entries


_ROW_PARSERS: Final[Mapping[LogFormat, Callable[[LogRow, bool | None], list[LogEntry]]]] = {
    LogFormat.COLUMNS: _parse_columns,
    LogFormat.BULLMQ: _parse_bullmq,
    LogFormat.CELERY: _parse_celery,
    LogFormat.SIDEKIQ: _parse_sidekiq,
    LogFormat.SQS: _parse_sqs,
}
_DETECTORS: Final[Mapping[LogFormat, Callable[[LogRow], bool]]] = {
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
_QUEUE_COLUMNS: Final = """
    jid class createdat enqueuedat failedat retriedat retrycount
    uuid name taskname datecreated datedone received started succeeded
    senttimestamp approximatereceivecount attributes receipthandle
    attemptsmade processedon finishedon failedreason opts
"""
_KNOWN_COLUMNS: Final = frozenset(_QUEUE_COLUMNS.split()).union(*_NAMES.values())
"""Column names used to locate a CSV header."""

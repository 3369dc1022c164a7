"""Reading the logs of other queues, as those write them and as people save them."""

import json
from typing import Any

import pytest

from redrive.errors import InvalidInput
from redrive.tuning.doctor.entry import MAX_ENTRIES, LogEntry, LogStep
from redrive.tuning.doctor.queues import LogFormat, LogReader

AT = 1_766_491_200  # 2025-12-23 12:00:00Z
CSV = """\
time,id,what,attempt,event,destination,error
2025-12-23T12:00:00Z,job-1,enqueued,,Bestellung-Ä7,https://erp.example/hooks,
2025-12-23T12:00:01.5Z,job-1,failed,1,Bestellung-Ä7,https://erp.example/hooks,"Timeout, after 30 s"
2025-12-23T12:01:00Z,job-1,delivered,2,Bestellung-Ä7,https://erp.example/hooks,
"""


def us(seconds: float) -> int:
    return round(seconds * 1_000_000)


def read(text: str | bytes, **options: Any) -> list[LogEntry]:
    return LogReader(**options).entries(text if isinstance(text, bytes) else text.encode())


def lines(*rows: dict[str, Any]) -> str:
    return "".join(json.dumps(row) + "\n" for row in rows)


COMMON_FIELDS = {"event": "Bestellung-Ä7", "destination": "https://erp.example/hooks"}
EXPECTED = [
    LogEntry(us(AT), "job-1", LogStep.ENQUEUED, **COMMON_FIELDS),
    LogEntry(us(AT + 1.5), "job-1", LogStep.FAILED, 1, error="Timeout, after 30 s", **COMMON_FIELDS),
    LogEntry(us(AT + 60), "job-1", LogStep.DELIVERED, 2, **COMMON_FIELDS),
]
CELLS = [line.split(",", 6) for line in CSV.replace('"', "").splitlines()]
SWAPPED = "\n".join(",".join(f'"{cell}"' for cell in reversed(row)) for row in CELLS)


@pytest.mark.promise("doctor-reads-what-people-save")
@pytest.mark.parametrize(
    "data",
    [
        CSV.encode(),
        CSV.encode("utf-8-sig"),
        CSV.replace(",", "\t").replace('"Timeout\t', "Timeout,").replace('s"', "s").encode(),
        CSV.replace("\n", "\r\n").encode(),
        CSV.replace("\n", "\r").encode(),
        CSV.replace("\n", "\n\n,,,,,,\n").encode(),
        CSV.replace(",", ";").replace('"Timeout;', '"Timeout,').encode(),
        ("sep=;\n" + CSV.replace(",", ";").replace('"Timeout;', '"Timeout,')).encode(),
        ("Export of the queue\n\n" + CSV).encode(),
        SWAPPED.encode(),
        CSV.replace("time,id,what,attempt", "Timestamp,Job ID,Status,Attempt number").encode(),
        CSV.replace("Z,", "+00:00,").replace("T12", " 12").encode(),
        CSV.replace("2025-12-23T", "23.12.2025 ").replace("Z,", ",").encode(),
        CSV.replace("2025-12-23T12", "12/23/2025 12").replace("Z,", " PM,").encode(),
        (CSV + CSV).encode(),
        (CSV + "Total,,,3,,,\n").encode(),
        json.dumps([dict(zip(CELLS[0], row, strict=True)) for row in CELLS[1:]], indent=2).encode(),
        lines(*(dict(zip(CELLS[0], row, strict=True)) for row in CELLS[1:])).encode("utf-8-sig"),
        b"```json\n"
        + json.dumps([dict(zip(CELLS[0], row, strict=True)) for row in CELLS[1:]], indent=2).encode()
        + b"\n```\n",
        b"worker is up\n10:00 web-1 | "
        + lines(*(dict(zip(CELLS[0], row, strict=True)) for row in CELLS[1:])).encode()
        + b'{"ti',
    ],
    ids=[
        *["plain", "mark", "tabs", "CRLF", "CR", "blank"],
        *["semicolons", "sep=", "title", "other order", "other names", "blank in time", "German dates", "US dates"],
        *["twice", "sum", "JSON", "JSON Lines with a mark", "JSON from a page", "JSON Lines with others between"],
    ],
)
def test_same_log_parses_equally_in_every_file_format(data: bytes) -> None:
    assert list(dict.fromkeys(read(data))) == EXPECTED


@pytest.mark.promise("doctor-reads-what-people-save")
@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le", "utf-16-be", "cp1252"])
def test_log_in_another_encoding_is_refused_by_name(encoding: str) -> None:
    with pytest.raises(InvalidInput, match="not UTF-8"):
        read(CSV.encode(encoding))


SEPARATORS = ",;|\t" * 4
"""As many separators of each kind as a row of :func:`failures` has."""


def failures(separator: str, errors: dict[int, str]) -> str:
    """The log of a hundred failures, one in each minute, with these words in some."""
    rows = [["time", "id", "what", "attempt", "error"]]
    for number in range(100):
        rows.append([str(AT + 60 * number), f"job-{number}", "failed", "1", errors.get(number, "refused")])
    return "".join(separator.join(row) + "\n" for row in rows)


@pytest.mark.promise("doctor-reads-what-people-save")
@pytest.mark.parametrize("separator", ["\t", ",", ";", "|"])
@pytest.mark.parametrize(
    ("errors", "read_as"),
    [
        ({5: '"refused'}, {5: "refused"}),
        ({5: '"refused', 50: 'they said "no"'}, {5: "refused", 50: 'they said "no"'}),
        ({5: '"', 50: '"'}, {5: "", 50: ""}),
        ({5: '"no" they said', 99: '"refused'}, {5: "no they said", 99: "refused"}),
        ({5: '"Traceback\n  main\n  run ""x""\nOSError"'}, {5: 'Traceback\n  main\n  run "x"\nOSError'}),
        ({5: '"a, b; c|\td\ne, f; g|\th"'}, {5: "a, b; c|\td\ne, f; g|\th"}),
        (
            {5: f'"twice\nINSERT{SEPARATORS}\nVALUES (17{SEPARATORS}9)"'},
            {5: f"twice\nINSERT{SEPARATORS}\nVALUES (17{SEPARATORS}9)"},
        ),
        ({5: f'"twice:\n17{SEPARATORS}9\n\n18{SEPARATORS}9"'}, {5: f"twice:\n17{SEPARATORS}9\n\n18{SEPARATORS}9"}),
        ({5: '"', 6: '"'}, {5: "", 6: ""}),
        ({5: '"', 7: "refused\n", 50: '"'}, {5: "", 7: "refused", 50: ""}),
    ],
    ids=[
        "never closed",
        "closed at the end of another",
        "alone in two cells",
        "followed by text",
        "lines",
        "two lines",
        "lines of SQL",
        "lines of numbers",
        "alone in two lines",
        "with a blank line between",
    ],
)
def test_stray_quote_in_a_csv_log_does_not_swallow_later_rows(
    separator: str, errors: dict[int, str], read_as: dict[int, str]
) -> None:
    reader = LogReader()
    entries = reader.entries(failures(separator, errors).encode())
    assert [entry.job for entry in entries] == [f"job-{number}" for number in range(100)]
    assert {number: entries[number].error for number in errors} == read_as
    assert reader.notes == []


@pytest.mark.promise("doctor-reads-what-people-save")
@pytest.mark.parametrize("kept_chars", [3, 10, 13, 17, 24])
def test_truncated_last_row_of_a_csv_log_is_reported(kept_chars: int) -> None:
    log, reader = failures(",", {}), LogReader()
    begin = log.rindex(str(AT + 60 * 99))
    assert len(reader.entries(log[: begin + kept_chars].encode())) == 99
    (note,) = reader.notes
    assert "line 101 " in note
    assert "cut off" in note


@pytest.mark.promise("doctor-reads-what-people-save")
@pytest.mark.parametrize("indent", [None, 1])
def test_truncated_json_list_is_reported(indent: int | None) -> None:
    log = json.dumps([{"id": f"job-{number}", "time": AT} for number in range(9)], indent=indent)
    complete_reader, truncated_reader = LogReader(), LogReader()
    assert len(complete_reader.entries(log.encode())) == 9
    assert len(truncated_reader.entries(log[: log.index("job-5") - 9].rpartition("}")[0].encode() + b"},")) == 5
    assert complete_reader.notes == []
    (note,) = truncated_reader.notes
    assert "cut off" in note


@pytest.mark.promise("doctor-reads-what-people-save")
@pytest.mark.parametrize("entry", ['{"id": 7, "time": 1766491200}', '[\n  {"id": 7, "time": 1766491200},\n  ...\n]'])
def test_entry_in_a_markdown_code_fence_is_read(entry: str) -> None:
    reader = LogReader()
    assert [parsed.job for parsed in reader.entries(f"```json\n{entry}\n```\n".encode())] == ["7"]
    assert not any("```" in note or "cut off" in note for note in reader.notes)


@pytest.mark.promise("doctor-reads-what-people-save")
def test_skipped_rows_are_reported_in_a_note() -> None:
    reader = LogReader()
    units = CSV.replace("\n", "\n,,-,-,,,\n", 1)
    assert len(reader.entries((units + "Total,,,3,,,\n(3 rows)\n").encode())) == 3
    (note,) = reader.notes
    assert note.endswith("(3): line 2")


@pytest.mark.promise("doctor-reads-what-people-save")
@pytest.mark.full
def test_too_many_entries_are_refused_before_parsing() -> None:
    row = f"{AT},job-1,vanished\n"
    with pytest.raises(InvalidInput, match="more than 500,000 entries"):
        read("time,id,what\n" + row * (MAX_ENTRIES + 1))


@pytest.mark.promise("doctor-reads-what-people-save")
@pytest.mark.parametrize(
    "time",
    [
        *[AT, str(AT), f"{AT},0", AT * 1000, AT * 10**6, AT * 10**9, "Dec 23, 2025 @ 12:00:00.000"],
        *["1,766,491,200", "1.766.491.200,00", "20251223120000", 202512231200, "20251223120000000"],
    ],
)
def test_timestamps_are_parsed_in_any_unit(time: Any) -> None:
    assert read(lines({"id": 7, "time": time})) == [LogEntry(us(AT), "7", LogStep.STARTED)]


@pytest.mark.promise("doctor-reads-what-people-save")
@pytest.mark.parametrize(
    "never",
    [
        *["0001-01-01T00:00:00Z", "0001-01-01T00:00:00+01:00", "1/1/0001 12:00:00 AM", "0000-00-00 00:00:00"],
        *["1900-01-01 00:00:00", "1970-01-01T00:00:00Z", "9999-12-31T23:59:59.9999999Z", "0", 0, None],
        *["2999-12-31", "1753-01-01", "1970-01-01 01:00:00", "infinity", "NULL", "-", -1, 2**63 - 1],
        *[253402300799, 253402300799999],  # 9999-12-31 as Unix time
    ],
)
def test_placeholder_expiry_and_retry_timestamps_are_parsed_as_none(never: Any) -> None:
    (entry,) = read(lines({"id": 7, "time": AT, "expires_at": never, "retry_at": never}))
    assert (entry.expires_at, entry.retry_at) == (None, None)
    task = {"type": "task-received", "uuid": "a", "timestamp": AT, "expires": never, "eta": never}
    assert read(lines(task)) == [LogEntry(us(AT), "a", LogStep.STARTED)]


@pytest.mark.promise("doctor-reads-what-people-save")
@pytest.mark.parametrize("unclear", ["03/04/2026 10:00", "1.76649E+12", "in 5 minutes"])
def test_unparseable_expiry_time_is_refused(unclear: str) -> None:
    with pytest.raises(InvalidInput, match=r"line 1: .* parsed as a time"):
        read(lines({"id": 7, "time": AT, "expires_at": unclear}))


@pytest.mark.promise("doctor-reads-what-people-save")
@pytest.mark.parametrize(
    "time",
    ["20261301080000", "1" * 30, "9" * 400, "-5", "2612-01-01", "1066-10-14T09:00:00Z", 99_999_999_999, 253402300799],
)
def test_impossible_times_are_refused(time: Any) -> None:
    with pytest.raises(InvalidInput, match=r"line 1: .* parsed as a time"):
        read(lines({"id": 7, "time": time}))


@pytest.mark.promise("doctor-reads-what-people-save")
@pytest.mark.parametrize(
    ("text", "count"),
    [
        *[("3", 3), ("3.0", 3), ("3,00", 3), ("1,000", 1000), ("1.000", 1000), ("1 000", 1000), ("1'234", 1234)],
        *[("1\u202f000", 1000), ("1,234,567", 1_234_567), ("1,000.00", 1000), ("1,00,000", None), ("many", None)],
    ],
)
def test_attempt_numbers_in_spreadsheet_formats_are_read(text: str, count: int | None) -> None:
    assert read(lines({"id": 7, "time": AT, "attempt": text}))[0].attempt == count


@pytest.mark.promise("doctor-reads-what-people-save")
def test_csv_log_starting_with_pk_is_not_mistaken_for_a_zip_file() -> None:
    assert [entry.job for entry in read(f"PK,time,id\n1,{AT},a\n")] == ["a"]


@pytest.mark.promise("doctor-reads-what-people-save")
@pytest.mark.parametrize(
    ("text", "message", "hint"),
    [
        ("", "empty", None),
        ("a;b\n1;2\n", "the first line is: a;b", "--column time="),
        ("id,time\n1,03/04/2026 10:00\n", "line 2: '03/04/2026 10:00'", "--day-first"),
        ("id,time\n1,1.76649E+12\n", "line 2: '1.76649E+12'", "rounded"),
        ("id,time\n1.2E+15,2026-01-01\n", "line 2: a spreadsheet has rounded the ID 1.2E+15", "as text"),
        ("id,time\n1,46015.5\n", "line 2: '46015.5'", "Unix time"),
        ("id,time,what\n1,2026-01-01,vanished\n", "line 2: 'vanished'", "enqueued, started"),
        ("id,time\n,2026-01-01\n", "line 2 has no id", None),
        ("id,time\n", "no entries", None),
        ('{"id": 1, "time": \nnonsense\n', "line 1 is not JSON", "JSON Lines"),
        ('{"a": 1}\n', "found: a", "--column"),
        ("\x1f\x8b", "compressed", "unpack"),
        ("PK\x03\x04", "a spreadsheet or an archive", "save it as CSV"),
        ('[{"id": 1, "time": 1766491200}, {"id": 2, "time": "soon"}]', "entry 2: 'soon'", "Unix time"),
        ('{"id": 1, "time": 1766491200}\n[{"id": 2, "time": 1766491200}, {"id": 3}]', "line 2, entry 2 has no", None),
    ],
)
def test_parse_error_names_its_line(text: str, message: str, hint: str | None) -> None:
    with pytest.raises(InvalidInput) as caught:
        read(text.encode("latin-1"))
    assert message in caught.value.message
    assert hint is None or hint in (caught.value.hint or "")


@pytest.mark.promise("doctor-reads-what-people-save")
def test_csv_columns_can_be_mapped_and_dates_read_day_first() -> None:
    text = "when,job_ref,code\n03/04/2026 10:00,a,503\n"
    columns = {"time": "when", "id": "job_ref", "what": "code"}
    (april,) = read(text, columns=columns, day_first=True)
    (march,) = read(text, columns=columns, day_first=False)
    assert (april.job, april.step, april.at - march.at) == ("a", LogStep.FAILED, 30 * 86_400_000_000)
    with pytest.raises(InvalidInput, match=r"^jobs .* column"):
        read(text, columns={"jobs": "job_ref"})


def summarize(entries: list[LogEntry]) -> list[tuple[float, str, str, int | None]]:
    """Seconds after the first, the job, what happened and the attempt."""
    return [((entry.at - entries[0].at) / 1e6, entry.job, entry.step.value, entry.attempt) for entry in entries]


@pytest.mark.promise("doctor-knows-queues")
def test_bullmq_job_exports_are_parsed() -> None:
    failed = {
        "name": "hook", "data": {"order": 42}, "opts": {"attempts": 3, "backoff": {"type": "fixed", "delay": 1000}},
        "id": "7", "progress": 0, "returnvalue": None, "stacktrace": ["Error: 1", "Error: 2", "Error: 3"], "delay": 0,
        "attemptsMade": 3, "attemptsStarted": 3, "stalledCounter": 0, "timestamp": AT * 1000,
        "finishedOn": (AT + 9) * 1000, "processedOn": (AT + 8) * 1000, "failedReason": "connect ECONNREFUSED",
        "queueQualifiedName": "bull:out",
    }  # fmt: skip
    late = failed | {"id": "8", "attemptsMade": 2, "stacktrace": ["Error: 1"]}  # succeeded after a failure
    delayed = {**failed, "id": "9", "attemptsMade": 1}
    del delayed["finishedOn"]
    cut = {**failed, "id": "10", "stacktrace": ["Error: 3"], "opts": {"attempts": 3, "stackTraceLimit": 1}}
    entries = read(json.dumps([failed, late, delayed, cut], indent=1))
    assert summarize(entries) == [
        (0, "bull:out:7", "enqueued", None),
        (9, "bull:out:7", "failed", 3),
        (0, "bull:out:8", "enqueued", None),
        (9, "bull:out:8", "delivered", 2),
        (0, "bull:out:9", "enqueued", None),
        (8, "bull:out:9", "failed", 1),
        (0, "bull:out:10", "enqueued", None),
        (9, "bull:out:10", "failed", 3),
    ]
    assert (entries[1].max_attempts, entries[1].error, entries[1].destination) == (3, "connect ECONNREFUSED", "hook")
    assert entries[1].payload == entries[3].payload != ""


@pytest.mark.promise("doctor-knows-queues")
def test_bullmq_event_streams_are_parsed() -> None:
    events = [
        {"event": "added", "jobId": "7", "name": "hook"},
        {"event": "waiting", "jobId": "7"},
        {"event": "active", "jobId": "7", "prev": "waiting"},
        {"event": "failed", "jobId": "7", "failedReason": "x", "prev": "active"},
        {"event": "retries-exhausted", "jobId": "7", "attemptsMade": "1"},
        {"event": "waiting", "jobId": "7", "prev": "failed"},
        {"event": "drained"},
    ]
    entries = read(lines(*({"id": f"{(AT + n) * 1000}-0", **event} for n, event in enumerate(events))))
    assert [row[2] for row in summarize(entries)] == ["enqueued", "enqueued", "started", "failed", "enqueued"]
    assert [entry.replay_of for entry in entries] == ["", "", "", "", "7"]


@pytest.mark.promise("doctor-knows-queues")
def test_celery_events_are_parsed() -> None:
    task = {
        "uuid": "0f1e2d3c-0000-4000-8000-000000000001",
        "hostname": "celery@w1",
        "pid": 7,
        "clock": 5,
        "utcoffset": 0,
    }
    task_details = {
        "name": "shop.send",
        "args": "(42,)",
        "kwargs": "{}",
        "eta": None,
        "root_id": task["uuid"],
        "parent_id": None,
    }
    entries = read(
        lines(
            {"type": "worker-heartbeat", "hostname": "celery@w1", "timestamp": AT, "freq": 2.0},
            {"type": "task-sent", **task, **task_details, "hostname": "gen1@web-1", "retries": 0, "timestamp": AT},
            {"type": "task-received", **task, **task_details, "retries": 0, "timestamp": AT + 0.25},
            {"type": "task-started", **task, "timestamp": AT + 0.5},
            {"type": "task-retried", **task, "exception": "ConnectionError('refused')", "timestamp": AT + 1},
            {"type": "task-received", **task, **task_details, "retries": 1, "eta": "2025-12-23T12:03:01+00:00",
             "expires": "2025-12-23T12:01:00+00:00", "timestamp": AT + 2},
            {"type": "task-succeeded", **task, "result": "None", "runtime": 0.1, "timestamp": AT + 181},
        )
    )  # fmt: skip
    assert [row[2:] for row in summarize(entries)] == [
        *[("enqueued", None), ("started", 1), ("failed", None), ("started", 2), ("delivered", None)]
    ]
    assert (entries[0].producer, entries[0].destination, entries[2].error) == (
        "web-1",
        "shop.send",
        "ConnectionError",
    )
    assert (entries[3].retry_at, entries[3].expires_at) == (us(AT + 181), us(AT + 60))


@pytest.mark.promise("doctor-knows-queues")
def test_flower_task_exports_are_parsed() -> None:
    task = {
        "args": "[3, 4]", "kwargs": "{}", "eta": None, "exception": None, "expires": None, "failed": None,
        "name": "tasks.add", "received": AT + 0.1, "result": "'7'", "retried": None, "retries": 0, "sent": None,
        "started": AT + 0.2, "state": "SUCCESS", "succeeded": AT + 0.3, "timestamp": AT + 0.3, "worker": "celery@w1",
    }  # fmt: skip
    failed = task | {"state": "FAILURE", "succeeded": None, "failed": AT + 5, "exception": "ValueError()", "retries": 3}
    entries = read(json.dumps({"a": task | {"uuid": "a"}, "b": failed | {"uuid": "b"}}))
    assert [row[1:] for row in summarize(entries)] == [
        *[("a", "started", 1), ("a", "delivered", 1), ("b", "started", 4), ("b", "failed", 4)]
    ]


@pytest.mark.promise("doctor-knows-queues")
def test_sidekiq_job_exports_are_parsed() -> None:
    dead = {
        "retry": 5, "queue": "default", "class": "HookJob", "args": [42], "jid": "b4a577edbccf1d805744efa9",
        "created_at": float(AT), "enqueued_at": AT + 50.5, "error_class": "Errno::ECONNREFUSED", "error_message": "no",
        "failed_at": AT + 1.0, "retry_count": 4, "retried_at": AT + 51.0,
    }  # fmt: skip
    entries = read(lines(dead, dead | {"jid": "c", "created_at": AT * 1000, "retry": True}))
    assert summarize(entries[:3]) == [
        (0, dead["jid"], "enqueued", None),
        (1, dead["jid"], "failed", 1),
        (51, dead["jid"], "failed", 5),
    ]
    assert [entry.max_attempts for entry in entries[2:4]] == [6, 26]
    assert (entries[2].error, entries[2].destination) == ("Errno::ECONNREFUSED", "HookJob")


@pytest.mark.promise("doctor-knows-queues")
def test_active_job_retries_in_sidekiq_are_grouped_by_job_id() -> None:
    inner = {"job_class": "HookJob", "job_id": "same", "arguments": [42], "executions": 1}
    outer = {"class": "ActiveJob::QueueAdapters::SidekiqAdapter::JobWrapper", "wrapped": "HookJob", "created_at": AT}
    entries = read(lines(*({**outer, "jid": jid, "args": [inner]} for jid in ("x1", "x2"))))
    assert {(entry.job, entry.destination) for entry in entries} == {("same", "HookJob")}


@pytest.mark.promise("doctor-knows-queues")
def test_sidekiq_json_logs_are_parsed() -> None:
    def line(second: int, message: str, **context: str) -> dict[str, Any]:
        return {
            "ts": f"2025-12-23T12:00:{second:02}.000Z",
            "pid": 1,
            "tid": "a1",
            "lvl": "INFO",
            "msg": message,
            "ctx": context,
        }

    job_context = {"class": "HookJob", "jid": "b4"}
    log = [
        line(0, "Booted Rails"),
        line(1, "start", **job_context),
        line(2, "fail", elapsed="1.0", **job_context),
        line(9, "done", **job_context),
    ]
    assert [row[1:3] for row in summarize(read(lines(*log)))] == [
        ("b4", "started"),
        ("b4", "failed"),
        ("b4", "delivered"),
    ]


@pytest.mark.promise("doctor-knows-queues")
def test_sqs_messages_and_lambda_records_are_parsed() -> None:
    def message(received: int, body: str) -> dict[str, Any]:
        return {
            "MessageId": "m1", "ReceiptHandle": "AQEB", "MD5OfBody": "0", "Body": body,
            "Attributes": {
                "SenderId": "AIDA:web-1", "SentTimestamp": str(AT * 1000), "ApproximateReceiveCount": str(received),
                "ApproximateFirstReceiveTimestamp": str(AT * 1000 + 500),
            },
        }  # fmt: skip

    def wrapped(signature: str) -> str:
        return json.dumps({"Type": "Notification", "TopicArn": "arn", "Message": "42", "Signature": signature})

    responses = [{"Messages": [message(1, wrapped("a"))]}, {"Messages": [message(3, wrapped("b"))]}]
    entries = read("\n".join(json.dumps(response, indent=4) for response in responses))
    first_receive = [(0, "m1", "enqueued", None), (0.5, "m1", "started", 1)]
    assert summarize(entries) == [*first_receive, first_receive[0], (0.5, "m1", "started", 3)]
    assert len({entry.payload for entry in entries}) == 1
    record = {"messageId": "m1", "body": "42", "eventSourceARN": "arn:aws:sqs:x:1:out"}
    received = read(json.dumps({"Records": [record | {"attributes": message(2, "")["Attributes"]}]}))[1]
    assert (received.destination, received.attempt, received.producer) == ("out", 2, "AIDA:web-1")


def test_explicit_queue_format_overrides_detection() -> None:
    with pytest.raises(InvalidInput, match=r"no row.*celery"):
        read(CSV, queue=LogFormat.CELERY)

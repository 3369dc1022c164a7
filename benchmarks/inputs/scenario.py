"""The memory that a PostgreSQL backend needs for one large input to the SQL functions."""

import json
import re
from collections.abc import Callable
from functools import partial
from pathlib import Path

import psycopg

from benchmarks.scenario import Context, Figures, Row, RunFailed, Scenario
from benchmarks.support.noop_jobs import application

VALID_BYTES, OVERSIZED_BYTES = 1_000_000, 10_000_000


def array_of(element: str, size: int) -> str:
    return "[" + ",".join([element] * (size // (len(element) + 1))) + "]"


def string_of(characters: str, size: int) -> str:
    return '"' + characters * (size // len(characters.encode())) + '"'


SHAPES: dict[str, Callable[[int], str]] = {
    "string": partial(string_of, "x"),
    "nested": lambda size: '{"b":0,"a":' * 60 + string_of("x", size) + "}" * 60,
    "members": lambda size: "{" + ",".join(f'"{n:x}":0' for n in range(size // 10)) + "}",
    "numbers": partial(array_of, "1"),
    "records": partial(array_of, '{"total":12.5,"lines":[1,2],"name":"Ada Lovelace","id":1234567}'),
    "escapes": partial(string_of, r"\u0000\\\"\n\ud83d\udce6"),
    "unicode": partial(string_of, "é漢📦"),
    "decimal": lambda size: "0." + "1" * size,
}
CALLS = {
    "enqueue": "SELECT redrive.enqueue('noop', %s::json, to_json(random()::text))",
    "publish": "SELECT redrive.publish('a', %s::json, to_json(random()::text))",
    "body": "SELECT redrive.publish('a', body => %s, event_id => to_json(random()::text))",
    "enqueue_many": "SELECT redrive.enqueue_many(%s::json)",
    "publish_many": "SELECT redrive.publish_many(%s::json)",
    "key": "SELECT redrive.cancel('acme', %s::json)",
}
CASES = [
    *(("enqueue", shape, VALID_BYTES) for shape in SHAPES),
    *((call, "nested", VALID_BYTES) for call in ("publish", "body", "enqueue_many", "publish_many")),
    ("enqueue_many", "numbers", VALID_BYTES),
    ("publish_many", "escapes", VALID_BYTES),
    *((call, "nested", OVERSIZED_BYTES) for call in CALLS),
]


def argument_of(call: str, payload: str) -> str | bytes:
    key = json.dumps(str(len(payload)))
    if call == "enqueue_many":
        return f'[{{"handler": "noop", "key": {key}, "payload": {payload}}}]'
    if call == "publish_many":
        return f'[{{"event_type": "a", "event_id": {key}, "payload": {payload}}}]'
    return payload.encode() if call == "body" else payload


def memory_bytes(pid: int, field: str) -> int:
    status = Path(f"/proc/{pid}/status").read_text(encoding="utf-8")
    return int(re.findall(rf"{field}:\s+(\d+) kB", status)[0]) * 1024


def create_ledger(url: str) -> None:
    with application(url) as app:
        app.init()
        app.run(burst=True)


def measure(call: str, shape: str, size: int, context: Context) -> Figures:
    """Return the growth of a new backend's peak memory, including the shared buffers that it writes."""
    payload = SHAPES[shape](size)
    url = context.server.url(context.template("inputs", create_ledger))
    with psycopg.connect(url) as conn, conn.transaction(force_rollback=True):
        conn.execute(CALLS[call], [argument_of(call, "1")])  # compiles the functions
        before = memory_bytes(conn.info.backend_pid, "VmRSS")
        try:
            conn.execute(CALLS[call], [argument_of(call, payload)])
        except psycopg.errors.InvalidParameterValue:
            if size == VALID_BYTES:
                raise
        else:
            if size == OVERSIZED_BYTES:
                raise RunFailed(f"{call} accepted {size:,} bytes")
        growth = memory_bytes(conn.info.backend_pid, "VmHWM") - before
    return {"memory": growth / len(payload.encode())}


def name_of(call: str, shape: str, size: int) -> str:
    return f"{call}_{shape}" if size == VALID_BYTES else f"{call}_oversized"


def row_of(call: str, shape: str, size: int) -> Row:
    name = name_of(call, shape, size)
    title = f"Backend memory per byte of input: {call}, {shape}, {size // 1_000_000} MB"
    return Row(name, title, name, "memory", "{:.1f}", at_most=20 if size == VALID_BYTES else 12)


SCENARIO = Scenario(
    rows=[row_of(*case) for case in CASES],
    workloads={name_of(*case): partial(measure, *case) for case in CASES},
    runs=1,
)

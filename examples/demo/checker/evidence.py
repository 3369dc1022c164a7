"""Reads the offline checker's three sources into plain rows.

The **producer log** (:class:`ProducerLog`) has a ``tried`` line before each enqueue or publish call, and an
``acknowledged`` line after it returns. An unacknowledged call may or may not have committed.

The **ledger** is read in one read-only transaction with the checker's own SQL, so that a bug in the engine's queries
cannot hide itself.

The **oracle** is the receiver's log (:class:`receiver.RecordedRequest`) or, for Python jobs, an
:class:`EffectsLog` written by the handler.
"""

import json
import os
import sqlite3
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Any, Protocol
from urllib.parse import quote

lazy import psycopg
lazy from psycopg.rows import dict_row

from redrive.domain.identity import attempt_id, from_text, to_text
from redrive.ledger import statements
from redrive.ledger.opening import is_postgres
from redrive.ledger.tx import Dialect
lazy from redrive.ledger.postgres.connect import PostgresUrl, connect

Lines = Path | str | Iterable[Mapping[str, Any]]
"""The path of a JSON Lines file, or its parsed objects."""


class _JsonLines:
    """Appends JSON lines to a file; each is on disk when the call returns. Safe in several processes at once."""

    def __init__(self, path: Path | str) -> None:
        self._fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)

    def _write(self, line: Mapping[str, Any]) -> None:
        stamped = {"at_us": time.time_ns() // 1000, **line}
        os.write(self._fd, json.dumps(stamped, separators=(",", ":")).encode() + b"\n")
        os.fsync(self._fd)

    def close(self) -> None:
        """Close the file."""
        os.close(self._fd)


class ProducerLog(_JsonLines):
    """A log of the work that a producer submitted and had acknowledged."""

    def tried(self, *, deliveries: Sequence[str] = (), event: str | None = None) -> None:
        """Record the delivery IDs or event ID about to be submitted. Call this before enqueuing."""
        self._write({"kind": "tried", "deliveries": list(deliveries), "event": event})

    def acknowledged(self, deliveries: Sequence[str], body_sha256: str | None = None, event: str | None = None) -> None:
        """Record that the enqueue returned. ``body_sha256`` is the payload's hex digest."""
        line = {"kind": "acknowledged", "deliveries": list(deliveries), "event": event, "body_sha256": body_sha256}
        self._write(line)


class EffectsLog(_JsonLines):
    """A handler's log: ``start`` when it is called, and ``effect`` once its side effect is durable."""

    def note(self, step: str, delivery: str, generation: int, attempt: int, fence: int) -> None:
        """Record one step of an attempt."""
        self._write({"step": step, "delivery": delivery, "attempt": f"{generation}.{attempt}", "fence": fence})


class LedgerRow(Protocol):
    """A row of the ledger, whichever driver read it."""

    def __getitem__(self, column: str, /) -> Any: ...


@dataclass(frozen=True, slots=True)
class ObservedAttempt:
    """An attempt as observed by the receiver or handler."""

    at_us: int
    attempt: str
    """``generation.number``."""
    fence: int
    """The fencing token, or 0 if no reservation matches."""
    began: bool
    """True for a received request or a handler call, False for the side effect that followed."""
    success: bool
    """Whether the response was 2xx or the handler's side effect became durable."""
    effect: bool
    body_sha256: str | None = None
    signature: str | None = None


@dataclass(slots=True)
class DeliveryEvidence:
    """Everything known about one delivery."""

    facts: LedgerRow
    attempts: list[LedgerRow] = field(default_factory=list)
    generations: list[LedgerRow] = field(default_factory=list)
    dead: list[LedgerRow] = field(default_factory=list)
    transitions: list[LedgerRow] = field(default_factory=list)
    sightings: list[ObservedAttempt] = field(default_factory=list)

    @property
    def name(self) -> str:
        """The delivery ID (``dlv_...``)."""
        return to_text("dlv", self.facts["delivery_id"])

    @property
    def newest(self) -> int:
        """The highest fencing token recorded for this delivery."""
        fences: list[int] = [self.facts["fence"] or 0, *(attempt["fence"] for attempt in self.attempts)]
        return max(fences)

    def of(self, generation: int) -> list[LedgerRow]:
        """Return the attempts of the original run (generation 0) or of one replay, in order."""
        return [attempt for attempt in self.attempts if attempt["generation"] == generation]


@dataclass(slots=True)
class LedgerSnapshot:
    """A snapshot of the ledger rows that the checker needs."""

    now: int
    identities: list[str]
    cases: dict[str, DeliveryEvidence]
    policies: dict[int, dict[str, Any]]
    destinations: dict[str, dict[str, Any]]


def read_lines(source: Lines) -> list[Mapping[str, Any]]:
    """Parse a log, ignoring an incomplete last line left by a killed process."""
    if not isinstance(source, Path | str):
        return list(source)
    path = Path(source)
    data = path.read_bytes() if path.exists() else b""
    return [json.loads(line) for line in data[: data.rfind(b"\n") + 1].splitlines()]


@cache
def _sql(dialect: Dialect) -> dict[str, str]:
    return statements.read(Path(__file__).with_name("sql"), dialect)


def read_ledger(place: Path | str) -> LedgerSnapshot:
    """Read a snapshot of the ledger from a SQLite file or a ``postgresql://`` URL.

    Raises the driver's exception, such as :class:`sqlite3.Error`, if the ledger does not exist.
    """
    with _open_postgres(str(place)) if is_postgres(str(place)) else _open_sqlite(place) as run_query:
        by_seq = {row["seq"]: DeliveryEvidence(row) for row in run_query("deliveries")}
        for table in ("attempts", "generations", "dead_letters", "transitions"):
            for row in run_query(table):
                evidence = by_seq.get(row["seq"])
                if evidence is not None:
                    getattr(evidence, "dead" if table == "dead_letters" else table).append(row)
        return LedgerSnapshot(
            run_query("clock")[0]["now"],
            [to_text("dlv", row["delivery_id"]) for row in run_query("identities")],
            {evidence.name: evidence for evidence in by_seq.values()},
            {row["version"]: json.loads(row["spec"]) for row in run_query("policies")},
            {row["destination_id"]: json.loads(row["settings"]) for row in run_query("destinations")},
        )


Rows = Callable[[str], Sequence[LedgerRow]]


@contextmanager
def _open_sqlite(path: Path | str) -> Iterator[Rows]:
    with closing(sqlite3.connect(f"file:{quote(str(path))}?mode=ro", uri=True, isolation_level=None)) as conn:
        conn.row_factory = sqlite3.Row
        conn.execute("BEGIN")
        yield lambda name: conn.execute(_sql("sqlite")[name]).fetchall()


@contextmanager
def _open_postgres(url: str) -> Iterator[Rows]:
    parsed = PostgresUrl.parse(url)
    connect(parsed).close()  # settles the schema
    with closing(psycopg.connect(parsed.current_conninfo(), row_factory=dict_row)) as conn:
        conn.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ
        conn.read_only = True
        texts = _sql("postgres")
        yield lambda name: conn.execute(texts[name].replace("{schema}", parsed.schema).encode()).fetchall()


def attach_requests(ledger: LedgerSnapshot, requests: Iterable[Mapping[str, Any]]) -> list[str]:
    """Attach each request to its delivery. Return the delivery IDs missing from the ledger."""
    unknown_ids = []
    fences_by_delivery: dict[str, dict[str, int]] = {}
    for request in requests:
        delivery_id = request["delivery"]
        evidence = ledger.cases.get(delivery_id)
        if evidence is None:
            unknown_ids.append(delivery_id)
            continue
        if delivery_id not in fences_by_delivery:
            raw_id = from_text("dlv", delivery_id)
            fences_by_delivery[delivery_id] = {
                to_text("att", attempt_id(raw_id, fence)): fence for fence in range(1, evidence.newest + 1)
            }
        response = request["answer"]
        success = isinstance(response, int) and 200 <= response < 300
        evidence.sightings.append(
            ObservedAttempt(
                request["at_us"],
                request["attempt"],
                fences_by_delivery[delivery_id].get(request["attempt_id"], 0),
                True,
                success,
                bool(request["effect"]),
                request["body_sha256"],
                request["signature"],
            )
        )
    return unknown_ids


def attach_effects(ledger: LedgerSnapshot, effects: Iterable[Mapping[str, Any]]) -> list[str]:
    """Attach each line of a handler's log to its delivery. Return the delivery IDs missing from the ledger.

    A line records either that an attempt began, or that its side effect happened, which counts as a success.
    """
    unknown_ids = []
    for step in effects:
        evidence = ledger.cases.get(step["delivery"])
        if evidence is None:
            unknown_ids.append(step["delivery"])
            continue
        is_effect = step["step"] == "effect"
        # 0 stands for a fencing token (lease number) that the ledger never issued.
        fencing_token = step["fence"] if step["fence"] <= evidence.newest else 0
        evidence.sightings.append(
            ObservedAttempt(step["at_us"], step["attempt"], fencing_token, not is_effect, is_effect, is_effect)
        )
    return unknown_ids

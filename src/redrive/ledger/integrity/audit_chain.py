"""Verification and checkpoints of the audit log's hash chain.

Each entry's digest covers the previous digest, so the chain reveals edited, removed, reordered and inserted entries. It
cannot reveal truncation or a complete rewrite with new digests. Checkpoints detect those two cases. A checkpoint holds
the number and digest of the latest entry, and must be stored where the ledger's writers cannot change it.
"""

from __future__ import annotations

import enum
import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Final, Self

from redrive.domain.values import utc_us
from redrive.errors import EnvironmentMismatch, InvalidInput
from redrive.ledger.base import Ledger
from redrive.ledger.records import Record, iso
from redrive.ledger.statements import sql
from redrive.ledger.tables.audit import GENESIS, audit_digest
from redrive.ledger.tx import Row, Tx

_MARK: Final = "redrive-audit-1"
_LINE: Final = re.compile(rf"{_MARK} (\S+) ([0-9]{{1,18}}) (\S+) ([0-9a-f]{{64}})")
_PAGE: Final = 500
_LOWEST: Final = -(2**63)


class TamperingKind(enum.StrEnum):
    """The kind of tampering found in the audit log."""

    EDITED = "edited"
    REMOVED = "removed"
    REORDERED = "reordered"
    INSERTED = "inserted"
    TRUNCATED = "truncated"
    """The latest entries were removed."""
    REWRITTEN = "rewritten"
    """The chain is internally consistent but does not match a checkpoint."""


@dataclass(frozen=True, slots=True)
class InvalidAuditEntry(Record):
    """The first invalid audit entry and the kind of tampering found."""

    entry: int
    how: TamperingKind
    message: str


@dataclass(frozen=True, slots=True)
class Checkpoint:
    """The head of the audit chain at a point in time. Its text form is ``redrive-audit-1 prod 48326 TIME DIGEST``."""

    environment: str
    entry: int
    """Number of the latest entry, or 0 if the log was empty."""
    at: int
    digest: bytes

    def __str__(self) -> str:
        return f"{_MARK} {self.environment} {self.entry} {iso(self.at)} {self.digest.hex()}"

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse a checkpoint's one-line text form. Raises :class:`InvalidInput` if it is malformed."""
        found = _LINE.fullmatch(" ".join(text.split()))
        try:
            if found is None:
                raise ValueError
            return cls(found[1], int(found[2]), utc_us(datetime.fromisoformat(found[3])), bytes.fromhex(found[4]))
        except ValueError:
            raise InvalidInput(
                "invalid audit checkpoint",
                param="checkpoint",
                hint="use the line printed by: redrive audit checkpoint",
            ) from None


@dataclass(frozen=True, slots=True)
class ChainReport(Record):
    """The result of verifying the audit log's hash chain."""

    entries: int
    wrong: tuple[InvalidAuditEntry, ...]
    """The first break in the chain, then the first checkpoint mismatch. Empty if the log is intact."""
    more: int
    """Number of further breaks in the chain after the first."""
    checkpoint: str | None
    """A new checkpoint for the latest entry, or None if verification failed."""

    @property
    def ok(self) -> bool:
        """Whether no tampering was detected."""
        return not self.wrong

    def as_dict(self) -> dict[str, Any]:
        """Return the report as a JSON-serializable dictionary, including ``ok``."""
        return {"ok": self.ok, **Record.as_dict(self)}


def read_checkpoints(text: str) -> list[Checkpoint]:
    """Parse one checkpoint per line. Raises :class:`InvalidInput` if a line is malformed or the text is blank."""
    found = []
    for number, line in enumerate(text.splitlines(), 1):
        if line.strip():
            try:
                found.append(Checkpoint.parse(line))
            except InvalidInput as exc:
                raise InvalidInput(f"line {number}: {exc.message}", param=exc.param, hint=exc.hint) from None
    if not found:
        raise InvalidInput(
            "the input contains no checkpoint", param="checkpoint", hint="create one with: redrive audit checkpoint"
        )
    return found


def checkpoint(ledger: Ledger) -> Checkpoint:
    """Return a checkpoint for the latest audit entry, without verifying the chain."""
    rows = ledger.read_sync(lambda tx: tx.rows(sql("audit_last")))
    digest, entry = rows[0] if rows else (GENESIS, 0)
    return Checkpoint(ledger.environment, entry, ledger.estimate(), bytes(digest))


def examine(
    ledger: Ledger, checkpoints: Iterable[Checkpoint] = (), progress: Callable[[int, int], None] | None = None
) -> ChainReport:
    """Verify the whole audit chain and compare it with checkpoints. Read-only and safe on a live ledger.

    Raises :class:`EnvironmentMismatch` if a checkpoint belongs to another environment.
    """
    kept = sorted(checkpoints, key=lambda one: one.entry)
    for one in kept:
        if one.environment != ledger.environment:
            raise EnvironmentMismatch(
                f"the checkpoint is for environment {one.environment!r}, but the ledger is for {ledger.environment!r}",
                param="checkpoint",
            )
    digests: dict[int, bytes] = dict.fromkeys((one.entry for one in kept), GENESIS)
    numbers: dict[bytes, int] = dict.fromkeys((one.digest for one in kept), 0)
    top = checkpoint(ledger).entry
    last, previous = 0, GENESIS
    entries = more = 0
    first: InvalidAuditEntry | None = None
    for number, *row, digest in _rows(ledger):
        entries += 1
        if progress is not None and entries % _PAGE == 0:
            progress(entries, top)
        if number in digests:
            digests[number] = digest
        if digest in numbers:
            numbers[digest] = number
        if number != last + 1 or audit_digest(previous, *row) != digest:
            more += first is not None
            first = first or _classify_break(ledger, last, previous, number, row, digest)
        if number > 0:
            last, previous = number, digest
    wrong = tuple(one for one in (first, _checkpoint_mismatch(kept, digests, numbers, last)) if one is not None)
    end = Checkpoint(ledger.environment, last, ledger.estimate(), previous)
    return ChainReport(entries, wrong, more, None if wrong else str(end))


def _rows(ledger: Ledger) -> Iterator[Row]:
    after = _LOWEST

    def page(tx: Tx) -> list[Row]:
        return tx.rows(sql("audit_after"), (after, _PAGE))

    while rows := ledger.read_sync(page):
        yield from rows
        after = rows[-1][0]


def _span(first: int, last: int) -> str:
    return f"entry {first:,} is" if first == last else f"entries {first:,} to {last:,} are"


def _classify_break(
    ledger: Ledger, last: int, previous: bytes, number: int, row: list[Any], digest: bytes
) -> InvalidAuditEntry:
    """Classify the tampering when an entry does not chain to its predecessor ``last``."""
    if number < 1:
        return InvalidAuditEntry(
            number, TamperingKind.INSERTED, f"entry {number:,} was inserted: numbering starts at 1"
        )
    if number != last + 1:
        return InvalidAuditEntry(last + 1, TamperingKind.REMOVED, f"{_span(last + 1, number - 1)} missing")
    after = 0 if audit_digest(GENESIS, *row) == digest else None  # this entry's original predecessor
    following = None  # the previous entry's original successor
    for other, *theirs, its in _rows(ledger):
        if audit_digest(its, *row) == digest:
            after = other
        if following is None and audit_digest(previous, *theirs) == its:
            following = other
    if after is not None and after > number:
        return InvalidAuditEntry(
            number, TamperingKind.REORDERED, f"entry {number:,} was moved: it was written after entry {after:,}"
        )
    if after is not None:
        return InvalidAuditEntry(
            after + 1, TamperingKind.INSERTED, f"{_span(after + 1, last)} not in the original chain: inserted later"
        )
    if following is not None:
        return InvalidAuditEntry(
            number, TamperingKind.INSERTED, f"{_span(number, following - 1)} not in the original chain: inserted later"
        )
    return InvalidAuditEntry(
        number, TamperingKind.EDITED, f"entry {number:,} was edited, or an earlier entry was edited or removed"
    )


def _checkpoint_mismatch(
    kept: list[Checkpoint], digests: dict[int, bytes], numbers: dict[bytes, int], last: int
) -> InvalidAuditEntry | None:
    """Find the first checkpoint that does not match the chain, and classify the tampering.

    ``kept`` is sorted by entry number. ``digests`` has the current digest of each checkpointed entry, and ``numbers``
    has the current entry number of each checkpointed digest.
    """
    good = 0
    for one in kept:
        if digests[one.entry] == one.digest:
            good = one.entry
            continue
        was, now = f"entry {one.entry:,} of {iso(one.at)}", numbers[one.digest]
        if now:
            how, many = (TamperingKind.REMOVED, "fewer") if now < one.entry else (TamperingKind.INSERTED, "more")
            return InvalidAuditEntry(
                good + 1, how, f"{was} is entry {now:,} now: {abs(one.entry - now):,} {many} before it"
            )
        if last < one.entry:
            text = f"{_span(last + 1, one.entry)} missing from the end, according to the checkpoint of {iso(one.at)}"
            return InvalidAuditEntry(last + 1, TamperingKind.TRUNCATED, text)
        text = f"{was} has changed: the chain was rewritten from entry {good + 1:,} or later"
        return InvalidAuditEntry(good + 1, TamperingKind.REWRITTEN, text)
    return None

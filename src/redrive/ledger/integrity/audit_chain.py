"""Verification and checkpoints of the audit log's hash chain.

Each entry's digest covers the previous digest, so the chain reveals edited, removed, reordered and inserted entries. It
cannot reveal truncation or a complete rewrite with new digests. Checkpoints detect those two cases. A checkpoint holds
the number and digest of the latest entry, and must be stored where the ledger's writers cannot change it.
"""

import enum
import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Final, Self

from redrive.domain.values import utc_us
from redrive.errors import EnvironmentMismatch, InvalidInput
from redrive.ledger.base import Ledger
from redrive.ledger.integrity.audit_redaction import RedactionSeals
from redrive.ledger.records import Record, format_iso
from redrive.ledger.statements import sql
from redrive.ledger.tables.audit import GENESIS, audit_digest
from redrive.ledger.tx import Row, Tx

_CHECKPOINT_PREFIX: Final = "redrive-audit-1"
_CHECKPOINT_LINE: Final = re.compile(rf"{_CHECKPOINT_PREFIX} (\S+) ([0-9]{{1,18}}) (\S+) ([0-9a-f]{{64}})")
_PAGE_SIZE: Final = 500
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
        return f"{_CHECKPOINT_PREFIX} {self.environment} {self.entry} {format_iso(self.at)} {self.digest.hex()}"

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse a checkpoint's one-line text form. Raises :class:`InvalidInput` if it is malformed."""
        match = _CHECKPOINT_LINE.fullmatch(" ".join(text.split()))
        try:
            if match is None:
                raise ValueError
            return cls(match[1], int(match[2]), utc_us(datetime.fromisoformat(match[3])), bytes.fromhex(match[4]))
        except ValueError:
            raise InvalidInput(
                "invalid audit checkpoint",
                param="checkpoint",
                hint="use the line printed by: redrive ledger audit checkpoint",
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
    redacted: int = 0
    """Number of entries that erasures of tenants have redacted."""
    new_redactions: tuple[int, ...] = ()
    """The ``tenant.redacted`` entries that follow the latest checkpoint but redact entries before it. Confirm that
    these erasures were intended: the checkpoint no longer protects the entries up to the last one that they redact.
    """

    @property
    def ok(self) -> bool:
        """Whether no tampering was detected."""
        return not self.wrong

    def as_dict(self) -> dict[str, Any]:
        """Return the report as a JSON-serializable dictionary, including ``ok``."""
        return {"ok": self.ok, **Record.as_dict(self)}


def read_checkpoints(text: str) -> list[Checkpoint]:
    """Parse one checkpoint per line. Raises :class:`InvalidInput` if a line is malformed or the text is blank."""
    checkpoints = []
    for number, line in enumerate(text.splitlines(), 1):
        if line.strip():
            try:
                checkpoints.append(Checkpoint.parse(line))
            except InvalidInput as exc:
                raise InvalidInput(f"line {number}: {exc.message}", param=exc.param, hint=exc.hint) from None
    if not checkpoints:
        raise InvalidInput(
            "the input contains no checkpoint",
            param="checkpoint",
            hint="create one with: redrive ledger audit checkpoint",
        )
    return checkpoints


def checkpoint(ledger: Ledger) -> Checkpoint:
    """Return a checkpoint for the latest audit entry, without verifying the chain."""
    rows = ledger.read_sync(lambda tx: tx.rows(sql("audit_last")))
    digest, entry = rows[0] if rows else (GENESIS, 0)
    return Checkpoint(ledger.environment, entry, ledger.estimate(), bytes(digest))


def verify_chain(
    ledger: Ledger, checkpoints: Iterable[Checkpoint] = (), progress: Callable[[int, int], None] | None = None
) -> ChainReport:
    """Verify the whole audit chain and compare it with checkpoints. Read-only and safe on a live ledger.

    Raises :class:`EnvironmentMismatch` if a checkpoint names an environment that the ledger did not have at the time.
    """
    sorted_checkpoints = sorted(checkpoints, key=lambda point: point.entry)
    left_at = ledger.read_sync(_former_environments) if sorted_checkpoints else {}
    for point in sorted_checkpoints:
        if point.environment != ledger.environment and point.entry >= left_at.get(point.environment, 0):
            raise EnvironmentMismatch(
                f"the checkpoint is for environment {point.environment!r}, "
                f"but the ledger is for {ledger.environment!r}",
                param="checkpoint",
            )
    # The scan fills in each checkpointed entry's current digest, and each checkpointed digest's current entry number.
    digests: dict[int, bytes] = dict.fromkeys((point.entry for point in sorted_checkpoints), GENESIS)
    numbers: dict[bytes, int] = dict.fromkeys((point.digest for point in sorted_checkpoints), 0)
    newest_entry = checkpoint(ledger).entry
    last_entry, previous_digest = 0, GENESIS
    entry_count = extra_breaks = 0
    first_break: InvalidAuditEntry | None = None
    seals = RedactionSeals(ledger)
    for number, *row, digest in _read_entries(ledger):
        entry_count += 1
        if progress is not None and entry_count % _PAGE_SIZE == 0:
            progress(entry_count, newest_entry)
        if number in digests:
            digests[number] = digest
        if digest in numbers:
            numbers[digest] = number
        is_valid = audit_digest(previous_digest, *row) == digest or seals.check(number, previous_digest, row, digest)
        if number != last_entry + 1 or not is_valid:
            extra_breaks += first_break is not None
            first_break = first_break or _classify_break(ledger, last_entry, previous_digest, number, row, digest)
        if number > 0:
            last_entry, previous_digest = number, digest
    problems = tuple(
        problem
        for problem in (first_break, _checkpoint_mismatch(sorted_checkpoints, digests, numbers, last_entry))
        if problem is not None
    )
    final_checkpoint = Checkpoint(ledger.environment, last_entry, ledger.estimate(), previous_digest)
    return ChainReport(
        entries=entry_count,
        wrong=problems,
        more=extra_breaks,
        checkpoint=None if problems else str(final_checkpoint),
        redacted=len(seals.verified),
        new_redactions=seals.crossing(max(digests, default=0)),
    )


def _former_environments(tx: Tx) -> dict[str, int]:
    """Return the ledger's former environments, each with the number of the latest entry that replaced it."""
    return {before: entry for entry, before in sorted(tx.rows(sql("environment_changes")))}


def _read_entries(ledger: Ledger) -> Iterator[Row]:
    after = _LOWEST

    def read_page(tx: Tx) -> list[Row]:
        return tx.rows(sql("audit_after"), (after, _PAGE_SIZE))

    while rows := ledger.read_sync(read_page):
        yield from rows
        after = rows[-1][0]


def _range_subject(first: int, last: int) -> str:
    return f"entry {first:,} is" if first == last else f"entries {first:,} to {last:,} are"


def _classify_break(
    ledger: Ledger, last: int, previous_digest: bytes, number: int, row: list[Any], digest: bytes
) -> InvalidAuditEntry:
    """Classify the tampering when an entry does not chain to its predecessor ``last``."""
    if number < 1:
        return InvalidAuditEntry(
            number, TamperingKind.INSERTED, f"entry {number:,} was inserted: numbering starts at 1"
        )
    if number != last + 1:
        return InvalidAuditEntry(last + 1, TamperingKind.REMOVED, f"{_range_subject(last + 1, number - 1)} missing")
    predecessor = 0 if audit_digest(GENESIS, *row) == digest else None  # this entry's original predecessor
    successor = None  # the previous entry's original successor
    for other_number, *other_row, other_digest in _read_entries(ledger):
        if audit_digest(other_digest, *row) == digest:
            predecessor = other_number
        if successor is None and audit_digest(previous_digest, *other_row) == other_digest:
            successor = other_number
    if predecessor is not None and predecessor > number:
        return InvalidAuditEntry(
            number, TamperingKind.REORDERED, f"entry {number:,} was moved: it was written after entry {predecessor:,}"
        )
    if predecessor is not None:
        return InvalidAuditEntry(
            predecessor + 1,
            TamperingKind.INSERTED,
            f"{_range_subject(predecessor + 1, last)} not in the original chain: inserted later",
        )
    if successor is not None:
        return InvalidAuditEntry(
            number,
            TamperingKind.INSERTED,
            f"{_range_subject(number, successor - 1)} not in the original chain: inserted later",
        )
    return InvalidAuditEntry(
        number, TamperingKind.EDITED, f"entry {number:,} was edited, or an earlier entry was edited or removed"
    )


def _checkpoint_mismatch(
    checkpoints: list[Checkpoint], digests: dict[int, bytes], numbers: dict[bytes, int], last_entry: int
) -> InvalidAuditEntry | None:
    """Find the first checkpoint that does not match the chain, and classify the tampering.

    ``checkpoints`` is sorted by entry number. ``digests`` has the current digest of each checkpointed entry,
    and ``numbers`` has the current entry number of each checkpointed digest.
    """
    last_verified = 0
    for point in checkpoints:
        if digests[point.entry] == point.digest:
            last_verified = point.entry
            continue
        subject, new_number = f"entry {point.entry:,} of {format_iso(point.at)}", numbers[point.digest]
        if new_number:
            damage, direction = (
                (TamperingKind.REMOVED, "fewer") if new_number < point.entry else (TamperingKind.INSERTED, "more")
            )
            return InvalidAuditEntry(
                last_verified + 1,
                damage,
                f"{subject} is entry {new_number:,} now: {abs(point.entry - new_number):,} {direction} before it",
            )
        if last_entry < point.entry:
            text = (
                f"{_range_subject(last_entry + 1, point.entry)} missing from the end, "
                f"according to the checkpoint of {format_iso(point.at)}"
            )
            return InvalidAuditEntry(last_entry + 1, TamperingKind.TRUNCATED, text)
        text = f"{subject} has changed: the chain was rewritten from entry {last_verified + 1:,} or later"
        return InvalidAuditEntry(last_verified + 1, TamperingKind.REWRITTEN, text)
    return None

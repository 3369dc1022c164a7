"""Whether the audit chain is whole, and checkpoints of it.

The digest of each entry covers the one before it, so that the chain by itself shows what was edited, removed, moved or
put in. Two things it cannot show: that its end was cut off, and that all of it was written anew, digests included. A
checkpoint shows them: the number and digest of the last entry at some time, kept where nobody who can write to the
ledger can.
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


class Damage(enum.StrEnum):
    """What was done to a chain."""

    EDITED = "edited"
    REMOVED = "removed"
    REORDERED = "reordered"
    INSERTED = "inserted"
    TRUNCATED = "truncated"
    """Its end was cut off."""
    REWRITTEN = "rewritten"
    """It agrees with itself, and not with a checkpoint."""


@dataclass(frozen=True, slots=True)
class Wrong(Record):
    """The first entry that is wrong, and how."""

    entry: int
    how: Damage
    message: str


@dataclass(frozen=True, slots=True)
class Checkpoint:
    """Where the chain ended at some time. As text it is one line: ``redrive-audit-1 prod 48326 TIME DIGEST``."""

    environment: str
    entry: int
    """The last one's number; 0 where there was none."""
    at: int
    digest: bytes

    def __str__(self) -> str:
        return f"{_MARK} {self.environment} {self.entry} {iso(self.at)} {self.digest.hex()}"

    @classmethod
    def parse(cls, text: str) -> Self:
        """Read one line. Raises :class:`InvalidInput`."""
        found = _LINE.fullmatch(" ".join(text.split()))
        try:
            if found is None:
                raise ValueError
            return cls(found[1], int(found[2]), utc_us(datetime.fromisoformat(found[3])), bytes.fromhex(found[4]))
        except ValueError:
            raise InvalidInput(
                "this is no checkpoint of the audit",
                param="checkpoint",
                hint="it is one line, as redrive audit checkpoint prints it",
            ) from None


@dataclass(frozen=True, slots=True)
class ChainReport(Record):
    """What a walk along the chain found."""

    entries: int
    wrong: tuple[Wrong, ...]
    """What the chain says of itself, then what the checkpoints say of it; empty where it is whole."""
    more: int
    """Further entries that do not follow from the one before them."""
    checkpoint: str | None
    """A new one, of where the chain ends now; None where something is wrong."""

    @property
    def ok(self) -> bool:
        """Whether it is whole, as far as can be known."""
        return not self.wrong

    def as_dict(self) -> dict[str, Any]:
        """The record as JSON takes it."""
        return {"ok": self.ok, **Record.as_dict(self)}


def read_checkpoints(text: str) -> list[Checkpoint]:
    """One or more, each on its line. Raises :class:`InvalidInput`, which names the line, also where there is none."""
    found = []
    for number, line in enumerate(text.splitlines(), 1):
        if line.strip():
            try:
                found.append(Checkpoint.parse(line))
            except InvalidInput as exc:
                raise InvalidInput(f"line {number}: {exc.message}", param=exc.param, hint=exc.hint) from None
    if not found:
        raise InvalidInput("there is no checkpoint", param="checkpoint", hint="redrive audit checkpoint prints one")
    return found


def checkpoint(ledger: Ledger) -> Checkpoint:
    """Where the chain ends now; cheap, since it looks at nothing else."""
    rows = ledger.read_sync(lambda tx: tx.rows(sql("audit_last")))
    digest, entry = rows[0] if rows else (GENESIS, 0)
    return Checkpoint(ledger.environment, entry, ledger.estimate(), bytes(digest))


def examine(
    ledger: Ledger, checkpoints: Iterable[Checkpoint] = (), progress: Callable[[int, int], None] | None = None
) -> ChainReport:
    """Walk the whole chain and compare it with checkpoints, on a live ledger. Never writes.

    Raises :class:`EnvironmentMismatch` for a checkpoint of another environment's ledger.
    """
    kept = sorted(checkpoints, key=lambda one: one.entry)
    for one in kept:
        if one.environment != ledger.environment:
            raise EnvironmentMismatch(
                f"the checkpoint is of environment {one.environment!r}, this ledger of {ledger.environment!r}",
                param="checkpoint",
            )
    digests: dict[int, bytes] = dict.fromkeys((one.entry for one in kept), GENESIS)
    numbers: dict[bytes, int] = dict.fromkeys((one.digest for one in kept), 0)
    top = checkpoint(ledger).entry
    last, previous = 0, GENESIS
    entries = more = 0
    first: Wrong | None = None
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
            first = first or _diagnosed(ledger, last, previous, number, row, digest)
        if number > 0:
            last, previous = number, digest
    wrong = tuple(one for one in (first, _contradicted(kept, digests, numbers, last)) if one is not None)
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


def _diagnosed(ledger: Ledger, last: int, previous: bytes, number: int, row: list[Any], digest: bytes) -> Wrong:
    """What was done where an entry does not follow from ``last``, the one before it."""
    if number < 1:
        return Wrong(number, Damage.INSERTED, f"entry {number:,} was put in: the first one is 1")
    if number != last + 1:
        return Wrong(last + 1, Damage.REMOVED, f"{_span(last + 1, number - 1)} missing")
    after = 0 if audit_digest(GENESIS, *row) == digest else None  # the entry that this one was written after
    following = None  # the entry that was written after the one before this
    for other, *theirs, its in _rows(ledger):
        if audit_digest(its, *row) == digest:
            after = other
        if following is None and audit_digest(previous, *theirs) == its:
            following = other
    if after is not None and after > number:
        return Wrong(number, Damage.REORDERED, f"entry {number:,} was moved: it was written after entry {after:,}")
    if after is not None:
        return Wrong(after + 1, Damage.INSERTED, f"{_span(after + 1, last)} not redrive's: put in later")
    if following is not None:
        return Wrong(number, Damage.INSERTED, f"{_span(number, following - 1)} not redrive's: put in later")
    return Wrong(number, Damage.EDITED, f"entry {number:,} was edited, or what stood before it was edited or removed")


def _contradicted(
    kept: list[Checkpoint], digests: dict[int, bytes], numbers: dict[bytes, int], last: int
) -> Wrong | None:
    """The first checkpoint that does not hold, and what that means.

    ``kept`` is in the order of their entries; ``digests`` and ``numbers`` say where these entries and digests are now.
    """
    good = 0
    for one in kept:
        if digests[one.entry] == one.digest:
            good = one.entry
            continue
        was, now = f"entry {one.entry:,} of {iso(one.at)}", numbers[one.digest]
        if now:
            how, many = (Damage.REMOVED, "fewer") if now < one.entry else (Damage.INSERTED, "more")
            return Wrong(good + 1, how, f"{was} is entry {now:,} now: {abs(one.entry - now):,} {many} before it")
        if last < one.entry:
            text = f"{_span(last + 1, one.entry)} missing from the end: the checkpoint of {iso(one.at)} has seen more"
            return Wrong(last + 1, Damage.TRUNCATED, text)
        text = f"{was} is another now: the chain was written anew from entry {good + 1:,} on, or later"
        return Wrong(good + 1, Damage.REWRITTEN, text)
    return None

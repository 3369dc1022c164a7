"""Reconciles the retention periods of the applications that share a ledger.

A purge covers the whole ledger, so it applies the longest of the periods that workers have recorded. Applications have
no names, so a worker records its periods under each of its handlers. A later deployment of those handlers replaces the
records, and another application does not.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from dataclasses import fields
from typing import Final, NamedTuple

from redrive.domain.handlers import SWEEPS, WEBHOOK
from redrive.domain.units import DAY, MINUTE
from redrive.ledger.base import Ledger
from redrive.ledger.checks import CheckResult, warning
from redrive.ledger.statements import sql
from redrive.ledger.tables.retention import FINAL_STATES, RetentionRules, parse_stored_rules
from redrive.ledger.tx import Tx

REFRESH_US: Final = 5 * MINUTE
_REPLACEABLE_US: Final = 3 * REFRESH_US
"""The age at which a record no longer belongs to a running worker."""
_ACTIVE_US: Final = 2 * DAY
"""How long a record's worker is assumed to be purging, because it may be a daily ``--burst`` run."""
_EXPIRY_US: Final = 30 * DAY
"""How long the periods of a stopped application still apply."""
_PREFIX: Final = "retention periods|"


class _PeriodRecord(NamedTuple):
    key: str
    seen_at: int
    rules: str
    handler: str

    def is_outdated(self, now: int, own_handlers: Collection[str]) -> bool:
        """Return whether the record has expired, or a process with ``own_handlers`` replaces it."""
        return now - self.seen_at >= (_REPLACEABLE_US if self.handler in own_handlers else _EXPIRY_US)


def record_periods(ledger: Ledger, rules: RetentionRules, handlers: Iterable[str]) -> None:
    """Record that a worker with ``handlers`` is running with ``rules``, and delete outdated records. Blocks."""
    own_handlers = _identifying_handlers(handlers)
    own_keys = {f"{_PREFIX}{rules}|{handler}" for handler in own_handlers}

    def write(tx: Tx, now: int) -> None:
        records = _read_records(tx)
        fresh_keys = {record.key for record in records if now - record.seen_at < REFRESH_US}
        outdated_keys = {record.key for record in records if record.is_outdated(now, own_handlers)}
        for key in sorted((own_keys - fresh_keys) | outdated_keys):  # one lock order for all workers
            if key in own_keys:
                tx.post(sql("maintenance_set"), (key, now))
            else:
                tx.post(sql("maintenance_forget"), (key,))

    ledger.transact_sync(write, "maintenance")


def forget_periods(tx: Tx) -> None:
    """Delete all recorded periods, because the workers that recorded them do not use this copy of the ledger."""
    tx.many(sql("maintenance_forget"), [(record.key,) for record in _read_records(tx)])


def read_periods(ledger: Ledger, handlers: Iterable[str] | None = None) -> dict[RetentionRules, str]:
    """Return the periods in effect, each with the handler that best identifies its workers. Blocks.

    With ``handlers``, omit the periods that a worker with those handlers would replace.
    """
    own_handlers = set() if handlers is None else _identifying_handlers(handlers)
    records, now = ledger.read_sync(_read_records), ledger.estimate()
    records = [record for record in records if not record.is_outdated(now, own_handlers)]
    uses = Counter(record.handler for record in records)
    rarest = {record.rules: record.handler for record in sorted(records, key=lambda record: -uses[record.handler])}
    return {parse_stored_rules(text): handler for text, handler in rarest.items()}


def effective_periods(tx: Tx, now: int, rules: RetentionRules | None) -> RetentionRules | None:
    """Return the periods that workers apply to the ledger, as seen by a process whose own periods are ``rules``."""
    records = [record for record in _read_records(tx) if not record.is_outdated(now, ())]
    recorded = [parse_stored_rules(text) for text in {record.rules for record in records}]
    if rules is None and any(now - record.seen_at < _ACTIVE_US for record in records):
        rules = recorded[0]
    return longest_periods(rules, recorded) if rules is not None and recorded else rules


def longest_periods(rules: RetentionRules, others: Collection[RetentionRules]) -> RetentionRules:
    """Return rules that delete only the records that ``rules`` and all ``others`` would delete."""
    longest: dict[str, int | None] = {}
    for field in fields(rules):
        periods = [getattr(candidate, field.name) for candidate in (rules, *others)]
        longest[field.name] = None if None in periods else max(periods)
    if all(longest[state.label] is None for state in FINAL_STATES):
        return RetentionRules(identity=None)
    return RetentionRules(**longest)


def check_periods(rules: RetentionRules | None, recorded: dict[RetentionRules, str]) -> Iterator[CheckResult]:
    """Report the recorded periods that differ from ``rules``, which are those of this process."""
    for other, handler in recorded.items():
        if other == rules or (rules is None and other.shortest is None):
            continue
        effect = "they apply to the whole ledger" if rules is None else "the longest of each applies"
        yield warning(
            "shared retention",
            f"workers with handler {handler} have other retention periods ({other}), and {effect}",
            "set the same retention in every application that uses this ledger",
        )


def _identifying_handlers(handlers: Iterable[str]) -> set[str]:
    return set(handlers) - {*SWEEPS, WEBHOOK} or {WEBHOOK}


def _read_records(tx: Tx) -> list[_PeriodRecord]:
    rows = tx.rows(sql("maintenance_jobs"), (f"{_PREFIX}%",))
    return [_PeriodRecord(key, seen_at, *key.removeprefix(_PREFIX).split("|", 1)) for key, seen_at in rows]

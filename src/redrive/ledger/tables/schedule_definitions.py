"""The definitions that workers declare for each schedule name. All functions run in the caller's transaction.

Applications have no names, so only time tells a deployment from a name that two applications use: a deployment ends.
Each definition's period of use is therefore stored, as a row of ``maintenance``.
"""

import hashlib
import json
from collections import defaultdict
from dataclasses import fields
from itertools import combinations
from typing import Final, NamedTuple

from redrive.domain.payload import canonical_json
from redrive.domain.schedule import Schedule
from redrive.domain.units import DAY, HOUR, MINUTE
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx

REFRESH_US: Final = 5 * MINUTE
"""Interval at which running workers declare their definitions again."""
_MAX_DEPLOY_US: Final = HOUR
_MAX_KEPT: Final = 10
_PREFIX: Final = "schedule definition "


class Declaration(NamedTuple):
    """One definition of a schedule, and its latest period of use."""

    digest: str
    label: str
    """The handler or event type, and the timing."""
    catch_up: str = ""
    window_us: int = DAY
    owner: int = 0
    """The latest worker that took over the schedule with this definition."""
    since_at: int = 0
    lifetime_us: int = 0
    """The time after ``seen_at`` at which the period ends, unless the definition is declared again."""
    seen_at: int = 0


def definition_digest(schedule: Schedule) -> str:
    """Return a hash of the whole definition, which is the same in every process."""
    values = {option.name: getattr(schedule, option.name) for option in fields(schedule)}
    values |= {"timing": str(schedule.timing), "payload": canonical_json(dict(schedule.payload))}
    return hashlib.sha256(repr(values).encode()).hexdigest()[:16]


def list_declarations(tx: Tx) -> defaultdict[str, list[Declaration]]:
    """Return the declarations by schedule name, latest first."""
    declarations = defaultdict(list)
    for key, seen_at in sorted(tx.rows(sql("maintenance_jobs"), (f"{_PREFIX}%",)), key=lambda row: -row[1]):
        name, *values = json.loads(key.removeprefix(_PREFIX))
        declarations[name].append(Declaration._make([*values, seen_at]))
    return declarations


def declare(tx: Tx, now: int, name: str, new: Declaration, worker: int, *, is_burst: bool = False) -> None:
    """Record that ``worker`` has had a definition since it started. The caller has locked the schedule."""
    stored = list_declarations(tx)[name]
    old = next((entry for entry in stored if entry.digest == new.digest), new._replace(seen_at=now))
    gap_us, since_at = now - old.seen_at, tx.rows(sql("schedule_worker_started"), (worker,))[0][0] or now
    new = new._replace(
        label=new.label[:400],
        owner=new.owner or old.owner,
        since_at=min(since_at, old.since_at) if gap_us < old.lifetime_us else since_at,
        # A burst worker exits, but another is expected after a similar gap.
        lifetime_us=min(max(2 * gap_us, _MAX_DEPLOY_US), 2 * DAY) if is_burst else 3 * REFRESH_US,
    )
    for entry in {old, *stored[_MAX_KEPT:]}:
        tx.run(sql("maintenance_forget"), (_PREFIX + json.dumps([name, *entry[:-1]]),))
    tx.run(sql("maintenance_set"), (_PREFIX + json.dumps([name, *new[:-1]]), now))


def find_conflicts(tx: Tx, now: int) -> dict[str, tuple[int, str]]:
    """Map each name whose definitions have been in use together for longer than a deployment to (since, summary)."""
    conflicts = {}
    for name, declarations in list_declarations(tx).items():
        for pair in combinations([entry for entry in declarations if now - entry.seen_at < entry.lifetime_us], 2):
            since_at, (first, second) = max(entry.since_at for entry in pair), sorted(entry.label for entry in pair)
            if min(entry.seen_at for entry in pair) - since_at >= _MAX_DEPLOY_US:
                other = "the same with another payload or option" if first == second else second
                conflicts[name] = since_at, f"conflicting definitions: {first}, and {other}"
    return conflicts

"""The reasons that a running replay cannot proceed at its rate."""

from __future__ import annotations

import json
from dataclasses import dataclass

from redrive.domain.ports import LIVE_US
from redrive.ledger.limits.gate_names import ScopeFormatter
from redrive.ledger.records import Record
from redrive.ledger.statements import sql
from redrive.ledger.stats.load import MAX_WORKERS
from redrive.ledger.stats.replays import BlockedGroup as BlockedGroup
from redrive.ledger.stats.replays import QueuedGroup as QueuedGroup
from redrive.ledger.stats.replays import ReleaseBatch as ReleaseBatch
from redrive.ledger.stats.replays import ReleaseCandidate as ReleaseCandidate
from redrive.ledger.stats.replays import Scanner as Scanner
from redrive.ledger.stats.replays import blocked_groups, count_queued
from redrive.ledger.tables.redrives import RedriveView
from redrive.ledger.tx import Tx


@dataclass(frozen=True, slots=True)
class Obstacle(Record):
    """A reason that some of a running replay's deliveries cannot be sent now."""

    code: str
    """``no_worker``, ``disabled``, ``paused``, ``blocked``, ``breaker_open`` or ``limited``."""
    text: str


def describe(tx: Tx, now: int, view: RedriveView) -> list[Obstacle]:
    """Return everything that keeps a running replay from proceeding at its rate."""
    fleet = tx.rows(sql("figures_fleet"), (now - LIVE_US, MAX_WORKERS))
    served_routes = {tuple(route) for routes, _ in fleet for route in json.loads(routes)}
    texts = ["no worker is running to send this replay; start one: redrive worker"]
    if fleet:
        texts = [
            f"no running worker supports handler {group.handler}; start one: redrive worker --app MODULE:APP"
            for group in count_queued(tx, view)
            if (group.handler, group.envelope_version) not in served_routes
        ]
    obstacles, names = [Obstacle("no_worker", text) for text in texts], ScopeFormatter(tx)
    # Naming a destination's tenant would reveal to a restricted user that another tenant uses the same name.
    qualify = len(view.shown.get("tenants", ())) > 1
    for block in blocked_groups(tx, now, view):
        scope = names.gate(block.gate)
        scope = scope if qualify else scope.removesuffix(f" of tenant {block.waiting.tenant}")
        obstacles.append(Obstacle(block.code, f"{scope} {block.state}"))
    return list(dict.fromkeys(obstacles))

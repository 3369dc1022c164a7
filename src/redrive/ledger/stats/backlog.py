"""The unfinished deliveries, in groups whose members all wait for the same reasons.

These are the queries of the health model, which has the rules. The number of statements does not depend on the number
of handlers, tenants or destinations.
"""

import json
from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from typing import Final, NamedTuple

from redrive.domain.delivery import ReasonCode
from redrive.domain.handlers import WEBHOOK
from redrive.domain.identity import compute_flow_id, compute_route_id, compute_share_id, to_text
from redrive.domain.limits import Gate, GateKind
from redrive.domain.pools import handler_names
from redrive.domain.recovery import RecoveryOption
from redrive.domain.release import ReplayState
from redrive.domain.units import HOUR
from redrive.ledger.lifecycle.eligibility import find_held, find_withdrawn
from redrive.ledger.lifecycle.unreachable import WakeupKind, kinds_in_use
from redrive.ledger.queries.ambiguity import find_recovery_options, find_replay_option
from redrive.ledger.records import Count
from redrive.ledger.statements import sql
from redrive.ledger.stats import load
from redrive.ledger.stats.failures import dead_seqs, share_range
from redrive.ledger.stats.load import WaitCondition
from redrive.ledger.tables.destinations import REMOVED_SUFFIX
from redrive.ledger.tables.replay_plans import ReplayView, reserving_replays
from redrive.ledger.tables.secret_expiry import settings_expired_at
from redrive.ledger.tx import Tx, int_array

MAX_SCANNED = 2_000
"""Number of deliveries that one scan reads. The routes share it if the ledger has more."""
_MIN_PER_RANGE: Final = 20
_MAX_SCANS: Final = 3
_MAX_GROUPS: Final = 500
"""Number of groups after which no further scan starts."""
_MAX_COUNTED: Final = 10_000
_MAX_BEHIND: Final = 100_000
"""Number of deliveries that are counted behind all the locks and sequences of one query."""
MAX_REPLAY_ITEMS: Final = 20_000
_MAX_WAKEUPS: Final = 100
_LANES: Final = range(4)
"""First attempts, retries, replays, and the deliveries outside the ready queue."""
_MAX_ID: Final = 2**63 - 1
_AGEING: Final = (WaitCondition.DUE, WaitCondition.SOLO, WaitCondition.HELD, WaitCondition.DISABLED)


class BacklogGroup(NamedTuple):
    """Deliveries with the same handler, pool, destination, tenant and condition, and one of them as an example."""

    seq: int
    raw_id: bytes
    handler: str
    envelope_version: int
    pool: str | None
    destination: str
    tenant: str
    destination_name: str | None
    """None unless the destination is a registered one."""
    credential: str | None
    condition: int | None
    """A :class:`WaitCondition`, or None for a dead letter."""
    at: int
    """The earliest due time or the latest start. Otherwise, when the example was enqueued, held, lost or dead."""
    size: int = 1
    more: bool = False
    """Whether the group may be larger, or groups of the same route were not read."""

    @property
    def delivery(self) -> str:
        """The example's ID."""
        return to_text("dlv", bytes(self.raw_id))

    @property
    def is_due(self) -> bool:
        """Whether the deliveries need a worker now."""
        return self.condition in (WaitCondition.DUE, WaitCondition.SOLO, WaitCondition.LOST)

    @property
    def scopes(self) -> list[Gate]:
        """The limit scopes that the deliveries belong to."""
        handlers = (Gate(GateKind.HANDLER, name) for name in handler_names(self.handler, self.pool))
        scopes = [Gate(GateKind.ALL), *handlers, Gate(GateKind.TENANT, self.tenant)]
        scopes.append(Gate.for_tenant(self.tenant, handler=self.handler))
        if self.destination:
            scopes.append(Gate(GateKind.DESTINATION, self.destination))
        if self.credential:
            scopes.append(Gate(GateKind.CREDENTIAL, self.credential))
        return scopes

    def owner_of(self, scope: Gate) -> str | None:
        """Return the deliveries' tenant if one of their limit scopes is its own, and None if tenants share it."""
        is_owned = scope.kind is GateKind.TENANT or (scope.kind is GateKind.DESTINATION and self.handler == WEBHOOK)
        return self.tenant if is_owned else None


class UnusableDestination(NamedTuple):
    """A destination that is disabled, or whose signing secrets have all expired."""

    destination_id: str
    tenant: str
    name: str
    enabled: int
    disabled_at: int | None
    disabled_why: str | None
    disabled_code: str
    probe_at: int | None
    is_endpoint: int
    secrets_expired_at: int | None

    @property
    def is_removed(self) -> bool:
        return REMOVED_SUFFIX in self.name

    @property
    def is_disabled_by_customer(self) -> bool:
        return not self.enabled and self.disabled_code == ReasonCode.CUSTOMER


class KeyQueue(NamedTuple):
    """A lock or sequence, the delivery that has its turn, and the deliveries behind that one."""

    seq: int
    key_id: int
    name: str
    behind: Count
    replay: ReplayView | None = None
    """The replay for which that delivery, a dead letter, is reserved."""
    is_withdrawn: bool = False
    recovery_option: RecoveryOption = RecoveryOption.NONE
    was_held: bool = False
    """The option that recovers that dead letter or, with a ``replay``, the deliveries that failed again in it."""


class ReplayKey(NamedTuple):
    """A lock or sequence that some of a replay's items need."""

    key_id: int
    name: str
    size: int
    head: int
    """The seq of the delivery that is running, or else first in the queue."""
    head_item_state: str | None
    """``to_go`` or ``under_way`` if that delivery belongs to the same replay."""


class _Range(NamedTuple):
    route: int
    lane: int
    first_share: int
    first_flow: int
    last_share: int
    last_flow: int


class _GroupSize(NamedTuple):
    seq: int
    size: int
    at: int
    more: bool = False


def waiting_groups(tx: Tx, now: int, tenant: str | None) -> list[BacklogGroup]:
    """Return the waiting deliveries of one tenant or of all. In a large backlog, return some of every route.

    A scan that ends inside a flow is continued after it, so that one large queue does not hide the others. Scheduled
    deliveries do not hide due ones either, because a sample of all tenants has each route's oldest due delivery.
    """
    routes, (first, last) = load.waiting_routes(tx), share_range(tenant)
    ranges = [_Range(route, lane, first, 0, last, _MAX_ID) for route in routes for lane in _LANES]
    is_large = tenant is None and routes and tx.rows(sql("count_live"), (MAX_SCANNED + 1,))[0][0] > MAX_SCANNED
    cap = max(_MIN_PER_RANGE, MAX_SCANNED // len(routes)) if is_large else MAX_SCANNED
    tallies: list[_GroupSize] = []
    for _ in range(_MAX_SCANS):
        if ranges and len(tallies) < _MAX_GROUPS:
            scanned, ranges = _scan(tx, now, ranges, cap)
            tallies += scanned
    if tenant is None and any(tally.more for tally in tallies):
        oldest = tx.rows(sql("backlog_oldest_due"), (json.dumps(routes), now))
        tallies = [*(_GroupSize(seq, size, at, more=True) for seq, size, at in oldest), *tallies]
    return _load_groups(tx, now, tallies)


def webhook_groups(
    tx: Tx, now: int, destinations: Iterable[tuple[str, str]], versions: Collection[int]
) -> list[BacklogGroup]:
    """Return the waiting webhooks of these (tenant, destination ID) pairs, with these envelope versions."""
    ranges = []
    for tenant, destination in destinations:
        for version in versions:
            route = compute_route_id(WEBHOOK, version)
            flow = compute_share_id(tenant), compute_flow_id(WEBHOOK, version, destination, tenant)
            ranges += [_Range(route, lane, *flow, *flow) for lane in _LANES]
    if not ranges:
        return []
    tallies, _ = _scan(tx, now, ranges, max(_MIN_PER_RANGE, len(_LANES) * MAX_SCANNED // len(ranges)))
    return _load_groups(tx, now, tallies)


def _scan(tx: Tx, now: int, ranges: Sequence[_Range], cap: int) -> tuple[list[_GroupSize], list[_Range]]:
    """Read up to ``cap`` deliveries of each range. Also return the flows of each range that were not reached."""
    by_range: dict[int, list[_GroupSize]] = defaultdict(list)
    last_flows: dict[int, tuple[int, int]] = {}
    for seq, size, at, position, share, flow in tx.rows(sql("backlog_scan"), (json.dumps(ranges), now, cap)):
        by_range[position].append(_GroupSize(seq, size, at))
        last_flows[position] = max((share, flow), last_flows.get(position, (0, 0)))
    tallies, remaining = [], []
    for position, range_tallies in by_range.items():
        is_truncated = sum(tally.size for tally in range_tallies) >= cap
        tallies += [_GroupSize(tally.seq, tally.size, tally.at, is_truncated) for tally in range_tallies]
        if is_truncated:
            share, flow = last_flows[position]
            remaining.append(ranges[position]._replace(first_share=share, first_flow=flow + 1))
    return tallies, remaining


def due_groups(tx: Tx, now: int, tenants: Iterable[str], cap: int) -> list[BacklogGroup]:
    """Return up to ``cap`` ready or parked deliveries of each of these tenants."""
    params = (int_array(tx, load.waiting_routes(tx)), int_array(tx, map(compute_share_id, tenants)), now, cap)
    return _load_groups(tx, now, [_GroupSize(*row) for row in tx.rows(sql("failures_due"), params)])


def held_groups(tx: Tx, now: int) -> list[BacklogGroup]:
    """Return the deliveries of all tenants that operators hold."""
    return _load_groups(tx, now, [_GroupSize(*row) for row in tx.rows(sql("backlog_held"), (_MAX_COUNTED,))])


def half_aged_times(tx: Tx, groups: Iterable[BacklogGroup], due_by: int) -> dict[int, int]:
    """Return, by seq, when each group that was due or held by a time has used half of its ``max_age``."""
    seqs = [group.seq for group in groups if group.at <= due_by and group.condition in _AGEING]
    return dict(tx.rows(sql("backlog_half_aged"), (int_array(tx, seqs),))) if seqs else {}


def running_groups(tx: Tx, now: int) -> list[BacklogGroup]:
    """Return the running attempts of all tenants, including those whose lease has expired."""
    return _load_groups(tx, now, [_GroupSize(*row) for row in tx.rows(sql("backlog_running"), (now, _MAX_COUNTED))])


def replay_groups(tx: Tx, now: int, replay: int) -> list[BacklogGroup]:
    """Return the deliveries that a replay has queued."""
    return _load_groups(tx, now, [_GroupSize(*row) for row in tx.rows(sql("backlog_of_replay"), (replay, now))])


def awaiting_turn(tx: Tx, now: int) -> list[BacklogGroup]:
    """Return, as due, some deliveries that are blocked only until a worker reviews their lock or sequence."""
    if WakeupKind.TURN not in kinds_in_use(tx):
        return []
    seqs = {seq for (seq,) in tx.rows(sql("backlog_awaiting_turn"), (_MAX_WAKEUPS,)) if seq is not None}
    return [
        group._replace(condition=WaitCondition.DUE, size=0)  # the blocked groups count them
        for group in load_deliveries(tx, now, seqs)
        if group.condition == WaitCondition.BLOCKED and group.at <= now
    ]


def load_deliveries(tx: Tx, now: int, seqs: Collection[int]) -> list[BacklogGroup]:
    """Return each delivery as a group of its own."""
    rows = tx.rows(sql("backlog_examples"), (json.dumps(list(seqs)), now)) if seqs else []
    return [BacklogGroup(*row) for row in rows]


def _load_groups(tx: Tx, now: int, tallies: Sequence[_GroupSize]) -> list[BacklogGroup]:
    by_seq, groups = {tally.seq: tally for tally in tallies}, []
    for group in load_deliveries(tx, now, by_seq):
        tally = by_seq[group.seq]
        at = tally.at if group.condition in (WaitCondition.DUE, WaitCondition.SOLO, WaitCondition.RUNNING) else group.at
        groups.append(group._replace(size=tally.size, at=at, more=tally.more))
    return groups


def unusable_destinations(tx: Tx, now: int, tenant: str | None) -> dict[str, UnusableDestination]:
    """Return the destinations of one tenant or of all to which nothing can be sent, by ID."""
    candidates = (
        UnusableDestination._make((*columns, settings and settings_expired_at(settings, now)))
        for *columns, settings in tx.rows(sql("backlog_unusable_destinations"), (tenant,))
    )
    return {row.destination_id: row for row in candidates if not row.enabled or row.secrets_expired_at is not None}


def queues_behind(tx: Tx, seqs: Collection[int]) -> list[KeyQueue]:
    """Return the locks and sequences in which other deliveries wait for one of these."""
    if not seqs or WakeupKind.TURN not in kinds_in_use(tx):
        return []
    cap = min(_MAX_COUNTED, max(_MIN_PER_RANGE, _MAX_BEHIND // len(seqs)))
    return [
        KeyQueue(seq, key_id, name, Count(min(behind, cap), behind > cap))
        for seq, key_id, name, behind in tx.rows(sql("backlog_behind"), (json.dumps(list(seqs)), cap + 1))
        if behind
    ]


def replay_keys(tx: Tx, replay: ReplayView) -> list[ReplayKey]:
    """Return the keys in use that a replay's blocked deliveries and next :data:`MAX_REPLAY_ITEMS` items need."""
    if WakeupKind.TURN not in kinds_in_use(tx):
        return []
    rows = tx.rows(sql("backlog_replay_keys"), (replay.number, replay.reached, MAX_REPLAY_ITEMS))
    return [ReplayKey._make(row) for row in rows]


def stopped_sequences(tx: Tx, tenant: str | None) -> list[KeyQueue]:
    """Return the sequences in which deliveries wait behind a dead letter that no running replay will send.

    They are found from the open dead letters or, if there are many, from the sequences with unfinished deliveries.
    """
    if WakeupKind.TURN not in kinds_in_use(tx):
        return []
    seqs = dead_seqs(tx, tenant, MAX_SCANNED + 1)
    if len(seqs) > MAX_SCANNED:
        seqs = [seq for (seq,) in tx.rows(sql("backlog_dead_holders"), share_range(tenant))]
    owners = reserving_replays(tx, seqs)
    queues = queues_behind(
        tx, [seq for seq in seqs if seq not in owners or owners[seq].state is not ReplayState.RELEASING]
    )
    withdrawn = find_withdrawn(tx, [queue.seq for queue in queues])
    options = find_recovery_options(tx, [queue.seq for queue in queues])
    held = find_held(tx, options)
    stopped = [
        queue._replace(
            is_withdrawn=queue.seq in withdrawn, recovery_option=options[queue.seq], was_held=queue.seq in held
        )
        for queue in queues
        if queue.seq not in owners
    ]
    if reserved := {queue.key_id: queue for queue in queues if queue.seq in owners}:
        failed = {replay.number for replay in owners.values() if replay.failed and replay.state is ReplayState.HALTED}
        replay_options = {number: find_replay_option(tx, number) for number in failed}
        for key_id, waiting in tx.rows(sql("reservations_waiting"), (int_array(tx, reserved), _MAX_COUNTED)):
            if waiting:
                queue, behind = reserved[key_id], Count(waiting, waiting == _MAX_COUNTED)
                option = replay_options.get(owners[queue.seq].number, RecoveryOption.NONE)
                stopped.append(queue._replace(behind=behind, replay=owners[queue.seq], recovery_option=option))
    return stopped


def longest_waits(tx: Tx, since: int) -> dict[str, int]:
    """Return the longest queue wait of each tenant that has started an attempt in the minutes after ``since``."""
    return dict(tx.rows(sql("backlog_longest_waits"), (since,)))


def attempt_counts(tx: Tx, since: int) -> dict[str, int]:
    """Return each handler's number of finished attempts in the minutes after ``since``."""
    return dict(tx.rows(sql("backlog_attempt_counts"), (since,)))


def last_finishes(tx: Tx, now: int) -> dict[str, int]:
    """Return when workers last reported a finished attempt of each handler."""
    return dict(tx.rows(sql("backlog_last_finishes"), (now - HOUR,)))


def count_dead_letters(tx: Tx, tenant: str | None) -> tuple[Count, int | None, bool]:
    """Return the number and age of the open dead letters, and whether users are known to have acknowledged them all.

    Those of expected causes, and of endpoints that customers disabled, are left out.
    """
    count, died_at, acknowledged = tx.rows(
        sql("backlog_dead_letters"), (tenant, ReasonCode.CUSTOMER.value, _MAX_COUNTED + 1)
    )[0]
    return Count(min(count, _MAX_COUNTED), count > _MAX_COUNTED), died_at, acknowledged == count <= _MAX_COUNTED

"""Running replay plans.

Operators start, halt, resume and end a replay. Workers, and any process that watches the replay, advance it one
transaction at a time (see ``steps.py``).
"""

import shlex
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final

from redrive.access import lookup
from redrive.access.declaration import BY_EVENT_TYPE, get, operation, post
from redrive.domain.actor import Role, is_unrestricted_actor, tenants_of
from redrive.domain.limits import Rate
from redrive.domain.release import ReplayState
from redrive.errors import Conflict, Forbidden, LedgerBusy, NotFound
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle import halt as halting
from redrive.ledger.lifecycle import reservations
from redrive.ledger.records import ErrorGroup, Record
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables import replay_plans
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.ledger.times import format_utc
from redrive.ledger.tx import Tx
from redrive.operations.replays.access import can_be_tested, check_fixed, check_person
from redrive.operations.replays.driver import ReplayDriver
from redrive.operations.replays.evidence import unchanged_destinations
from redrive.operations.replays.obstacles import Obstacle, describe, describe_reservations
from redrive.operations.replays.planner import audit_facts, begin_release
from redrive.operations.replays.sequence_order import check_group_order
from redrive.operations.replays.steps import POLL_INTERVAL_S, halt, set_state, withdraw_unstarted

_SHARED_HALT: Final = "all replays were halted, and the audit log has the reason"
_LOCK_WAIT_S: Final = 1.0
"""How long a halt waits for deliveries that other transactions have locked."""
_RETRY_S: Final = 0.02
"""Seconds between attempts to withdraw locked deliveries."""
_MAX_GROUPED: Final = 1000
"""Maximum number of failed deliveries whose exceptions are grouped."""


@dataclass(frozen=True, slots=True)
class ReplayReasonCount(Record):
    """The number of deliveries in a replay that failed again or were skipped for one reason."""

    state: str
    why: str
    count: int
    latest_at: int


class Releases:
    """Start, halt and monitor replays. Available as ``app.releases``.

    Methods block. In a coroutine, call them with ``asyncio.to_thread``.
    """

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger
        self._driver = ReplayDriver(ledger)

    # Operator actions

    @operation(Role.OPERATOR, "manage replays", BY_EVENT_TYPE, post("/redrives/{redrive}/start", "start_redrive"))
    def start(self, replay_id: str, *, actor: str = "library", attended: bool = False) -> ReplayView:
        """Start a planned replay.

        Args:
            replay_id: Replay ID (``rdr_...``).
            actor: User to authorize and record in the audit log.
            attended: A person has confirmed this replay. Without it, deliveries that failed in an earlier replay
                require evidence of a fix, such as a successful destination test.

        Raises:
            Conflict: The plan needs approval or evidence of a fix, or is no longer in the ``planned`` state.
            Forbidden: The caller is a job handler or lacks the operator role.
        """
        check_person()
        self._check_fixed(replay_id, actor, attended)

        def write(tx: Tx, now: int) -> ReplayView:
            view = lookup.resolve_replay(tx, actor, replay_id, lock=True)
            if view.standing(now) is not ReplayState.PLANNED:
                raise Conflict(
                    f"cannot start: the replay is {view.standing(now)}", param="id", hint=f"redrive show {view.id}"
                )
            if view.awaits_approval:
                raise Conflict(
                    f"replaying {view.selected:,} deliveries requires a second person's approval",
                    param="id",
                    hint=f"have another approver or admin run: redrive replay approve {view.id} --reason ...",
                )
            begin_release(tx, now, view, actor)
            return replay_plans.get_replay(tx, replay_id)

        started = self._ledger.transact_sync(write, "operator")
        reservations.settle(self._ledger, started.id)
        return started

    @operation(Role.OPERATOR, "manage replays", BY_EVENT_TYPE, post("/redrives/{redrive}/halt", "halt_redrive"))
    def halt(self, replay_id: str, *, reason: str, actor: str = "library") -> ReplayView:
        """Halt a replay, so that no more of its deliveries start after this call returns.

        Deliveries not yet attempted become dead letters again. Deliveries already attempted continue, including their
        retries. The sequences of unsent deliveries wait until the replay is resumed or ended.

        Args:
            replay_id: Replay ID.
            reason: Explanation for the audit log.
            actor: User to authorize and record in the audit log.

        Raises:
            Conflict: The replay is not running.
        """
        self._withdraw_locked({replay_id: self._stop(replay_id, reason, actor)})
        return self._ledger.read_sync(lambda tx: replay_plans.get_replay(tx, replay_id))

    @operation(
        Role.OPERATOR, "manage replays", BY_EVENT_TYPE, post("/redrives/halt", "halt_redrives", wrapper="Halted.halted")
    )
    def halt_all(self, *, reason: str, actor: str = "library") -> list[str]:
        """Halt every running replay that the actor may access, and return their IDs.

        If the replays belong to different tenants, only the audit entry ``redrive.halt_all`` has the reason, because
        a tenant's users can read the reasons on their own replays.

        Args:
            reason: Explanation for the audit log.
            actor: User to authorize and record in the audit log.

        Raises:
            LedgerBusy: A replay could not be halted. The others are halted before this is raised.
            Forbidden: A replay that the actor may not halt is still sending the actor's deliveries. The others are
                halted before this is raised.
        """
        halted: dict[str, set[int]] = {}
        busy_error: LedgerBusy | None = None
        running = self._ledger.peek_sync(lambda tx: _find_running(tx, actor))
        is_shared = len({frozenset(view.shown.get("tenants", ())) for view in running}) > 1
        for view in running:
            try:
                halted[view.id] = self._stop(view.id, _SHARED_HALT if is_shared else reason, actor)
            except Conflict, NotFound:
                continue  # already ended or halted
            except LedgerBusy as exc:
                busy_error = exc
        self._withdraw_locked(halted)
        if is_shared and halted:
            self._ledger.transact_sync(
                lambda tx, now: append_audit(tx, now, actor, "redrive.halt_all", "replays", reason), "operator"
            )
        if busy_error is not None:
            raise busy_error
        if any(
            lookup.shares_replay(actor, view) and not lookup.can_view_replay(actor, view)
            for view in self.list_running()
        ):
            hint = "ask an unrestricted operator to halt it"
            if tenants := tenants_of(actor):
                hint += f", or stop your deliveries: redrive pause --tenant {shlex.quote(min(tenants))} --reason ..."
            raise Forbidden(
                f"halted {len(halted):,} of your replays, but a shared replay that you cannot halt may still be "
                "sending your deliveries",
                param="actor",
                hint=hint,
            )
        return list(halted)

    def _stop(self, replay_id: str, reason: str, actor: str) -> set[int]:
        """Halt one replay and return the seqs of its deliveries that other transactions have locked."""

        def write(tx: Tx, now: int) -> set[int]:
            view = lookup.resolve_replay(tx, actor, replay_id, lock=True)
            if view.state is not ReplayState.RELEASING:
                raise Conflict(f"nothing to halt: the replay is {view.standing(now)}", param="id")
            return halt(tx, now, view, actor, reason)

        return self._ledger.transact_sync(write, "operator")

    def _withdraw_locked(self, stopped: Mapping[str, set[int]]) -> None:
        """Finish stopping replays by withdrawing the unstarted deliveries that were locked on the first try.

        Gives up after one second, because a longer lock means that the handler has started.
        """
        locked, deadline = (
            {replay_id: seqs for replay_id, seqs in stopped.items() if seqs},
            time.monotonic() + _LOCK_WAIT_S,
        )
        while locked and time.monotonic() < deadline:
            time.sleep(_RETRY_S)
            for replay_id, seqs in list(locked.items()):
                locked[replay_id] = seqs & self._ledger.transact_sync(
                    partial(withdraw_unstarted, replay_id=replay_id), "operator"
                )
                if not locked[replay_id]:
                    del locked[replay_id]

    @operation(Role.OPERATOR, "manage replays", BY_EVENT_TYPE, post("/redrives/{redrive}/resume", "resume_redrive"))
    def resume(
        self,
        replay_id: str,
        *,
        reason: str,
        actor: str = "library",
        rate: Rate | None = None,
        attended: bool = False,
    ) -> ReplayView:
        """Resume a halted replay with a new canary batch. Earlier failures no longer count toward an automatic halt.

        Args:
            replay_id: Replay ID.
            reason: Explanation for the audit log.
            actor: User to authorize and record in the audit log.
            rate: New rate, such as ``4/s``, at most the planned rate. Defaults to the current rate.
            attended: A person has confirmed this replay, so deliveries that failed in an earlier one need no evidence
                of a fix.

        Raises:
            Conflict: The replay is not halted, its approval has expired, it needs evidence of a fix, or it would
                reorder an SQS FIFO group.
            Forbidden: The caller is a job handler or lacks the operator role.
        """
        check_person()
        self._check_fixed(replay_id, actor, attended)

        def write(tx: Tx, now: int) -> ReplayView:
            view = lookup.resolve_replay(tx, actor, replay_id, lock=True)
            if view.standing(now) is not ReplayState.HALTED:
                raise Conflict(f"cannot resume: the replay is {view.standing(now)}", param="id")
            if not view.may_resume(now):
                raise Conflict(
                    f"the approval by {view.approver} expired at {format_utc(view.expires_at)}",
                    param="id",
                    hint=f"cancel the replay, then create a new plan: redrive cancel {view.id} --reason ...",
                )
            check_group_order(tx, view)
            if rate is not None:
                self._apply_rate(tx, view, rate)
            tx.run(sql("replay_resumed"), (view.number,))
            set_state(tx, now, view, ReplayState.RELEASING, actor, reason, "redrive.resume", rate)
            return replay_plans.get_replay(tx, replay_id)

        resumed = self._ledger.transact_sync(write, "operator")
        reservations.settle(self._ledger, resumed.id)  # an older release may have started it
        return resumed

    @operation(Role.OPERATOR, "manage replays", BY_EVENT_TYPE, post("/redrives/{redrive}/rate", "pace_redrive"))
    def set_rate(self, replay_id: str, rate: Rate, *, reason: str, actor: str = "library") -> ReplayView:
        """Change a replay's rate.

        Args:
            replay_id: Replay ID.
            rate: New rate, such as ``10/s`` or ``100/min``.
            reason: Explanation for the audit log.
            actor: User to authorize and record in the audit log.

        Raises:
            Conflict: The rate exceeds the planned rate, or the replay has ended.
        """

        def write(tx: Tx, now: int) -> ReplayView:
            view = lookup.resolve_replay(tx, actor, replay_id, lock=True)
            if view.standing(now).is_final:
                raise Conflict(f"cannot change the rate: the replay is {view.standing(now)}", param="id")
            self._apply_rate(tx, view, rate)
            before, after = (audit_facts(digest=view.digest, rate=pace) for pace in (view.pace, rate))
            append_audit(tx, now, actor, "redrive.rate", view.id, reason, before, after)
            return replay_plans.get_replay(tx, replay_id)

        return self._ledger.transact_sync(write, "operator")

    @operation(Role.OPERATOR, "manage replays", BY_EVENT_TYPE, post("/redrives/{redrive}/end", "end_redrive"))
    def end(self, replay_id: str, *, reason: str, actor: str = "library") -> ReplayView:
        """End a replay permanently. Deliveries not yet attempted stay dead letters, available to other plans.

        Args:
            replay_id: Replay ID.
            reason: Explanation for the audit log.
            actor: User to authorize and record in the audit log.

        Raises:
            Conflict: The replay has already ended.
        """

        def write(tx: Tx, now: int) -> set[int]:
            view = lookup.resolve_replay(tx, actor, replay_id, lock=True)
            if view.standing(now).is_final:
                raise Conflict(f"nothing to end: the replay is {view.standing(now)}", param="id")
            set_state(tx, now, view, ReplayState.ENDED, actor, reason, "redrive.end")
            locked_seqs = halting.withdraw(tx, now, view, ReplayState.ENDED, actor, reason)
            tx.run(sql("replay_end"), (view.number, ReplayState.ENDED, now))
            return locked_seqs

        self._withdraw_locked({replay_id: self._ledger.transact_sync(write, "operator")})
        reservations.settle(self._ledger, replay_id)
        return self._ledger.read_sync(lambda tx: replay_plans.get_replay(tx, replay_id))

    @operation(Role.VIEWER, "view replays", BY_EVENT_TYPE)
    def list_running(self, *, actor: str = "library") -> Sequence[ReplayView]:
        """List the running replays that ``actor`` may access, oldest first."""
        return self._ledger.read_sync(lambda tx: _find_running(tx, actor))

    @operation(Role.VIEWER, "view replays", BY_EVENT_TYPE, get("/redrives/{redrive}/reasons", "list_redrive_reasons"))
    def reasons(self, replay_id: str, *, actor: str = "library") -> Sequence[ReplayReasonCount]:
        """Count a replay's failed and skipped deliveries by reason, most frequent first."""

        def query(tx: Tx) -> list[ReplayReasonCount]:
            prefer_index_scans(tx)
            rows = tx.rows(sql("replay_reasons"), (lookup.resolve_replay(tx, actor, replay_id).number,))
            return [ReplayReasonCount(state, reason or "", count, at) for state, reason, count, at in rows]

        return self._ledger.read_sync(query)

    @operation(Role.VIEWER, "view replays", BY_EVENT_TYPE, get("/redrives/{redrive}/errors", "list_redrive_errors"))
    def errors(self, replay_id: str, *, actor: str = "library") -> Sequence[ErrorGroup]:
        """Group up to 1,000 of the deliveries that failed again in a replay by their new exception."""

        def query(tx: Tx) -> list[ErrorGroup]:
            prefer_index_scans(tx)
            return replay_plans.group_errors(tx, lookup.resolve_replay(tx, actor, replay_id).number, _MAX_GROUPED)

        return self._ledger.read_sync(query)

    @operation(
        Role.VIEWER, "view replays", BY_EVENT_TYPE, get("/redrives/{redrive}/obstacles", "list_redrive_obstacles")
    )
    def obstacles(self, replay_id: str, *, actor: str = "library") -> Sequence[Obstacle]:
        """List the blocked work that delays a running replay, or the sequences that wait for a stopped one.

        Args:
            replay_id: Replay ID.
            actor: User whose permissions apply.
        """
        now = self._ledger.estimate()

        def query(tx: Tx) -> list[Obstacle]:
            view = lookup.resolve_replay(tx, actor, replay_id)
            if view.state is ReplayState.RELEASING:
                return describe(tx, now, view, is_confined=not is_unrestricted_actor(actor))
            return describe_reservations(tx, now, view)

        return self._ledger.read_sync(query)

    @operation(Role.VIEWER, "view replays", BY_EVENT_TYPE)
    def canary(self, replay_id: str, *, actor: str = "library") -> Mapping[str, int]:
        """Count the deliveries in a replay's canary batch by state, such as ``delivered`` or ``failed``."""

        def query(tx: Tx) -> dict[str, int]:
            view = lookup.resolve_replay(tx, actor, replay_id)
            return dict(tx.rows(sql("replay_canary"), (view.number, view.canary)))

        return self._ledger.read_sync(query)

    def _check_fixed(self, replay_id: str, actor: str, attended: bool) -> None:
        """Reject an unattended start or resume if earlier replays failed and there is no evidence of a fix."""
        now = self._ledger.estimate()

        def query(tx: Tx) -> None:
            view = lookup.resolve_replay(tx, actor, replay_id)
            if not view.state.is_final:
                returning, testable = view.shown.get("returning", 0), can_be_tested(view.shown.get("died", ()))
                check_fixed(returning, lambda: unchanged_destinations(tx, now, view), testable=testable)

        if not attended:
            self._ledger.read_sync(query)

    def _apply_rate(self, tx: Tx, view: ReplayView, rate: Rate) -> None:
        if rate.interval_ns < view.rate.interval_ns:
            raise Conflict(
                f"{rate} is faster than the planned rate of {view.rate}",
                param="rate",
                hint="create a new plan to use a higher rate",
            )
        tx.run(sql("replay_pace"), (view.number, str(rate), rate.interval_ns))

    # Background processing

    @operation(Role.VIEWER, "view replays", BY_EVENT_TYPE)
    def watch(
        self,
        replay_id: str,
        *,
        stop: threading.Event,
        wait_s: float,
        seen: Callable[[ReplayView], None],
        actor: str = "library",
    ) -> ReplayView:
        """Advance a replay until it finishes or halts, and return its latest state.

        Args:
            replay_id: Replay ID.
            stop: Event that makes the call return early.
            wait_s: Return after this many seconds without a newly queued delivery.
            seen: Called with the replay's state after each step.
            actor: User whose permissions apply.
        """
        self._ledger.peek_sync(lambda tx: lookup.resolve_replay(tx, actor, replay_id))
        deadline = time.monotonic() + wait_s
        released = -1
        while True:
            pause_s = self._step(replay_id)
            view = self._ledger.peek_sync(lambda tx: replay_plans.get_replay(tx, replay_id))
            seen(view)
            if view.released != released:
                released, deadline = view.released, time.monotonic() + wait_s
            is_settled = not view.progress.in_flight and view.state is not ReplayState.RELEASING
            if is_settled or stop.is_set() or time.monotonic() >= deadline:
                return view
            stop.wait(min(pause_s, POLL_INTERVAL_S, max(0.0, deadline - time.monotonic())))

    def _step(self, replay_id: str) -> float:
        """Advance a replay by one transaction and return the seconds until the next step is due."""
        return self._driver.step(replay_id).pause_s


def _find_running(tx: Tx, actor: str) -> list[ReplayView]:
    running_ids = [text_id for text_id, state in tx.rows(sql("replay_live")) if state == ReplayState.RELEASING]
    views = (replay_plans.get_replay(tx, text_id) for text_id in running_ids)
    return [view for view in views if lookup.can_view_replay(actor, view)]

"""Releasing the deliveries of a plan: people start, halt, resume and end it, and any process takes it further, a step
(``recovery/steps.py``) at a time. Workers do so in the background, and so does whoever watches a release.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final

from redrive.domain.actor import Role, permit
from redrive.domain.gates import Rate
from redrive.domain.identity import to_text
from redrive.domain.release import State
from redrive.domain.values import check_label, check_reason
from redrive.errors import Conflict, LedgerBusy, NotFound
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle import halt as halting
from redrive.ledger.records import Record
from redrive.ledger.statements import sql, steady
from redrive.ledger.tables import redrives
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.redrives import RedriveView
from redrive.ledger.times import utc
from redrive.ledger.tx import Tx
from redrive.recovery.access import check_mended, check_person, sees_redrive, visible
from redrive.recovery.evidence import unmended
from redrive.recovery.plans import audit_facts, begin_release
from redrive.recovery.preview import digest_of
from redrive.recovery.steps import LOOK_S, halt, set_state, step, take_back

_LOCKED_S: Final = 1.0
"""How long a halt waits for deliveries that other transactions have locked."""
_AGAIN_S: Final = 0.02
"""How long it waits between two tries."""


@dataclass(frozen=True, slots=True)
class Reason(Record):
    """Why some of a redrive's deliveries failed again or were skipped."""

    state: str
    why: str
    count: int
    latest_at: int


class Releases:
    """Methods block; from a coroutine use ``to_thread``."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger

    # What people decide.

    def start(self, redrive_id: str, *, actor: str = "library", attended: bool = False) -> RedriveView:
        """Begin to release a plan. Raises :class:`Conflict` for one that still has to be approved, or that is over, and
        :class:`Forbidden` in a job's code.

        What was brought back before and failed again is refused, too, where nothing shows a change since; but not if it
        is ``attended``: a person has decided that it may go once more.
        """
        check_person()
        self._check_mended(redrive_id, actor, attended)

        def operation(tx: Tx, now: int) -> RedriveView:
            view = self._locked(tx, redrive_id, actor)
            if view.standing(now) is not State.PLANNED:
                raise Conflict(f"the redrive is {view.standing(now)}", param="id", hint=f"redrive plan show {view.id}")
            if view.awaits_approval:
                raise Conflict(
                    f"{view.selected:,} deliveries need somebody else's approval",
                    param="id",
                    hint=f"have another person run: redrive plan approve {view.id} --reason ...",
                )
            if not _as_planned(tx, view):
                raise Conflict("its items are not those that were planned", param="id", hint="reject it and plan anew")
            begin_release(tx, now, view, actor)
            return redrives.found(tx, redrive_id)

        return self._ledger.transact_sync(operation, "operator")

    def halt(self, redrive_id: str, *, reason: str, actor: str = "library") -> RedriveView:
        """Halt a release: when this returns, nothing more of it starts. What was not attempted is dead again, as it was
        before. What was attempted goes on, retries included.
        """
        check_reason(reason)
        self._take_back({redrive_id: self._stop(redrive_id, reason, actor)})
        return self._ledger.read_sync(lambda tx: redrives.found(tx, redrive_id))

    def halt_all(self, *, reason: str, actor: str = "library") -> list[str]:
        """Halt every release; returns their IDs. Raises :class:`LedgerBusy` if one could not be halted, once all others
        are.
        """
        check_reason(reason)
        halted: dict[str, set[int]] = {}
        busy: LedgerBusy | None = None
        for redrive_id, state in self._ledger.peek_sync(lambda tx: tx.rows(sql("redrive_live"))):
            if state == State.RELEASING:
                try:
                    halted[redrive_id] = self._stop(redrive_id, reason, actor)
                except (Conflict, NotFound):
                    continue  # it has ended, or somebody else was quicker; or it is of others' work
                except LedgerBusy as exc:
                    busy = exc
        self._take_back(halted)
        if busy is not None:
            raise busy
        return list(halted)

    def _stop(self, redrive_id: str, reason: str, actor: str) -> set[int]:
        """Halt one; returns the seqs of its deliveries that other transactions have locked."""

        def operation(tx: Tx, now: int) -> set[int]:
            view = self._locked(tx, redrive_id, actor)
            if view.state is not State.RELEASING:
                raise Conflict(f"the redrive is {view.standing(now)}: nothing goes out", param="id")
            return halt(tx, now, view, actor, reason)

        return self._ledger.transact_sync(operation, "operator")

    def _take_back(self, stopped: Mapping[str, set[int]]) -> None:
        """Withdraw deliveries that were locked when their release was halted or ended, and that a worker has since
        returned unstarted.

        Tries for a second: a longer lock belongs to a handler that has started.
        """
        locked, end = {one: seqs for one, seqs in stopped.items() if seqs}, time.monotonic() + _LOCKED_S
        while locked and time.monotonic() < end:
            time.sleep(_AGAIN_S)
            for one, seqs in list(locked.items()):
                locked[one] = seqs & self._ledger.transact_sync(partial(take_back, redrive_id=one), "operator")
                if not locked[one]:
                    del locked[one]

    def resume(
        self,
        redrive_id: str,
        *,
        reason: str,
        actor: str = "library",
        rate: Rate | None = None,
        attended: bool = False,
    ) -> RedriveView:
        """Go on with a halted release, at another ``rate`` if one is given: a new canary goes first, and only what goes
        out from now on can halt it. Raises as :meth:`start`; and for one whose approval has expired.
        """
        check_person()
        check_reason(reason)
        self._check_mended(redrive_id, actor, attended)

        def operation(tx: Tx, now: int) -> RedriveView:
            view = self._locked(tx, redrive_id, actor)
            if view.standing(now) is not State.HALTED:
                raise Conflict(f"the redrive is {view.standing(now)}", param="id")
            if not view.may_resume(now):
                raise Conflict(
                    f"{view.approver}'s approval was good until {utc(view.expires_at)}",
                    param="id",
                    hint=f"end it, and plan anew what is left: redrive release end {view.id} --reason ...",
                )
            if rate is not None:
                self._pace(tx, view, rate)
            tx.run(sql("redrive_resumed"), (view.number,))
            set_state(tx, now, view, State.RELEASING, actor, reason, "redrive.resume", rate)
            return redrives.found(tx, redrive_id)

        return self._ledger.transact_sync(operation, "operator")

    def set_rate(self, redrive_id: str, rate: Rate, *, reason: str, actor: str = "library") -> RedriveView:
        """Go slower, or faster again: never faster than was planned."""
        check_reason(reason)

        def operation(tx: Tx, now: int) -> RedriveView:
            view = self._locked(tx, redrive_id, actor)
            if view.standing(now).over:
                raise Conflict(f"the redrive is {view.standing(now)}", param="id")
            self._pace(tx, view, rate)
            before, after = (audit_facts(digest=view.digest, rate=one) for one in (view.pace, rate))
            append_audit(tx, now, actor, "redrive.rate", view.id, reason, before, after)
            return redrives.found(tx, redrive_id)

        return self._ledger.transact_sync(operation, "operator")

    def end(self, redrive_id: str, *, reason: str, actor: str = "library") -> RedriveView:
        """End a redrive: what was not attempted stays dead, and other plans may bring it back."""
        check_reason(reason)

        def operation(tx: Tx, now: int) -> set[int]:
            view = self._locked(tx, redrive_id, actor)
            if view.standing(now).over:
                raise Conflict(f"the redrive is {view.standing(now)}", param="id")
            set_state(tx, now, view, State.ENDED, actor, reason, "redrive.end")
            others = halting.withdraw(tx, now, view, State.ENDED, actor, reason)
            tx.run(sql("redrive_end"), (view.number, State.ENDED, now))
            return others

        self._take_back({redrive_id: self._ledger.transact_sync(operation, "operator")})
        return self._ledger.read_sync(lambda tx: redrives.found(tx, redrive_id))

    def going_out(self, *, actor: str = "library") -> Sequence[RedriveView]:
        """What is released now, as far as an actor may see it, the oldest first."""

        def query(tx: Tx) -> list[RedriveView]:
            live = [text_id for text_id, state in tx.rows(sql("redrive_live")) if state == State.RELEASING]
            return [view for view in (redrives.found(tx, text_id) for text_id in live) if sees_redrive(actor, view)]

        return self._ledger.read_sync(query)

    def reasons(self, redrive_id: str) -> Sequence[Reason]:
        """Why deliveries failed again or were skipped, the most frequent reason first."""

        def query(tx: Tx) -> list[Reason]:
            steady(tx)
            rows = tx.rows(sql("redrive_reasons"), (redrives.found(tx, redrive_id).number,))
            return [Reason(state, why or "", count, at) for state, why, count, at in rows]

        return self._ledger.read_sync(query)

    def canary(self, redrive_id: str) -> Mapping[str, int]:
        """What became of those that went first, by state: how many are ``delivered``, ``failed``, ..."""

        def query(tx: Tx) -> dict[str, int]:
            view = redrives.found(tx, redrive_id)
            return dict(tx.rows(sql("redrive_canary"), (view.number, view.canary)))

        return self._ledger.read_sync(query)

    def _check_mended(self, redrive_id: str, actor: str, attended: bool) -> None:
        now = self._ledger.estimate()

        def query(tx: Tx) -> None:
            view = visible(actor, redrives.found(tx, redrive_id))
            if not view.state.over:
                check_mended(view.shown.get("returning", 0), lambda: unmended(tx, now, view))

        if not attended:
            self._ledger.read_sync(query)

    def _locked(self, tx: Tx, redrive_id: str, actor: str) -> RedriveView:
        check_label(actor, "actor")
        permit(actor, Role.OPERATOR, "release anything")
        return visible(actor, redrives.locked(tx, redrive_id))

    def _pace(self, tx: Tx, view: RedriveView, rate: Rate) -> None:
        if rate.interval_ns < view.rate.interval_ns:
            raise Conflict(
                f"{rate} is faster than the {view.rate} that was planned", param="rate", hint="that takes a new plan"
            )
        tx.run(sql("redrive_pace"), (view.number, str(rate), rate.interval_ns))

    # What any process does.

    def run(self, stop: threading.Event) -> None:
        """Take every release further, until nothing of any is left to do or ``stop`` is set."""
        pause, rests = 0.0, dict[tuple[str, str], float]()
        while not stop.wait(pause):
            live = self._ledger.peek_sync(lambda tx: tx.rows(sql("redrive_live")))
            if not live:
                return
            # One that has just begun or was resumed is not in ``rests``, and is taken further at once.
            rests = {(one, state): rests.get((one, state), 0.0) - pause for one, state in live}
            rests |= {one: self.step(one[0]) for one, left in rests.items() if left <= 0.0}
            pause = min(LOOK_S, *rests.values())

    def watch(
        self, redrive_id: str, *, stop: threading.Event, wait_s: float, seen: Callable[[RedriveView], None]
    ) -> RedriveView:
        """Take a release further until it is over or halted, ``stop`` is set, or nothing has gone out for ``wait_s``
        seconds. ``seen`` is called with how far it is.
        """
        end = time.monotonic() + wait_s
        released = -1
        while True:
            pause = self.step(redrive_id)
            view = self._ledger.peek_sync(lambda tx: redrives.found(tx, redrive_id))
            seen(view)
            if view.released != released:
                released, end = view.released, time.monotonic() + wait_s
            settled = not view.progress.under_way and view.state is not State.RELEASING
            if settled or stop.is_set() or time.monotonic() >= end:
                return view
            stop.wait(min(pause, LOOK_S, max(0.0, end - time.monotonic())))

    def step(self, redrive_id: str) -> float:
        """Take one release a transaction further; returns the seconds until there is more to do."""
        return self._ledger.transact_sync(lambda tx, now: step(tx, now, redrive_id), "operator")


def _as_planned(tx: Tx, view: RedriveView) -> bool:
    """Whether the items still have the plan's digest. If retention has taken one, that cannot be told, and it is True:
    triggers let nobody change items, and the missing one is skipped when its turn comes.
    """
    letters: list[tuple[str, int, bool]] = []
    for items in redrives.planned_items(tx, view.number, 10_000):
        for item in items:
            if item.delivery_id is None or item.generation is None:
                return True
            letters.append((to_text("dlv", bytes(item.delivery_id)), item.generation, bool(item.in_doubt)))
    return digest_of(letters[::-1]) == view.digest

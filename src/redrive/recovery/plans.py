"""Plans: dead letters that are to come back together. They are frozen, so that one person approves exactly what another
has chosen.
"""

from __future__ import annotations

import json
import secrets
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final

from redrive.domain.actor import Role, permit, role_of
from redrive.domain.delivery import DeadLetterState, Disposition
from redrive.domain.gates import Rate
from redrive.domain.identity import to_text
from redrive.domain.recovery import ATTEMPTS, MAX_GENERATIONS, LeftOut
from redrive.domain.recovery_rules import RecoveryRules, is_same_person
from redrive.domain.release import CANARY, HALT_PERCENT, State
from redrive.domain.units import HOUR
from redrive.domain.values import check_label, check_reason
from redrive.errors import Conflict, Forbidden, InvalidInput, NotFound
from redrive.ledger.base import Ledger
from redrive.ledger.queries import timeline
from redrive.ledger.records import Record, iso
from redrive.ledger.statements import sql
from redrive.ledger.tables import redrives
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.redrives import LetterStanding, RedriveView
from redrive.ledger.tx import Row, Tx
from redrive.recovery import rules
from redrive.recovery.access import check_mended, check_person, sees_redrive, visible
from redrive.recovery.preview import Selection, Survey, check_names, survey

RATE: Final = Rate(10, 1_000_000)
"""Ten in a second: a receiver that has just come back is not overrun."""
_CHUNK: Final = 2000
"""Items that one transaction writes, so that others can write in between."""
_ABANDONED: Final = HOUR
"""After so long a plan that is still not frozen never will be: its process has died."""
_RESUME_FIRST: Final = "resume it first: a plan's first deliveries show whether it works, and none goes out now"
_DIGEST: Final = 4
"""The fewest characters by which an approver may name a digest."""


@dataclass(frozen=True, slots=True)
class Pacing:
    """How a plan is to be released."""

    rate: Rate = RATE
    canary: int = CANARY
    """So many go first, alone, and the others wait until these have ended. 0: none."""
    halt_percent: int = HALT_PERCENT
    """It halts itself when a larger share of what has ended failed again."""
    attempts: int = ATTEMPTS
    """Each delivery's new budget."""

    def __post_init__(self) -> None:
        for name, least, most in (("canary", 0, 10_000), ("halt_percent", 0, 100), ("attempts", 1, 100)):
            value = getattr(self, name)
            if isinstance(value, bool) or not isinstance(value, int) or not least <= value <= most:
                raise InvalidInput(f"{name} must be {least} to {most:,}", param=name)


@dataclass(frozen=True, slots=True)
class Difference(Record):
    """What has changed since a plan was frozen."""

    gone: Mapping[str, int]
    """How many of the plan no longer come back, by reason."""
    left_out: Mapping[str, int]
    """How many a plan of the same selection would leave out now, by reason."""
    new: int
    """How many it would have that are not in this plan."""


@dataclass(frozen=True, slots=True)
class Item(Record):
    """One delivery of a redrive."""

    delivery: str | None
    """None: retention has taken it."""
    state: str
    """``to_go``, ``under_way``, ``delivered``, ``failed`` or ``skipped``."""
    why: str | None
    at: int | None
    in_doubt: bool
    """It may have taken effect already, when it was planned."""


class Plans:
    """Methods block; from a coroutine use ``to_thread``."""

    def __init__(self, ledger: Ledger, rules: RecoveryRules | None = None) -> None:
        self._ledger = ledger
        self._rules = rules or RecoveryRules()

    def rules(self) -> RecoveryRules:
        """The rules in force: those of the configuration, but for what the ledger itself says."""
        return self._ledger.read_sync(lambda tx: rules.in_force(tx, self._rules))

    def approve_over(
        self, most: int | None, *, reason: str, actor: str = "library", seen: RecoveryRules | None = None
    ) -> None:
        """Have another person approve plans of more than ``most`` deliveries; None: no plan has to be approved.

        That holds for everybody who plans on this ledger, whatever their configuration says. It takes the role admin,
        and is in the audit. ``seen`` are the rules that the change was made for: :class:`Conflict` if that is another
        by now.
        """
        self._ledger.transact_sync(
            lambda tx, now: rules.approve_over(tx, now, self._rules, most, reason=reason, actor=actor, seen=seen),
            "operator",
        )

    def look(self, selection: Selection, *, actor: str = "library", unpaused: bool = False) -> Survey:
        """What a plan of these dead letters would bring back, and what not. Changes nothing.

        ``unpaused``: what it would once no pause is in force.

        Raises :class:`~redrive.errors.NotFound` where nothing is known by a name that chooses them.
        """
        found = survey(self._ledger, selection, actor, unpaused=unpaused)
        if not found.left_out and not found.selected:
            self._ledger.read_sync(lambda tx: check_names(tx, selection, actor))
        return found

    def create(
        self,
        selection: Selection,
        *,
        reason: str,
        actor: str = "library",
        pacing: Pacing | None = None,
        seen: Survey | None = None,
        start: bool = False,
        attended: bool = False,
    ) -> RedriveView:
        """Freeze a selection as a plan. Nothing goes out yet, unless ``start`` is set and nobody has to approve it.
        For ``attended`` see :meth:`~redrive.recovery.releases.Releases.start`.

        ``seen`` is what :meth:`look` has shown of it: exactly that is planned, and nothing that has died since.

        Raises :class:`InvalidInput` for an empty selection and :class:`Forbidden` for what the actor's role does not
        allow; then nothing is left behind. Raises :class:`Conflict` where another redrive has some of them by now.
        """
        check_reason(reason)
        check_label(actor, "actor")
        if start:
            check_person()
        pacing = pacing or Pacing()
        found = seen or self.look(selection, actor=actor)
        self._check(selection, found, pacing, actor)
        if start and not attended:
            check_mended(found.returning, lambda: found.without_change(restart_counts=False))
        redrive_id = to_text("rdr", secrets.token_bytes(16))

        def begin(tx: Tx, now: int) -> int:
            tx.run(sql("redrive_abandon"), (now - _ABANDONED,))
            second = rules.in_force(tx, self._rules).needs_second(found.selected)
            asked = json.dumps(selection.as_dict())
            facts = (redrive_id, now, now + self._rules.good_for, str(actor), reason, asked, pacing.attempts)
            how = (pacing.canary, pacing.halt_percent, str(pacing.rate), pacing.rate.interval_ns, int(second))
            number: int = tx.rows(sql("redrive_insert"), (*facts, *how))[0][0]
            return number

        number = self._ledger.transact_sync(begin, "operator")
        for first in range(0, found.selected, _CHUNK):
            part = found.letters[first : first + _CHUNK]
            self._ledger.transact_sync(partial(_freeze, number=number, letters=part), "operator")

        def finish(tx: Tx, now: int) -> RedriveView:
            shown = json.dumps({**found.as_dict(), "died": found.died})
            tx.run(sql("redrive_planned"), (number, found.digest, found.selected, shown))
            after = audit_facts(digest=found.digest, selected=found.selected, rate=pacing.rate, canary=pacing.canary)
            append_audit(tx, now, actor, "redrive.plan", redrive_id, reason, None, after)
            view = redrives.found(tx, redrive_id)
            if not start or view.needs_approval:
                return view
            begin_release(tx, now, view, actor)
            return redrives.found(tx, redrive_id)

        return self._ledger.transact_sync(finish, "operator")

    def _check(self, selection: Selection, found: Survey, pacing: Pacing, actor: str) -> None:
        if not found.selected:
            why = ", ".join(f"{count:,} {name.replace('_', ' ')}" for name, count in found.left_out.items())
            raise InvalidInput(
                "nothing would come back" + (f"; left out: {why}" if why else ""),
                param="selection",
                hint=_RESUME_FIRST if LeftOut.PAUSED in found.left_out else "redrive dead count shows what there is",
            )
        permit(actor, Role.OPERATOR, "plan a redrive")
        role = role_of(actor)
        if selection.generations > MAX_GENERATIONS and role < Role.ADMIN:
            raise Forbidden(f"only an admin may bring work back more than {MAX_GENERATIONS} times", param="generations")
        if len(found.tenants) > 1 and role < Role.APPROVER:
            raise Forbidden("an operator brings back the work of one tenant at a time", param="tenant")
        ceiling = self._rules.ceiling(role)
        if ceiling is not None and found.selected > ceiling.deliveries:
            raise Forbidden(f"an {role.label} may bring back {ceiling.deliveries:,} at a time", param="selection")
        if ceiling is not None and pacing.rate.interval_ns < ceiling.rate.interval_ns:
            raise Forbidden(f"an {role.label} may go as fast as {ceiling.rate}", param="rate")
        causes = sorted(self._rules.proof_for & set(found.causes))
        if causes and (same := found.without_change(restart_counts=True)):
            raise Conflict(
                f"nothing shows that {', '.join(same)} has changed since these died ({', '.join(causes)})",
                param="selection",
                hint="change the destination, deploy the handler, or run redrive destination test first",
            )

    def list(self, *, before: int | None = None, limit: int = 50, actor: str = "library") -> Sequence[RedriveView]:
        """Redrives that an actor may see, newest first; ``before`` is the number of the last one of the page before."""

        def query(tx: Tx) -> Sequence[RedriveView]:
            seen: list[RedriveView] = []
            last = before
            while len(seen) < limit and (page := redrives.listed(tx, None, last, limit)):
                last = page[-1].number
                seen += [view for view in page if sees_redrive(actor, view)]
            return seen[:limit]

        return self._ledger.read_sync(query)

    def show(self, redrive_id: str, *, actor: str = "library") -> RedriveView:
        """One redrive as it stands. Raises :class:`~redrive.errors.NotFound`, also for one of others' work."""
        return self._ledger.read_sync(lambda tx: visible(actor, redrives.found(tx, redrive_id)))

    def items(
        self, redrive_id: str, *, actor: str = "library", after: str | None = None, limit: int = 50
    ) -> tuple[Sequence[Item], str | None]:
        """What became of each delivery of a redrive, the oldest first; and the cursor to give as ``after`` for more."""
        number = self.show(redrive_id, actor=actor).number
        named, _, more = (after or ".0").partition(".")

        def query(tx: Tx) -> list[Row]:
            return tx.rows(sql("redrive_items"), (number, _letter(tx, number, named), int(more), limit + 1))

        if not (more.isascii() and more.isdecimal() and len(more) < 19):
            raise _no_cursor()
        rows = self._ledger.read_sync(query)
        items = [
            Item(None if raw is None else to_text("dlv", bytes(raw)), state, why, at, bool(in_doubt))
            for raw, state, why, at, in_doubt in rows[:limit]
        ]
        if len(rows) <= limit:
            return items, None
        # The numbers that pages go by count up over everybody's work. So a cursor names the last delivery that is still
        # there, and says how many follow it that retention has taken.
        back = next((back for back, item in enumerate(reversed(items)) if item.delivery is not None), None)
        return items, f"{named}.{int(more) + limit}" if back is None else f"{items[-1 - back].delivery}.{back}"

    def diff(self, redrive_id: str, *, actor: str = "library") -> Difference:
        """What has changed since it was frozen. It reads every item."""
        letters: set[tuple[int, int]] = set()
        gone: Counter[str] = Counter()
        named: list[str] = []

        def planned(tx: Tx) -> RedriveView:
            for found in (letters, gone, named):
                found.clear()
            view = redrives.found(tx, redrive_id)
            for items in redrives.planned_items(tx, view.number, _CHUNK):
                letters.update((item.letter, item.seq) for item in items)
                to_go = [(item.letter, item.seq) for item in items if item.state == "to_go"]
                known = {(one.letter, one.seq): one for one in redrives.standing(tx, [letter for letter, _ in to_go])}
                standing = [known.get(item) for item in to_go]
                gone.update(why for one in standing if (why := why_not_again(one)) is not None)
                if "deliveries" in view.selection:
                    still = [one for one in standing if one is not None and why_not_again(one) is None]
                    named.extend(to_text("dlv", bytes(one.delivery_id)) for one in still)
            return view

        view = self._ledger.read_sync(planned)
        selection = Selection.of(view.selection, named)
        if selection is None:
            return Difference(dict(gone), {}, 0)
        now = survey(self._ledger, selection, actor, view.number)
        new = sum((letter, seq) not in letters for letter, seq, _ in now.letters)
        return Difference(dict(gone), now.left_out, new)

    def approve(self, redrive_id: str, *, reason: str, actor: str, digest: str | None = None) -> RedriveView:
        """Approve a plan that somebody else has made: exactly its items, at its rate, until it expires.

        ``digest`` is what the approver has looked at. Raises :class:`Forbidden` for the author and for an operator, and
        :class:`Conflict` for a plan that has changed or is over.
        """
        check_reason(reason)
        check_label(actor, "actor")

        def operation(tx: Tx, now: int) -> RedriveView:
            view = self._open(tx, now, redrive_id, actor)
            if role_of(actor) < Role.APPROVER:
                raise Forbidden("approving needs the role approver", param="actor")
            if is_same_person(actor, view.author):
                raise Forbidden(f"{actor} has planned it: somebody else has to approve it", param="actor")
            if digest is not None and len(digest) < _DIGEST:
                raise InvalidInput(f"the digest is too short: give {_DIGEST} characters or more", param="digest")
            if digest is not None and not view.digest.startswith(digest.lower()):
                raise Conflict("the plan is not the one that was looked at", param="digest", hint="look at it again")
            if view.approver is not None:
                raise Conflict(f"{view.approver} has approved it already", param="id")
            tx.run(sql("redrive_approve"), (view.number, str(actor), now, reason, view.digest))
            bound = audit_facts(
                digest=view.digest, selected=view.selected, rate=view.rate, expires_at=iso(view.expires_at)
            )
            append_audit(tx, now, actor, "redrive.approve", view.id, reason, None, bound)
            return redrives.found(tx, redrive_id)

        return self._ledger.transact_sync(operation, "operator")

    def reject(self, redrive_id: str, *, reason: str, actor: str) -> RedriveView:
        """Refuse a plan: its dead letters stay as they are, and other plans may have them."""
        check_reason(reason)
        check_label(actor, "actor")

        def operation(tx: Tx, now: int) -> RedriveView:
            view = self._open(tx, now, redrive_id, actor)
            permit(actor, Role.OPERATOR, "reject a redrive")
            tx.run(sql("redrive_decide"), (view.number, State.REJECTED, now, str(actor), reason))
            tx.run(sql("redrive_end"), (view.number, State.REJECTED, now))
            append_audit(tx, now, actor, "redrive.reject", view.id, reason, None, audit_facts(digest=view.digest))
            return redrives.found(tx, redrive_id)

        return self._ledger.transact_sync(operation, "operator")

    def _open(self, tx: Tx, now: int, redrive_id: str, actor: str) -> RedriveView:
        view = visible(actor, redrives.locked(tx, redrive_id))
        if view.standing(now) is not State.PLANNED:
            raise Conflict(f"the plan is {view.standing(now)}", param="id", hint=f"redrive plan show {view.id}")
        return view


def _freeze(tx: Tx, now: int, *, number: int, letters: Sequence[tuple[int, int, bool]]) -> None:
    if redrives.others(tx, now, number, (seq for _, seq, _ in letters)):  # since they were looked at
        raise Conflict(
            "some of these are in another redrive by now",
            param="selection",
            hint="look at them again; and at that: redrive plan list",
        )
    items = json.dumps([(letter, seq, int(doubt)) for letter, seq, doubt in letters])
    tx.run(sql("redrive_items_insert"), (number, items))


def _letter(tx: Tx, number: int, delivery: str) -> int:
    """The dead letter by which a delivery that a cursor names is in a plan; 0 before the first."""
    if not delivery:
        return 0
    try:
        found = tx.rows(sql("redrive_item_of"), (number, timeline.find(tx, delivery)))
    except (InvalidInput, NotFound):
        found = []
    if not found:
        raise _no_cursor()
    return int(found[0][0])


def _no_cursor() -> InvalidInput:
    return InvalidInput("not a cursor of this redrive", param="after", hint="pass what the last page gave as next")


def begin_release(tx: Tx, now: int, view: RedriveView, actor: str) -> None:
    """Begin the release of a plan: from now on any process takes it further."""
    tx.run(sql("redrive_start"), (view.number, now, str(actor)))
    after = audit_facts(digest=view.digest, rate=view.pace)
    append_audit(tx, now, actor, "redrive.start", view.id, view.reason, None, after)


def why_not_again(standing: LetterStanding | None) -> str | None:
    """Why a planned dead letter does not come back after all; None: it does. ``standing`` is None where retention has
    taken it.
    """
    if standing is None:
        return "purged"
    if standing.succeeded_late or standing.disposition in (Disposition.DELIVERED, Disposition.NO_OP):
        return "took_effect"
    if standing.letter_state == DeadLetterState.REDRIVEN:
        return "brought_back"
    if standing.disposition != Disposition.DEAD:
        return Disposition(standing.disposition).label
    return None if standing.letter_state == DeadLetterState.OPEN else "closed"


def audit_facts(**facts: object) -> str:
    """What an audit entry says of a redrive, as JSON: numbers as they are, all else as text."""
    return json.dumps({name: value if isinstance(value, int) else str(value) for name, value in facts.items()})

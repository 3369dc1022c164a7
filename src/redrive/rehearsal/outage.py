"""The checks that follow one outage from its first failure to a completed replay, in order."""

import time
from collections.abc import Callable, Iterator
from itertools import pairwise
from typing import Final

from redrive.domain.actor import Role
from redrive.domain.delivery import DeadLetterCause
from redrive.domain.limits import Rate
from redrive.domain.recovery_rules import RecoveryRules
from redrive.domain.release import ReplayState
from redrive.errors import Conflict, Forbidden, RedriveError
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.preview import Selection
from redrive.rehearsal.names import APPROVER, EVENT_TYPE, OPERATOR, OTHER_TENANT, TENANT, actor
from redrive.rehearsal.receiver import BROKEN, WORKING, Behaviour, RehearsalRequest
from redrive.rehearsal.report import CheckFailed, require
from redrive.rehearsal.rig import POLICY, RehearsalEvent, RehearsalHarness

EVENTS: Final = 4
"""Few enough that two rehearsals in an hour stay under the bundled dead-letter alert."""
_RATE: Final = Rate.parse("1/s")
_MIN_RATE: Final = Rate.parse("10/min")
_TOLERANCE: Final = 0.9
"""The share of a delay that the receiver must observe, since its clock is not the ledger's."""
_STEP_S: Final = 0.1
_SELECTION: Final = Selection(DeadLetterFilter(tenant=TENANT, event_type=EVENT_TYPE, status=503))


def role_and_rate(rules: RecoveryRules) -> tuple[Role, Rate]:
    """Return the lowest role that may complete the replay in a short time, and the rate for it to use."""
    for role, role_limit in ((Role.OPERATOR, rules.operator), (Role.APPROVER, rules.approver)):
        if role_limit.deliveries >= EVENTS and role_limit.rate.per_second >= _MIN_RATE.per_second:
            return role, min(_RATE, role_limit.rate, key=lambda rate: rate.per_second)
    return Role.ADMIN, _RATE


class OutageDrill:
    """An outage of one tenant's destination. Each check yields its evidence and depends on the previous one."""

    def __init__(self, rig: RehearsalHarness) -> None:
        self._rig = rig
        self._app = rig.app
        self._rules = rig.app.plans.rules()
        role, self._rate = role_and_rate(self._rules)
        self._actor = actor(OPERATOR, role)
        self._events: list[RehearsalEvent] = []
        self._replay_id = ""
        self._resumed_at = 0.0

    def retry(self) -> Iterator[str]:
        """Break the destination, and measure the retries at the receiver."""
        rig = self._rig
        rig.point(BROKEN)
        self._events = [rig.publish(f"outage-{number}", Behaviour.HOLD) for number in range(EVENTS)]
        for sent in self._events:
            view = rig.finished(sent)
            requests = rig.receiver.requests(sent.key, path=BROKEN)
            require(len(requests) > 1, f"{sent.id} ended as {view.disposition} without a retry")
            require(
                {request.delivery_id for request in requests} == {sent.id},
                f"{sent.id} was sent with another Webhook-Id",
            )
            delays = []
            for attempt, (before, after) in enumerate(pairwise(requests), 1):
                delay, backoff = after.at - before.at, POLICY.max_delay(attempt) / 1e6
                delays.append(f"{delay:.2f} s (backoff {backoff:g} s)")
                require(delay >= _TOLERANCE * backoff, f"{sent.id} was retried too early, after {delays[-1]}")
        yield f"{EVENTS} deliveries got 503 and kept their Webhook-Id on every retry"
        yield f"{sent.id} was retried after {' and '.join(delays)}"

    def dead_letter(self) -> Iterator[str]:
        """Compare the requests and dead letters with the retry budget."""
        causes = {
            dead_letter.delivery: dead_letter.cause
            for dead_letter in self._app.operations.dead_letters(_SELECTION.filter).items
        }
        for sent in self._events:
            count = len(self._rig.receiver.requests(sent.key, path=BROKEN))
            require(count == POLICY.max_attempts, f"{sent.id} made {count} requests, not {POLICY.max_attempts}")
            require(
                causes.get(sent.id) == DeadLetterCause.ATTEMPTS_EXHAUSTED,
                f"{sent.id} has no open dead letter with the cause {DeadLetterCause.ATTEMPTS_EXHAUSTED}",
            )
        yield (
            f"{len(causes)} dead letters ({DeadLetterCause.ATTEMPTS_EXHAUSTED}) "
            f"after {POLICY.max_attempts} requests each"
        )

    def correction(self) -> Iterator[str]:
        """Correct the destination's URL, and preview the replay."""
        if DeadLetterCause.ATTEMPTS_EXHAUSTED in self._rules.proof_for:
            yield _require_refusal("planning without evidence of a fix", Conflict, self._plan)
        self._rig.point(WORKING)
        preview = self._app.plans.preview(_SELECTION, actor=self._actor)
        require(
            preview.selected == EVENTS,
            f"the preview selects {preview.selected} of {EVENTS} dead letters; excluded: {dict(preview.left_out)}",
        )
        require(not preview.without_change(restart_counts=False), "the pre-flight checks missed the corrected URL")
        yield from (evidence.text for evidence in preview.evidence)

    def approval(self) -> Iterator[str]:
        """Plan the replay under the application's rules, and have a second actor approve it."""
        plan, threshold = self._plan(), self._rules.approve_over
        self._replay_id = plan.id
        yield f"an {self._actor.role.label} planned {plan.id}: {plan.selected} deliveries at {plan.rate}"
        rule = "never require approval" if threshold is None else f"require approval above {threshold:,} deliveries"
        is_required = threshold is not None and plan.selected > threshold
        yield f"your rules {rule}, so it is {'required' if is_required else 'optional'} here"
        require(plan.needs_approval == is_required, "the plan does not follow the approval threshold")
        if is_required:
            yield _require_refusal("starting without approval", Conflict, self._start)

        def approve(name: str) -> ReplayView:
            approver = actor(name, Role.APPROVER)
            return self._app.plans.approve(plan.id, reason=self._rig.reason, actor=approver, digest=plan.digest)

        refusal = _require_refusal("approval by the author", Forbidden, lambda: approve(OPERATOR))
        yield f"{refusal}; {approve(APPROVER).approver} approved"

    def halt(self) -> Iterator[str]:
        """Halt the replay after its canary, deliver for another tenant, and resume."""
        rig, releases = self._rig, self._app.releases
        # The unanswered canary stops the replay from finishing before the halt, however slow this process is.
        rig.receiver.may_respond.clear()
        self._start()
        self._advance("the replay's first request", lambda _: self._replayed_requests())
        releases.halt(self._replay_id, reason=rig.reason, actor=self._actor)
        rig.receiver.may_respond.set()
        self._advance("the replay's first outcome", lambda replay: replay.progress.ended)
        halted_at = time.monotonic()
        other_delivery = rig.delivered(rig.publish("during-halt", tenant=OTHER_TENANT))
        replay = self._advance("the halt", lambda _: time.monotonic() > halted_at + 2 / self._rate.per_second)
        count = max(len(self._replayed_requests()), replay.released)
        require(count == 1, f"the replay went from 1 to {count} deliveries after it was halted")
        yield f"halted at 1 of {EVENTS}; no replayed request in the next {time.monotonic() - halted_at:.1f} s"
        yield f"meanwhile, {OTHER_TENANT} received {other_delivery.id}"
        self._resumed_at = time.monotonic()
        releases.resume(self._replay_id, reason=rig.reason, actor=self._actor)
        self._advance("the replay to resume", lambda _: self._replayed_requests()[1:])
        yield f"the next request arrived {self._replayed_requests()[1].at - self._resumed_at:.2f} s after resuming"

    def replay(self) -> Iterator[str]:
        """Finish the replay, and check its rate and its effects at the receiver."""
        replay = self._advance("the replay to finish", lambda replay: replay.state is not ReplayState.RELEASING)
        require(replay.delivered == EVENTS, f"the replay is {replay.state} with {replay.delivered} delivered")
        for sent in self._events:
            self._rig.delivered(sent)
            ids = [request.delivery_id for request in self._rig.receiver.requests(sent.key)]
            require(ids == [sent.id], f"{sent.id} was replayed as {', '.join(ids)}")
        yield f"{replay.delivered} deliveries kept their original IDs and took effect once each"
        # Measure from the resume, not between requests: a delayed request shortens the gap to the next one.
        offsets = [request.at - self._resumed_at for request in self._replayed_requests()[1:]]
        yield (
            f"requests arrived {', '.join(f'{offset_s:.2f}' for offset_s in offsets)} "
            f"s after resuming (limit {self._rate})"
        )
        require(
            all(offset >= _TOLERANCE * number / self._rate.per_second for number, offset in enumerate(offsets)),
            f"the replay exceeded its rate limit of {self._rate}",
        )

    def _plan(self) -> ReplayView:
        pacing = Pacing(self._rate, canary=1)
        return self._app.plans.create(_SELECTION, reason=self._rig.reason, actor=self._actor, pacing=pacing)

    def _start(self) -> None:
        self._app.releases.start(self._replay_id, actor=self._actor)

    def _replayed_requests(self) -> list[RehearsalRequest]:
        return self._rig.receiver.requests(*(sent.key for sent in self._events))

    def _advance(self, goal: str, is_reached: Callable[[ReplayView], object]) -> ReplayView:
        """Step this replay, and no other, until the goal is reached."""

        def probe() -> ReplayView | None:
            self._app.releases._step(self._replay_id)
            replay = self._app.plans.show(self._replay_id)
            return replay if is_reached(replay) else None

        return self._rig.wait(goal, probe, _STEP_S)


def _require_refusal(description: str, error: type[RedriveError], action: Callable[[], object]) -> str:
    """Require that ``action`` raises ``error``, and return the evidence."""
    try:
        action()
    except error:
        return f"{description} was refused"
    raise CheckFailed(f"{description} was allowed")

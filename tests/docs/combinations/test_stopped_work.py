"""Work that a person stopped does not run until a person says so.

Each case brings the subject into a state, stops it, and tries every way to run it again. The seed chooses their order
and the subject's options. Only the effects that a handler, receiver or broker sees are counted.
"""

import asyncio
import json
import random
from contextlib import suppress
from dataclasses import replace
from itertools import product

import pytest
from tests.docs.combinations import operations
from tests.docs.combinations.operations import NEW_PAYLOAD, REASON
from tests.docs.combinations.scenario import SUBJECT, TENANT
from tests.state_machine.seeds import selected_seeds
from tests.support.api_rig import ApiUser

from redrive import Conflict, InvalidInput, NotFound
from redrive.api import Api
from redrive.domain.actor import Role
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.operations.replays.preview import Selection

pytestmark = [pytest.mark.slow, pytest.mark.promise("stopped-stays-stopped")]
DAY_S = 24 * 3600
BACKOFF_S = 3 * 3600
CONSENT = {"reason": REASON, "attended": True}


class Work:
    """The subject, which its owner knows by its first ID and its key, and an operator by its current ID."""

    def __init__(self, scenario, kind):
        self.scenario, self.app, self.kind = scenario, scenario.app, kind
        self.first_id = self.id = scenario.subject = scenario.submit(scenario.spec)
        self.tenant = self.app.operations.show(self.id).tenant
        self.replay_id = None

    @property
    def everything(self):
        return Selection(DeadLetterFilter(tenant=self.tenant), allow_in_doubt=True)

    @property
    def is_waiting(self):
        return self.app.operations.show(self.id).disposition == "waiting"

    def use_newest(self):
        self.id = self.app.operations.search().items[0].id

    # Reaching a state

    def fail(self, outcome="dead"):
        self.scenario.outcome = outcome
        self.scenario.work()

    def fail_once(self):
        self.fail("retry")

    def start_replay(self, **options):
        self.replay_id = self.app.plans.create(replace(self.everything, **options), start=True, **CONSENT).id

    def start_move(self):
        self.start_replay(to="spare")

    def requeue(self):
        self.app.releases._step(self.replay_id)
        self.use_newest()

    def halt(self):
        self.app.releases.halt(self.replay_id, reason=REASON)

    def correct(self):
        self.id = self.app.correct(self.id, NEW_PAYLOAD, reason=REASON, allow_in_doubt=True).id

    def replace(self):
        self.id = self.scenario.submit(replace(self.scenario.spec, payload=NEW_PAYLOAD))

    def fail_in_consumer(self):
        self.scenario.reject()
        self.use_newest()

    # Stopping

    def cancel_id(self):
        self.app.cancel(self.first_id, reason=REASON)

    def cancel_current_id(self):
        self.app.cancel(self.id, reason=REASON)

    def cancel_list(self):
        self.app.cancel([self.first_id], reason=REASON)

    def cancel_handle(self):
        """Make the call behind ``job.cancel()``, the console's button and the REST route for one delivery."""
        self.app.cancel(self.first_id, reason=REASON)

    def cancel_key(self):
        self.app.cancel(tenant=TENANT, reason=REASON, **{"key" if self.kind in JOBS else "event_id": "k"})

    def cancel_key_rest(self):
        user = ApiUser(Api(self.app), self.app.tokens.create("ada", Role.OPERATOR)[0])
        user.post("/cancel", tenant=TENANT, key="k", **({"handler": SUBJECT} if self.kind in JOBS else {}))

    def cancel_key_sql(self):
        arguments = (TENANT, json.dumps("k"), SUBJECT if self.kind in JOBS else None)
        query = "SELECT * FROM {}.cancel($1::text, $2::text::json, $3::text)"
        self.app.ledger.transact_sync(lambda tx, now: tx.rows(query.format(tx.schema), arguments))

    def cancel_filter(self):
        """Cancel by filter, and then close the dead letters if it reports having left any."""
        if self.app.cancel(tenant=self.tenant, reason=REASON).skipped.get("dead"):
            assert self.replay_id is None or self.app.plans.show(self.replay_id).state == "done"
            self.app.cancel(tenant=self.tenant, dead=True, reason=REASON)

    def hold_when_overdue(self):
        """Hold work that has already passed its maximum age, which is the only held work that expires."""
        asyncio.run(self.app.ledger.advance_turns())  # time before a sequence's first turn would not count
        self.scenario.pass_time((30 if self.kind == "message" else 2) * DAY_S)
        self.app.pause(self.id, reason=REASON)
        self.scenario.work(10)

    def hold_and_replace(self):
        self.app.pause(self.id, reason=REASON)
        self.id = self.scenario.submit(replace(self.scenario.spec, payload={**NEW_PAYLOAD, "version": 3}))
        self.scenario.work(2 * DAY_S)

    def hold_and_halt(self):
        self.app.pause(self.id, reason=REASON)
        self.halt()

    def hold_and_end(self):
        self.app.pause(self.id, reason=REASON)
        self.app.cancel(self.replay_id, reason=REASON)

    def nothing(self):
        pass

    # Running again

    def reruns(self, *, by_id):
        """Return the calls that could run the subject again. ``by_id`` includes an operator's calls that name it."""
        app, scenario, ids = self.app, self.scenario, tuple({self.first_id: None, self.id: None})
        calls = [
            lambda: app.releases.resume(self.replay_id or "", **CONSENT),
            lambda: app.recover(tenant=self.tenant, allow_in_doubt=True, resume=True, **CONSENT),
            lambda: app.plans.create(self.everything, start=True, **CONSENT),
            lambda: app.retry(ids, reason=REASON),
        ]
        if self.kind == "message":
            calls.append(self.start_move)
        elif self.kind not in JOBS:
            backfill = {"destination": app.operations.show(self.id).destination, "tenant": TENANT, "backfill": True}
            calls.append(lambda: app.resend(**backfill, **CONSENT))
        if self.kind == "event":
            calls += [
                lambda: scenario.customer.recover(scenario.endpoint, since="7d"),
                lambda: operations.resume_endpoint(scenario),
                lambda: scenario.customer.resend(self.id),
            ]
        if by_id:
            calls += [
                lambda: app.recover(ids, allow_in_doubt=True, **CONSENT),
                lambda: app.resume(self.id, reason=REASON),
                self.correct,
            ]
        return calls


JOBS = ("job", "merged")
OWN, EVERY_KIND = (*JOBS, "event", "http"), (*JOBS, "event", "http", "message")
UNSENT = [Work.fail, Work.start_replay]
CORRECTED = [Work.fail, Work.correct]
STATES = {
    # The kinds of work that can be in the state, and the steps that lead there. An imported message starts out dead.
    "waiting": (OWN, []),
    "retrying": (OWN, [Work.fail_once]),
    "replaced": (["merged"], [Work.fail_once, Work.replace]),
    "replaced_dead": (["merged"], [Work.replace, Work.fail]),
    "dead": (EVERY_KIND, [Work.fail]),
    "unsent": (EVERY_KIND, UNSENT),
    "requeued": (EVERY_KIND, [*UNSENT, Work.requeue]),
    "halted": (EVERY_KIND, [*UNSENT, Work.requeue, Work.halt]),
    "corrected": (EVERY_KIND, CORRECTED),
    "corrected_twice": (EVERY_KIND, CORRECTED * 2),
    "corrected_unsent": (EVERY_KIND, CORRECTED + UNSENT),
    "move_unsent": (["message"], [Work.start_move]),
    "move_requeued": (["message"], [Work.start_move, Work.requeue]),
    "failed_again": (["message"], [Work.start_replay, Work.fail_in_consumer]),
}
IN_REPLAY = ("requeued", "move_requeued")
WAITING = ("waiting", "retrying", "replaced", "corrected", "corrected_twice", *IN_REPLAY)
STOPS = {
    Work.nothing: (EVERY_KIND, STATES),
    Work.cancel_id: (EVERY_KIND, STATES),
    Work.cancel_current_id: (["message"], ["move_requeued"]),
    Work.cancel_list: (EVERY_KIND, STATES),
    Work.cancel_handle: (EVERY_KIND, STATES),
    Work.cancel_key: (OWN, STATES),
    Work.cancel_key_rest: (OWN, STATES),
    Work.cancel_key_sql: (OWN, STATES),
    Work.cancel_filter: (EVERY_KIND, STATES),
    Work.hold_when_overdue: (EVERY_KIND, WAITING),
    Work.hold_and_replace: (["merged"], ["waiting", "retrying"]),
    Work.hold_and_halt: (EVERY_KIND, IN_REPLAY),
    Work.hold_and_end: (EVERY_KIND, IN_REPLAY),
}
QUICK_CASES = {
    "sqlite-job-dead-nothing",
    "sqlite-job-dead-cancel_key",
    "sqlite-job-corrected_twice-cancel_handle",
    "sqlite-job-unsent-cancel_filter",
    "sqlite-merged-replaced-cancel_list",
    "sqlite-merged-waiting-hold_and_replace",
    "sqlite-event-corrected-cancel_key_rest",
    "sqlite-event-waiting-hold_when_overdue",
    "sqlite-message-move_requeued-cancel_id",
    "sqlite-message-move_requeued-hold_and_end",
    "postgres-job-corrected_unsent-cancel_key_sql",
    "postgres-job-halted-cancel_filter",
    "postgres-job-requeued-hold_and_halt",
    "postgres-message-failed_again-cancel_list",
}


def cases():
    for ledger, (stop, (kinds, states)) in product(("sqlite", "postgres"), STOPS.items()):
        for kind, state, seed in product(kinds, states, selected_seeds() or [0]):
            if kind in STATES[state][0] and (stop, ledger) != (Work.cancel_key_sql, "sqlite"):
                name = f"{ledger}-{kind}-{state}-{stop.__name__}"
                marks = [] if name in QUICK_CASES else [pytest.mark.full]
                yield pytest.param(ledger, kind, state, stop, f"{name}-{seed}", id=f"{name}-{seed}", marks=marks)


@pytest.mark.parametrize(("scenario", "kind", "state", "stop", "seed"), list(cases()), indirect=["scenario"])
def test_stopped_work_runs_only_if_a_person_says_so(scenario, kind, state, stop, seed):
    chance, is_hold = random.Random(seed), stop.__name__.startswith("hold")
    scenario.configure(**chance.choice([{}, {"sequence": "account", "on_dead": "continue"}, {"sequence": "account"}]))
    if kind == "merged":
        scenario.configure(if_pending="replace")
    work = Work(scenario, kind)
    for step in STATES[state][1]:
        step(work)
    assert work.is_waiting == (state in WAITING)
    scenario.runs.clear()
    scenario.outcome = "success"

    stop(work)
    reruns = work.reruns(by_id=stop.__name__.startswith("cancel"))
    for rerun in chance.sample(reruns, len(reruns)):
        if not scenario.runs:
            with suppress(Conflict, InvalidInput, NotFound):
                rerun()
            scenario.work(10)
    scenario.work(BACKOFF_S)
    assert scenario.names == [SUBJECT] * (stop is Work.nothing)

    if stop is Work.hold_and_replace:
        work.app.resume(work.id, reason=REASON)
        scenario.work(BACKOFF_S)
        assert scenario.names == [SUBJECT]
    elif is_hold:
        preview = work.app.plans.preview(work.everything)
        assert (preview.selected, preview.left_out) == (0, {"was_held": 1})
        (dead_letter,) = work.app.operations.dead_letters().items
        work.app.recover((dead_letter.delivery,), allow_in_doubt=True, **CONSENT)
        scenario.work(BACKOFF_S)
        assert scenario.names == [SUBJECT]
    assert not work.app.operations.verify().problems

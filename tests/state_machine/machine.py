"""Random steps, each applied to both the application and the model."""

import itertools
import random
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import replace
from functools import partial

import pytest
from tests.state_machine.comparison import Comparison
from tests.state_machine.model import Job, Model, Replay, Request, Scope
from tests.state_machine.system import HANDLERS, LEASE_S, OUTAGE_S, SteppedWorker, register_handlers, to_gate, to_spec
from tests.support.duties import run_duties
from tests.support.reads_support import OK

from redrive import Conflict, InvalidInput, RetentionRules
from redrive.domain.delivery import Lease
from redrive.domain.limits import Rate
from redrive.domain.outcome import Category, Outcome, OutcomeKind
from redrive.ledger.stats.duties import DutyKind
from redrive.operations.pause.pausing import Pausing
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.preview import Selection
from redrive.testing import Sandbox

TENANTS = ("acme", "globex", "initech")
OUTCOMES = {
    "success": OK,
    "retryable": Outcome(OutcomeKind.RETRYABLE, Category.HANDLER_ERROR),
    "permanent": Outcome(OutcomeKind.PERMANENT, Category.HANDLER_ERROR),
}
REASON = "testing"


class NotApplicable(Exception):
    """The step has nothing to act on."""


class Machine:
    """One seed's history. The seed also chooses the frequency of each step and option, so rare states occur."""

    worker_class = SteppedWorker
    key_tables: tuple[str, ...] = ("order_queue", "order_turn")

    def __init__(self, sandbox: Sandbox, seed: int) -> None:
        self.sandbox, self.app, self.random = sandbox, sandbox.app, random.Random(seed)
        self.calls = register_handlers(self.app)
        self.worker = self.worker_class(sandbox)
        self.model = Model()
        self.comparison = Comparison(self.app, self.worker, self.model)
        self.ids = self.comparison.ids
        self.history: list[str] = []
        self.leases: dict[Job, Lease] = {}
        self.lost_leases: list[tuple[Job, int, Lease]] = []
        self.keys = (f"key{number}" for number in itertools.count())
        options = ("lock", "sequence", "blocks", "merge", "failure")
        self.odds = {option: self.random.choice([0.2, 0.5, 0.8]) for option in options}

    def run(self, step_count: int) -> None:
        try:
            self._run(step_count)
        except BaseException as error:  # includes pytest's failures and timeouts
            error.add_note("\n".join(f"{number:3} {step}" for number, step in enumerate(self.history, 1)))
            raise

    def _run(self, step_count: int) -> None:
        weights = self._choose_weights()
        while len(self.history) < step_count or self._needs_more_steps():
            (step,) = self.random.choices(list(weights), list(weights.values()))
            self.history.append(step.__name__)
            try:
                step()
            except NotApplicable:
                self.history.pop()
                continue
            self.comparison.check_states()
            self._advance(self.random.choice([1 / 64, 1 / 64, 1 / 64, 1]))  # exact in both floats and microseconds
        for step in (self.verify, self.start_everything, self.drain, self.verify):
            self.history.append(step.__name__)
            step()

    def _needs_more_steps(self) -> bool:
        return False

    def _choose_weights(self) -> dict[Callable[[], None], float]:
        basic = {self.enqueue: 4, self.claim: 6, self.finish: 10, self.start_everything: 2, self.replay: 3}
        optional = {
            self.create_batch: 2,
            self.add_member: 0.5,
            self.cancel_batch: 1,
            self.run_duty: 1,
            self.lose_worker: 1,
            self.outage: 0.3,
            self.succeed_late: 1,
            self.cancel: 0.5,
            self.discard: 0.5,
            self.correct: 1.5,
            self.toggle_hold: 0.7,
            self.toggle_pause: 0.7,
            self.recover: 1,
            self.halt_replay: 1.5,
            self.resume_replay: 2,
            self.end_replay: 0.7,
        }
        return basic | {step: weight * self.random.choice([0, 1, 1, 3]) for step, weight in optional.items()}

    def _log(self, *details: object) -> None:
        self.history[-1] += "".join(f" {detail}" for detail in details)

    def _pick[T](self, candidates: Iterable[T]) -> T:
        if not (choices := list(candidates)):
            raise NotApplicable
        self._log(choice := self.random.choice(choices))
        return choice

    def _happens(self, option: str) -> bool:
        return self.random.random() < self.odds[option]

    def _advance(self, seconds: float) -> None:
        self.sandbox.clock.advance(seconds)
        self.model.now_s = self.worker.elapsed_s

    # Producers

    def _tenant(self) -> str:
        return self.random.choices(TENANTS, [6, 2, 1])[0]

    def _request(self, tenant: str, *, may_merge: bool = True) -> Request:
        choice = self.random.choice
        sequence = choice("aaab") if self._happens("sequence") else None
        merge = choice(["keep", "replace", "reschedule", "debounce"]) if may_merge and self._happens("merge") else None
        return Request(
            tenant=tenant,
            handler=self.random.choices(HANDLERS, [3, 1])[0],
            key="shared" if merge else next(self.keys),
            payload=choice([0, 1]),
            lock=choice("aaab") if self._happens("lock") else None,
            sequence=sequence,
            blocks=bool(sequence) and self._happens("blocks") and choice([True, False]),
            merge=merge,
            delay_s=0 if merge == "debounce" else choice([0, 0, 0, 2]),
            expires=not merge and choice([True, False, False]),
        )

    def _requests(self, tenant: str, count: int) -> list[Request]:
        requests = [self._request(tenant, may_merge=index == 0) for index in range(count)]
        return self.random.sample(requests, count)

    def enqueue(self) -> None:
        requests = self._requests(self._tenant(), self.random.randint(1, 3))
        self._log(*requests)
        call = partial(self.app.enqueue_many, [to_spec(request) for request in requests])
        if any(map(self.model.conflicts, requests)):
            self._expect_conflict(call)
            return
        jobs = [self.model.enqueue(request) for request in requests]
        self._log("->", jobs)
        for job, result in zip(jobs, call(), strict=True):
            self.comparison.bind(job, result.delivery_id)

    def _expect_conflict(self, call: Callable[[], object]) -> None:
        self._log("-> Conflict")
        with pytest.raises(Conflict):
            call()

    def create_batch(self) -> None:
        tenant = self._tenant()
        members = self._requests(tenant, self.random.randint(0, 3))
        existing = [
            job.request
            for job in self.model.jobs
            if job.request.tenant == tenant and not (job.request.merge or job.callback_of)
            if job.request.handler in HANDLERS and (job.is_unfinished or job.is_dead_letter)
        ]
        if existing and self.random.random() < 0.3:
            members.append(self.random.choice(existing))
        names = self.random.sample(["on_success", "on_complete"], self.random.randint(1, 2))
        callbacks, key = {}, f"batch{len(self.model.batches)}"
        for name in names:
            request = self._request(tenant)
            callbacks[name] = replace(request, key="shared" if request.merge else f"{key} {name}", payload=name)
        self._log(*members, callbacks)
        specs = {name: to_spec(request) for name, request in callbacks.items()}
        call = partial(self.app.batch, map(to_spec, members), key=key, tenant=tenant, **specs)
        if any(map(self.model.conflicts, members)):
            self._expect_conflict(call)
            return
        batch = self.model.create_batch(tenant, members, callbacks)
        self._log("->", batch, batch.members)
        self.ids[batch] = call().id
        self.comparison.check_members(batch)
        self.comparison.check_batches()

    def add_member(self) -> None:
        batch = self._pick(batch for batch in self.model.batches if batch not in self.comparison.deletable)
        self._log(request := self._request(batch.tenant))
        call = partial(self.app.get_batch(self.ids[batch]).add, [to_spec(request)])
        if not batch.is_open or self.model.conflicts(request):
            self._expect_conflict(call)
            return
        self._log("->", self.model.enqueue(request, batch))
        call()
        self.comparison.check_members(batch)

    # Workers

    def run_duty(self) -> None:
        duty = self.random.choice([self._advance_replays, self._settle_batches, self._advance_turns])
        self._log(duty.__name__)
        duty()

    def _advance_turns(self) -> None:
        run_duties(self.app, DutyKind.TURNS)

    def _settle_batches(self) -> None:
        if not all(batch.is_closed for batch in self.model.batches):
            run_duties(self.app, DutyKind.BATCHES)
            self.model.settle_batches()
            self.comparison.check_batches()

    def _advance_replays(self) -> None:
        if any(replay.state != "done" for replay in self.model.replays):
            self.worker.heartbeat()
            run_duties(self.app, DutyKind.REPLAYS)
            self.comparison.check_replays()

    def _claim(self, handlers: tuple[str, ...], duty_odds: float) -> None:
        for duty in (self._advance_replays, self._settle_batches, self._advance_turns):
            if self.random.random() < duty_odds:
                duty()
            else:
                self._log(f"without{duty.__name__}")
        for lease, call in self.worker.claim(handlers):
            self._log(job := self.comparison.check_start(call))
            self.leases[job] = lease

    def claim(self) -> None:
        """Claim after only some of the duties, because safety must not depend on their timing."""
        self._claim(self._pick([HANDLERS, HANDLERS, HANDLERS[:1]]), duty_odds=0.7)

    def start_everything(self) -> None:
        """Check that every job starts unless the model knows a reason for it to wait."""
        idle_rounds = 0
        while jobs := self.model.startable_jobs():
            assert idle_rounds < 6, f"{jobs} could start, but did not"
            running_count = len(self.leases)
            self._advance(2)
            self._claim(HANDLERS, duty_odds=1)
            idle_rounds = 0 if len(self.leases) > running_count else idle_rounds + 1

    def finish(self) -> None:
        if not self.leases:
            raise NotApplicable
        jobs = self.random.sample(list(self.leases), min(len(self.leases), self.random.randint(1, 4)))
        failures = ["retryable", "permanent", "permanent"]
        self._finish({job: self.random.choice(failures) if self._happens("failure") else "success" for job in jobs})

    def _finish(self, outcomes: dict[Job, str]) -> None:
        self._log(outcomes)
        self.worker.end_all([self.worker.closing(self.leases.pop(job), OUTCOMES[outcomes[job]]) for job in outcomes])
        for job, outcome in outcomes.items():
            self.model.finish(job, outcome)

    def lose_worker(self) -> None:
        if not self.leases:
            raise NotApplicable
        self._reap_after(LEASE_S + 1)

    def _reap_after(self, seconds: int) -> None:
        self._log(*self.leases)
        self._advance(seconds)
        self.worker.reap()
        for job, lease in self.leases.items():
            self.model.finish(job, "retryable")
            self.lost_leases.append((job, job.start_count, lease))
        self.leases.clear()

    def outage(self) -> None:
        """Stop for long enough that jobs expire, and that ledger retention deletes the finished ones."""
        model, deletable = self.model, self.comparison.deletable
        deletable.update(job for job in model.jobs if job.state in ("delivered", "cancelled"))
        deletable.update(batch for batch in model.batches if batch.is_closed)
        self._reap_after(OUTAGE_S)
        states = self.worker.read_states()
        for job in model.jobs:
            if job.state == "waiting":
                model.observe_outage(job, has_expired=states[self.ids[job]] == "dead")
        rules = RetentionRules.parse({"delivered": "1h", "cancelled": "1h", "identity": "30d"})
        self.app.operations.purge(rules, actor="retention")

    def succeed_late(self) -> None:
        if not self.lost_leases:
            raise NotApplicable
        job, start_number, lease = self.lost_leases.pop(self.random.randrange(len(self.lost_leases)))
        self._log(job, f"attempt {start_number}")
        self.worker.end(lease, OK)
        self.model.succeed_late(job, start_number)

    # Operators

    def cancel(self) -> None:
        """Cancel a job by its ID, in any state, or else all the jobs of its handler."""
        jobs = [job for job in self.model.jobs if job.is_unfinished or job.is_dead_letter or job.successor]
        job = self._pick(job for job in jobs if not self._is_deletable(job))
        way = self._pick(["id", "id", "list", "list", "filter"])
        if way == "filter":
            self.app.cancel(handler=job.request.handler, reason=REASON)
            self.model.cancel_by_filter(("handler", job.request.handler))
            return
        if way == "list":
            self.app.cancel([self.ids[job]], reason=REASON)
        else:
            with suppress(Conflict):  # its successor has ended, or it has succeeded late
                self.app.cancel(self.ids[job], reason=REASON)
        self.model.cancel_by_id(job)

    def _is_deletable(self, job: Job | None) -> bool:
        """Return whether ledger retention may have deleted a job or one of its successors."""
        return job is not None and (job in self.comparison.deletable or self._is_deletable(job.successor))

    def cancel_batch(self) -> None:
        batch = self._pick(batch for batch in self.model.batches if batch.is_open)
        self.app.batches.cancel(self.ids[batch], reason=REASON)
        self.model.cancel_batch(batch)
        self.comparison.check_batches()

    def discard(self) -> None:
        self._discard(self._pick(job for job in self.model.jobs if job.is_dead_letter))

    def _discard(self, job: Job) -> None:
        assert self.app.cancel([self.ids[job]], dead=True, reason=REASON).cancelled == 1
        self.model.discard(job)

    def correct(self) -> None:
        job = self._pick(job for job in self.model.jobs if job.is_dead_letter)
        payload = {"corrects": job.number}
        call = partial(self.app.correct, self.ids[job], payload, reason=REASON, allow_in_doubt=True)
        if not job.may_run_again:
            self._expect_conflict(call)
            return
        self._log("->", correction := self.model.correct(job, payload))
        self.comparison.bind(correction, call().id)

    def toggle_hold(self) -> None:
        held = [job for job in self.model.jobs if job.is_held]
        self._toggle_hold(self._pick(3 * held + [job for job in self.model.jobs if job.state == "waiting"]))

    def _toggle_hold(self, job: Job) -> None:
        pausing = Pausing(self.app.ledger)
        (pausing.release if job.is_held else pausing.hold)(self.ids[job], reason=REASON)
        job.is_held, job.was_held = not job.is_held, False

    def toggle_pause(self) -> None:
        scopes = [("tenant", self._tenant()), ("handler", self.random.choice(HANDLERS))]
        self._toggle_pause(self._pick(3 * sorted(self.model.pauses) + scopes))

    def _toggle_pause(self, scope: Scope) -> None:
        gate, pausing = to_gate(scope), Pausing(self.app.ledger)
        if scope in self.model.pauses:
            pausing.resume(gate, reason=REASON)
        else:
            pausing.pause(gate, reason=REASON, stop_age=self._pick(["age=run", "age=stop"]) == "age=stop")
        self.model.pauses ^= {scope}

    def replay(self) -> None:
        """Replay by ID. The list can include discarded and cancelled jobs, which must be left out."""
        jobs = [job for job in self.model.jobs if job.state in ("dead", "cancelled") and self.random.random() < 0.8]
        jobs = [job for job in jobs if job not in self.comparison.deletable]
        if not any(job.is_dead_letter and not job.selected_by for job in jobs):
            raise NotApplicable
        pacing = Pacing(Rate.parse(self._pick(["1/s", "10/s", "100/s"])), canary=self.random.choice([0, 0, 1, 2]))
        replay = self.model.start_replay(jobs, has_canary=pacing.canary > 0)
        self._log(f"canary={pacing.canary}", jobs, "->", replay, replay and replay.jobs)
        selection = Selection(deliveries=tuple(self.ids[job] for job in jobs), allow_in_doubt=True)
        try:
            replay_id = self.app.plans.create(selection, reason=REASON, pacing=pacing, start=True, attended=True).id
        except InvalidInput:  # nothing can be replayed
            replay_id = None
        self.comparison.check_selection(replay, replay_id)

    def recover(self) -> None:
        dead_letters = [job for job in self.model.jobs if job.is_dead_letter]
        scope = self._pick((kind, getattr(job.request, kind)) for job in dead_letters for kind in ("handler", "tenant"))
        replay = self.model.recover(scope)
        self._log("->", replay, replay and replay.jobs)
        report = self.app.recover(**dict([scope]), allow_in_doubt=True, reason=REASON, resume=True, attended=True)
        self.comparison.check_selection(replay, report.replay and report.replay.id)

    def _replays(self, *states: str) -> list[Replay]:
        return [replay for replay in self.model.replays if replay.state in states]

    def halt_replay(self) -> None:
        replay = self._pick(self._replays("releasing"))
        self.app.releases.halt(self.ids[replay], reason=REASON)
        self.model.stop_replay(replay, "halted")

    def resume_replay(self) -> None:
        replay = self._pick(self._replays("halted"))
        self.app.releases.resume(self.ids[replay], reason=REASON, attended=True)
        replay.state = "releasing"

    def end_replay(self) -> None:
        replay = self._pick(self._replays("releasing", "halted"))
        self.app.releases.end(self.ids[replay], reason=REASON)
        self.model.stop_replay(replay, "ended")

    # The end of a history

    def drain(self) -> None:
        """Remove every obstacle that needs an operator, and check that a real worker then finishes all the work."""
        model = self.model
        self._finish(dict.fromkeys(self.leases, "success"))
        for scope in sorted(model.pauses):
            self._toggle_pause(scope)
        for job in model.jobs:
            if job.is_held:
                self._toggle_hold(job)
            if job.is_dead_letter and job.request.blocks and not (job.selected_by and job.may_run_again):
                self._discard(job)
        self._settle_batches()
        self._run_worker()
        while self._replays("halted"):  # earlier failures can halt a replay while the worker runs
            self.resume_replay()
            self._run_worker()
        unfinished = [job for job in model.jobs if job.is_unfinished] + self._replays("releasing")
        assert not unfinished, f"{unfinished} never finished"
        for table in self.key_tables:
            assert not self.worker.ask(f"SELECT seq FROM @{table}"), f"keys are left in {table}"

    def _run_worker(self) -> None:
        self._advance(10)  # past every delay, to save the worker some runs
        self.calls.clear()
        self.sandbox.drain(may_die=True)  # a halt reopens dead letters
        self.model.now_s = self.worker.elapsed_s
        self.comparison.check_drain(self.calls)

    def verify(self) -> None:
        self._advance(1)  # on PostgreSQL, claims can be dated microseconds after a clock that stands still
        self._check_integrity()

    def _check_integrity(self) -> None:
        self.comparison.check_listing()
        problems = self.app.operations.verify().problems
        assert not problems, problems

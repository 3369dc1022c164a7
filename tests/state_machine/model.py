"""The manual's rules for jobs, keys, batches and replays. This module must import nothing from redrive.

The model predicts every job's state. Where the manual leaves a choice, such as which job gets a lock or when a replay
queues a dead letter, an ``observe`` method checks that redrive's choice is allowed, and adopts it.
"""

from dataclasses import dataclass, field, replace

MAX_ATTEMPTS = 2
MAX_REPLAYS = 3
BACKOFF_S = 1
DEBOUNCE_S = 2
MAX_DEBOUNCE_S = 10 * DEBOUNCE_S
Scope = tuple[str, str]
"""The kind and name of a limit scope, such as ``("tenant", "acme")``."""


@dataclass(frozen=True)
class Request:
    """The arguments of an enqueue."""

    tenant: str
    handler: str
    key: str
    payload: object = 0
    lock: str | None = None
    sequence: str | None = None
    blocks: bool = False
    merge: str | None = None
    """``debounce``, or a value of ``if_pending``."""
    delay_s: int = 0
    expires: bool = False
    """Whether ``max_age`` is shorter than an outage."""
    destination: str = ""
    credential: str | None = None
    pool: str | None = None
    priority: int = 2
    version: int = 1

    @property
    def receiver(self) -> str | None:
        """A webhook's destination, which has its own sequences."""
        return self.destination if self.handler == "webhook" else None

    def __repr__(self) -> str:
        options = (f"{name}={value}" for name, value in vars(self).items() if value != getattr(Request, name, None))
        return f"({' '.join(options)})"

    @property
    def identity(self) -> tuple[str, str, str]:
        return self.tenant, self.handler, self.key

    @property
    def scopes(self) -> set[Scope]:
        kinds = ("tenant", "handler", "destination", "credential")
        return {("all", "")} | {(kind, name) for kind in kinds if (name := getattr(self, kind))}


@dataclass(eq=False)
class Job:
    number: int
    request: Request
    payload: object
    position: int
    first_requested_s: float
    not_before_s: float
    state: str = "waiting"
    attempts_left: int = MAX_ATTEMPTS
    start_count: int = 0
    replay_count: int = 0
    retry_after_ends_s: float = 0
    """The end of the wait that the destination asked for, which a recovery need not shorten."""
    was_attempted: bool = False
    """Whether this job, or one that it replaced, has started."""
    can_merge: bool = False
    is_held: bool = False
    was_held: bool = False
    """Whether it was on hold when it died, and has not been attempted since."""
    is_cancel_requested: bool = False
    is_discarded: bool = False
    has_late_success: bool = False
    is_requested_outside: bool = False
    """Whether a caller other than a batch wants this job."""
    is_withdrawn: bool = False
    """Whether the last batch that wanted this job was cancelled."""
    callback_of: Batch | None = None
    correction: Job | None = None
    successor: Job | None = None
    """Its correction or replacement."""
    selected_by: Replay | None = None
    """The replay that has selected this job and has not attempted it yet."""

    def __repr__(self) -> str:
        return f"job{self.number}"

    @property
    def is_unfinished(self) -> bool:
        return self.state in ("waiting", "leased")

    @property
    def is_dead_letter(self) -> bool:
        return self.state == "dead" and not self.is_discarded

    @property
    def may_run_again(self) -> bool:
        return self.is_dead_letter and not self.has_late_success and not self.is_withdrawn

    @property
    def has_succeeded(self) -> bool:
        return self.state == "delivered" or (self.state == "dead" and self.has_late_success)


@dataclass(eq=False)
class Batch:
    number: int
    tenant: str
    callback_requests: dict[str, Request]
    members: list[Job] = field(default_factory=list)
    due_callbacks: set[str] = field(default_factory=set)
    callbacks: dict[str, Job] = field(default_factory=dict)
    is_cancelled: bool = False
    is_closed: bool = False

    def __repr__(self) -> str:
        return f"batch{self.number}"

    @property
    def is_open(self) -> bool:
        return not (self.is_cancelled or self.is_closed)


@dataclass(eq=False)
class Replay:
    number: int
    jobs: list[Job]
    has_canary: bool
    state: str = "releasing"

    def __repr__(self) -> str:
        return f"replay{self.number}"

    @property
    def remaining(self) -> list[Job]:
        return [job for job in self.jobs if job.selected_by is self]


class Model:
    def __init__(self) -> None:
        self.now_s = 0.0
        self.jobs: list[Job] = []
        self.batches: list[Batch] = []
        self.replays: list[Replay] = []
        self.pauses: set[Scope] = set()

    # Enqueuing

    def conflicts(self, request: Request) -> bool:
        pending = self._pending_job(request)
        return request.merge == "keep" and pending is not None and pending.request.payload != request.payload

    def enqueue(self, request: Request, batch: Batch | None = None) -> Job:
        """Return the job that does the requested work, which is new unless the request is merged or a duplicate."""
        if request.merge:
            pending = self._pending_job(request)
            job = self._merge(pending, request) if pending else self._create(request)
            job.can_merge = True
        else:
            job = next((job for job in self.jobs if job.request == request), None) or self._create(request)
            while job.correction:
                job = job.correction
        if batch is None:
            job.is_requested_outside = True
        elif job not in batch.members:
            batch.members.append(job)
            job.is_withdrawn = False
        return job

    def _create(self, request: Request) -> Job:
        number, due_s = len(self.jobs), self._due_s(request)
        job = Job(number, request, request.payload, position=number, first_requested_s=self.now_s, not_before_s=due_s)
        self.jobs.append(job)
        return job

    def _due_s(self, request: Request) -> float:
        return self.now_s + (DEBOUNCE_S if request.merge == "debounce" else request.delay_s)

    def _pending_job(self, request: Request) -> Job | None:
        pending = (job for job in reversed(self.jobs) if job.can_merge and job.state == "waiting")
        return next((job for job in pending if job.request.identity == request.identity), None)

    def _merge(self, pending: Job, request: Request) -> Job:
        due_s, old = self._due_s(request), pending.request
        if request.merge == "reschedule":
            pending.not_before_s = max(due_s, pending.not_before_s) if pending.was_attempted else due_s
        elif request.merge == "debounce" and not pending.was_attempted:
            pending.not_before_s = max(pending.not_before_s, min(due_s, pending.first_requested_s + MAX_DEBOUNCE_S))
        if not (request.lock or request.sequence):
            request = replace(request, lock=old.lock, sequence=old.sequence, blocks=old.blocks)
        request = replace(request, pool=request.pool or old.pool)
        is_unchanged = request.merge == "keep" or replace(request, merge=old.merge, delay_s=old.delay_s) == old
        if is_unchanged and not pending.start_count:
            return pending
        job = self._create_successor(pending, old if is_unchanged else request)
        job.position = pending.position if is_unchanged else job.position
        job.first_requested_s, job.not_before_s = pending.first_requested_s, pending.not_before_s
        job.attempts_left, job.was_attempted = pending.attempts_left, pending.was_attempted
        job.is_held, job.retry_after_ends_s = pending.is_held, pending.retry_after_ends_s
        self._end(pending, "cancelled")
        return job

    def _create_successor(self, old: Job, request: Request) -> Job:
        job = old.successor = self._create(request)
        job.is_requested_outside, job.callback_of = old.is_requested_outside, old.callback_of
        for batch in self.batches:
            batch.members = [job if member is old else member for member in batch.members]
            batch.callbacks = {name: job if other is old else other for name, other in batch.callbacks.items()}
        return job

    # Attempts

    def obstacle(self, job: Job) -> str | None:
        """Return the reason, other than its state and due time, for which a job must not start."""
        if job.is_held or job.request.scopes & self.pauses:
            return "it is held or paused"
        for other in self._sharing(job, "lock") + self._sharing(job, "sequence"):
            if other.state == "leased":
                return f"{other} is running with the same key"
        for other in self._earlier_in_sequence(job):
            if other.is_unfinished or (other.is_dead_letter and other.request.blocks):
                return f"the earlier {other} is {other.state}"
            if other.selected_by and other.may_run_again:
                return f"{other.selected_by} has selected the earlier {other}"
        return None

    def _sharing(self, job: Job, option: str) -> list[Job]:
        key, tenant = getattr(job.request, option), job.request.tenant
        others = (other for other in self.jobs if key and other is not job)
        if option == "sequence":
            others = (other for other in others if other.request.receiver == job.request.receiver)
        return [other for other in others if (getattr(other.request, option), other.request.tenant) == (key, tenant)]

    def _earlier_in_sequence(self, job: Job) -> list[Job]:
        return [other for other in self._sharing(job, "sequence") if other.position < job.position]

    def startable_jobs(self) -> list[Job]:
        """Return the jobs that must start soon, even if no attempt ends and no operator acts."""
        jobs = [job for job in self.jobs if job.state == "waiting"]
        for replay in self.replays:
            if replay.state == "releasing" and not replay.has_canary:
                jobs += (job for job in replay.remaining if job.may_run_again)
        free_jobs = (job for job in jobs if not self.obstacle(job))
        return [job for job in free_jobs if not any(other.selected_by for other in self._earlier_in_sequence(job))]

    def ready_jobs(self, throttled: set[Scope]) -> list[Job]:
        """Return the jobs that must start at once, while the ``throttled`` scopes allow no attempt.

        A job may have to wait while its lock is offered to a job that is paused or throttled.
        """
        closed = throttled | self.pauses
        return [
            job
            for job in self.startable_jobs()
            if job.state == "waiting" and max(job.not_before_s, job.retry_after_ends_s) <= self.now_s
            if not any(
                other.request.scopes & closed for other in (job, *self._sharing(job, "lock")) if other.is_unfinished
            )
        ]

    def observe_start(self, job: Job) -> None:
        assert job.state == "waiting", f"{job} started, but it is {job.state}"
        assert job.not_before_s <= self.now_s, f"{job} started early"
        assert not (obstacle := self.obstacle(job)), f"{job} started, but {obstacle}"
        job.replay_count += job.selected_by is not None
        job.state, job.selected_by, job.was_attempted, job.was_held = "leased", None, True, False
        job.attempts_left -= 1
        job.start_count += 1

    def finish(self, job: Job, outcome: str, retry_after_s: int = 0) -> None:
        """End an attempt with ``success``, ``retryable`` or ``permanent``."""
        if outcome == "success":
            self._end(job, "delivered")
        elif job.is_cancel_requested:
            self._end(job, "cancelled")
        elif outcome == "permanent" or not job.attempts_left:
            self._end(job, "dead")
        else:
            job.state, job.not_before_s = "waiting", self.now_s + max(BACKOFF_S, retry_after_s)
            job.retry_after_ends_s = self.now_s + retry_after_s

    def succeed_late(self, job: Job, start_number: int) -> None:
        if job.state == "waiting" and start_number == job.start_count:
            self._end(job, "delivered")
        else:
            job.has_late_success = True

    def observe_outage(self, job: Job, *, has_expired: bool) -> None:
        """Check a waiting job after an outage. A job that is blocked, held or paused may not have aged."""
        request = job.request
        if has_expired:
            assert request.expires, f"{job} expired early"
            self._end(job, "dead")
        elif request.expires:
            is_stopped = job.is_held or request.scopes & self.pauses
            assert request.lock or request.sequence or is_stopped, f"{job} did not expire"

    def _end(self, job: Job, state: str) -> None:
        job.was_held |= job.is_held
        job.state, job.selected_by, job.is_held, job.can_merge = state, None, False, False

    # Withdrawing and correcting

    def cancel(self, job: Job) -> None:
        if job.state == "waiting":
            self._end(job, "cancelled")
        elif job.state == "leased":
            job.is_cancel_requested = True

    def cancel_by_id(self, job: Job) -> None:
        while job.successor:
            job = job.successor
        if job.is_dead_letter and not job.has_late_success:
            self.discard(job)
        self.cancel(job)

    def cancel_by_filter(self, scope: Scope) -> None:
        for job in self.jobs:
            if scope in job.request.scopes and (job.is_unfinished or job.selected_by):
                self.cancel_by_id(job)

    def discard(self, job: Job) -> None:
        job.is_discarded, job.selected_by = True, None

    def correct(self, job: Job, payload: object) -> Job:
        self.discard(job)
        job.correction = self._create_successor(job, job.request)
        job.correction.position, job.correction.not_before_s = job.position, self.now_s
        job.correction.payload = payload
        return job.correction

    # Batches

    def create_batch(self, tenant: str, members: list[Request], callbacks: dict[str, Request]) -> Batch:
        self.batches.append(batch := Batch(len(self.batches), tenant, callbacks))
        for request in members:
            self.enqueue(request, batch)
        self._settle(batch)
        return batch

    def cancel_batch(self, batch: Batch) -> None:
        batch.is_cancelled = True
        for job in batch.members:
            if not (job.is_requested_outside or any(other.is_open and job in other.members for other in self.batches)):
                job.is_withdrawn = True
                self.cancel(job)
        self._settle(batch)

    def settle_batches(self) -> None:
        for batch in self.batches:
            self._settle(batch)

    def _settle(self, batch: Batch) -> None:
        if not any(job.is_unfinished for job in batch.members):
            batch.due_callbacks.add("on_complete")
        if batch.is_open and all(job.has_succeeded for job in batch.members):
            batch.due_callbacks.add("on_success")

    def observe_callback(self, batch: Batch, name: str) -> Job:
        assert name in batch.due_callbacks, f"{batch} enqueued {name} early"
        assert name not in batch.callbacks, f"{batch} enqueued {name} twice"
        job = batch.callbacks[name] = self._create(batch.callback_requests[name])
        job.callback_of = batch
        return job

    def observe_closed(self, batch: Batch) -> None:
        has_failed = batch.is_cancelled or any(job.state == "cancelled" or job.is_discarded for job in batch.members)
        assert has_failed or "on_success" in batch.due_callbacks, f"{batch} closed, but could still succeed"
        batch.is_closed = True

    # Replays

    def start_replay(self, candidates: list[Job], *, has_canary: bool) -> Replay | None:
        """Select the candidates that can be replayed. Return None if there are none."""
        jobs = [
            job
            for job in candidates
            if job.may_run_again and not job.selected_by
            if job.replay_count < MAX_REPLAYS and not job.request.scopes & self.pauses
        ]
        if not jobs:
            return None
        self.replays.append(replay := Replay(len(self.replays), jobs, has_canary))
        for job in jobs:
            job.selected_by = replay
        return replay

    def recover(self, scope: Scope) -> Replay | None:
        self.pauses.discard(scope)
        jobs = [job for job in self.jobs if scope in job.request.scopes]
        for job in jobs:
            if job.was_attempted:
                job.not_before_s = self.now_s
        return self.start_replay([job for job in jobs if not job.was_held], has_canary=True)

    def observe_requeue(self, job: Job) -> None:
        assert job.selected_by, f"{job} was requeued without a replay"
        assert job.selected_by.state == "releasing", f"{job} was requeued by a halted replay"
        assert job.may_run_again, f"{job} was requeued, but it was withdrawn or has taken effect"
        job.state, job.attempts_left, job.not_before_s = "waiting", MAX_ATTEMPTS, self.now_s

    def observe_skip(self, job: Job) -> None:
        assert not job.may_run_again, f"{job.selected_by} skipped {job}"
        job.selected_by = None

    def observe_replay_state(self, replay: Replay, state: str) -> None:
        if state == "done":
            assert not replay.remaining, f"{replay} is done without {replay.remaining}"
            replay.state = state
        elif state != replay.state:
            assert state == "halted", f"{replay} is {state}, not {replay.state}"
            assert replay.has_canary, f"{replay} halted without a canary"
            assert replay.remaining != replay.jobs, f"{replay} halted before any attempt"
            self.stop_replay(replay, state)

    def stop_replay(self, replay: Replay, state: str) -> None:
        """Halt or end a replay. A halted replay keeps its selection, except for held jobs."""
        replay.state = state
        for job in replay.remaining:
            is_kept = state == "halted" and not job.is_held
            self._end(job, "dead")
            job.selected_by = replay if is_kept else None

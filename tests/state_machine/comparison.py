"""Compares the model with the application's jobs, batches and replays."""

from tests.state_machine.model import Batch, Job, Model, Replay
from tests.state_machine.system import HandlerCall, SteppedWorker

from redrive import Redrive


class Comparison:
    def __init__(self, app: Redrive, worker: SteppedWorker, model: Model) -> None:
        self._app, self._worker, self._model = app, worker, model
        self.ids: dict[Job | Batch | Replay, str] = {}
        self.deletable: set[Job | Batch] = set()
        """The jobs and batches that ledger retention may have deleted."""
        self.jobs: dict[str, Job] = {}

    def bind(self, job: Job, delivery_id: str) -> None:
        """Record a job's ID. Each job has one delivery, and each delivery one job."""
        assert self.ids.setdefault(job, delivery_id) == delivery_id, f"{job} has a second delivery"
        assert self.jobs.setdefault(delivery_id, job) is job, f"{job} was merged into {self.jobs[delivery_id]}"

    def check_states(self) -> None:
        states = self._worker.read_states()
        for job in self._model.jobs:
            state = states.pop(self.ids[job], job.state if job in self.deletable else "lost")
            assert state == job.state, f"{job} is {state}, not {job.state}"
        assert not states, f"nobody requested {states}"

    def check_listing(self) -> None:
        for view in self._app.operations.search(limit=1000).items:
            job = self.jobs[view.id]
            actual = view.disposition, view.tenant, view.handler, view.lock, view.sequence
            expected = job.state, job.request.tenant, job.request.handler, job.request.lock, job.request.sequence
            assert actual == expected, f"{job} is {actual}, not {expected}"

    def check_start(self, call: HandlerCall) -> Job:
        job = self.jobs[call.delivery_id]
        self._model.observe_start(job)
        assert call.payload == job.payload, f"{job} got the payload {call.payload!r}, not {job.payload!r}"
        batches = [batch for batch in self._model.batches if batch is job.callback_of or job in batch.members]
        allowed = [self.ids[batch] for batch in batches]
        if not job.callback_of and all(batch.is_closed for batch in batches):
            allowed.append(None)
        assert call.batch_id in allowed, f"{job} belongs to {batches}, but its current_batch() is {call.batch_id}"
        return job

    def check_members(self, batch: Batch) -> None:
        members = self._app.batches.members(self.ids[batch]).items
        assert len(members) == len(batch.members), f"{batch} has {len(members)} members, not {batch.members}"
        for job, member in zip(batch.members, members, strict=True):
            self.bind(job, member.delivery)

    def _read_new_callbacks(self) -> tuple[dict[str, tuple[Batch, str]], list[Batch]]:
        """Return the batch and name of each new callback by delivery ID, and the batches that have just closed."""
        callbacks, closed = {}, []
        for batch in self._model.batches:
            if batch.is_closed:
                continue
            view = self._app.batches.show(self.ids[batch])
            if view.closed_at is not None:
                closed.append(batch)
            for callback in view.callbacks:
                if callback.name in batch.callbacks:
                    self.bind(batch.callbacks[callback.name], callback.delivery)
                elif callback.delivery:
                    other = callbacks.get(callback.delivery) or self.jobs.get(callback.delivery)
                    assert not other, f"{callback.name} of {batch} was merged into {other}"
                    callbacks[callback.delivery] = batch, callback.name
        return callbacks, closed

    def check_batches(self) -> None:
        callbacks, closed = self._read_new_callbacks()
        for delivery_id in self._worker.read_states() if callbacks else ():
            if delivery_id in callbacks:
                self.bind(self._model.observe_callback(*callbacks[delivery_id]), delivery_id)
        for batch in closed:
            self.check_members(batch)
            self._model.observe_closed(batch)
        for batch in self._model.batches:
            missing = (batch.due_callbacks & batch.callback_requests.keys()) - batch.callbacks.keys()
            assert not missing, f"{batch} has not enqueued {missing}"

    def check_selection(self, replay: Replay | None, replay_id: str | None) -> None:
        selected = set(self._read_items(replay_id)) if replay_id else set()
        expected = set(replay.jobs) if replay else set()
        assert selected == expected, f"the replay selected {selected or 'nothing'}, not {expected or 'nothing'}"
        if replay:
            self.ids[replay] = replay_id

    def _read_items(self, replay_id: str) -> dict[Job, str]:
        items, _ = self._app.plans.items(replay_id, limit=1000)
        return {self.jobs[item.delivery]: item.state for item in items if item.delivery}

    def check_replays(self) -> None:
        for replay in self._model.replays:
            if replay.state in ("done", "ended"):
                continue
            states = self._read_items(self.ids[replay]) if replay.remaining else {}
            for job in replay.remaining:
                if states[job] == "skipped" and job.state == "dead":
                    self._model.observe_skip(job)
                elif states[job] == "under_way" and job.state == "dead":
                    self._model.observe_requeue(job)
            self._model.observe_replay_state(replay, self._app.plans.show(self.ids[replay]).state)

    def check_drain(self, calls: list[HandlerCall]) -> None:
        """Check the successful attempts of a real worker, which ran its duties at times of its own choosing.

        The due times of the callbacks that it enqueued are unknown, and so are not checked.
        """
        model, known_count = self._model, len(self._model.jobs)
        callbacks, _ = self._read_new_callbacks()
        model.settle_batches()
        for call in calls:
            if call.delivery_id in callbacks:
                self.bind(model.observe_callback(*callbacks[call.delivery_id]), call.delivery_id)
                model.jobs[-1].not_before_s = 0
            elif self.jobs[call.delivery_id].state == "dead":
                model.observe_requeue(self.jobs[call.delivery_id])
            model.finish(self.check_start(call), "success")
            model.settle_batches()
        self.check_replays()
        self.check_batches()
        self.check_states()
        for callback in model.jobs[known_count:]:
            callback.not_before_s = 0

"""Celery's result backend. A task's state follows from its job, unless a row of ``celery_state`` says more."""

from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any, Final

from celery import states
from celery.backends.base import Backend
from celery.exceptions import TaskRevokedError
from celery.result import ResultSet, result_from_tuple
from kombu.exceptions import EncodeError
from kombu.utils import json as kombu_json

from redrive.contrib.celery.backend.attempt import RUNNING_ATTEMPT, closing_attempt
from redrive.contrib.celery.backend.bridge import CeleryBridge
from redrive.contrib.celery.backend.chords import ChordBackend
from redrive.contrib.celery.backend.deaths import death_error
from redrive.domain.delivery import Disposition
from redrive.domain.identity import to_text
from redrive.domain.outcome import Category
from redrive.domain.results import EncodedResult
from redrive.domain.sensitive import ENCRYPTED_RESULT, ERASED_RESULT
from redrive.errors import NotFound, ResultUnavailable
from redrive.ledger.tables.celery_states import CeleryJob, CeleryState, find_state, find_task

_MAX_POLL_S: Final = 0.1
_MAX_UNFINISHED_PER_POLL: Final = 50
_NATIVE_JOIN_BACKENDS: Final = ("redis", "sentinel", "rpc", "cache", "gs")


class LedgerBackend(ChordBackend):
    """Stores results and states in the ledger."""

    task_result_exists = Backend.task_result_exists

    def __init__(self, app: Any, url: str | None = None, **options: Any) -> None:
        super().__init__(app, **{**options, "serializer": "json", "accept": ["json"], "url": "redrive://"})
        self.bridge: CeleryBridge = app.redrive_bridge
        # With these, a group's get() raises as soon as any member fails. With the others, it waits for each in turn.
        self.supports_native_join = str(app.conf.result_backend).startswith(_NATIVE_JOIN_BACKENDS)

    def mark_as_done(self, *args: Any, **kwargs: Any) -> None:
        """Store a success. The tracer calls this after the task's body, so it commits with the outcome."""
        attempt = RUNNING_ATTEMPT.get()
        if attempt is not None and args[:1] == (attempt.task_id,):
            attempt.end_body()
        super().mark_as_done(*args, **kwargs)

    def _store_result(
        self, task_id: str | None, result: Any, state: str, traceback: str | None = None, request: Any = None, **_: Any
    ) -> None:
        if task_id is None:  # update_state in a task that is called directly
            return
        task_id, meta, conf = str(task_id), self._get_result_meta(result, state, traceback, request), self.app.conf
        if conf.task_always_eager or (getattr(request, "is_eager", False) and not conf.task_store_eager_result):
            self.bridge.eager_states[task_id, "task"] = CeleryState("task", "", "", None, state, self.encode(meta))
            return
        attempt = closing_attempt()
        if attempt is not None and (task_id, state) == (attempt.task_id, states.SUCCESS):
            attempt.result = self._encode_job_result(task_id, meta.pop("result"))
            if not (meta["children"] or conf.result_extended):
                return  # the job holds everything, so its outcome can be recorded in bulk
            meta["status"] = state = states.PENDING  # the row only adds details to the job's success
        row = self.bridge.new_state(task_id, "task", self.encode(meta), state or states.PENDING)
        self.bridge.write(("put_state", task_id, *row))

    def _encode_job_result(self, task_id: str, value: object) -> EncodedResult:
        try:
            return EncodedResult(self.bridge.new_state(task_id, "task", self.encode(value)).value)
        except EncodeError:
            if self.app.conf.result_backend:
                raise
            # Without a result backend, Celery lets a task return anything.
            return EncodedResult(omitted=f"the returned {type(value).__name__} cannot be serialized as JSON")

    def _get_task_meta_for(self, task_id: str) -> dict[str, Any]:
        job, row = None, self.bridge.eager_states.get((str(task_id), "task"))
        if row is None and not self.app.conf.task_always_eager:
            job, row = self.bridge.app.ledger.lookup_sync(lambda tx: find_task(tx, task_id))
        meta: dict[str, Any] = {"status": states.PENDING, "result": None, "traceback": None, "children": []}
        if row is not None and not _is_outdated(row, job):
            meta["status"] = row.status
            if (text := self.bridge.decrypt(row.tenant, row.value)) is not None:
                meta = self.meta_from_decoded(meta | kombu_json.loads(text))
            elif row.status != states.PENDING:
                meta["result"] = ResultUnavailable(ERASED_RESULT if row.value is None else ENCRYPTED_RESULT)
        is_forgotten = row is not None and row.status == states.PENDING and row.value is None
        if job is not None and job.disposition == Disposition.DELIVERED and (job.result or job.omitted):
            meta |= self._success_of(job)
        elif job is not None and meta["status"] not in states.READY_STATES and not is_forgotten:
            if job.disposition == Disposition.DEAD:  # its failure callback has not run yet
                error = death_error(to_text("dlv", bytes(job.delivery_id)), job.last_category)
                meta |= {"status": states.FAILURE, "result": error}
            elif job.disposition == Disposition.CANCELLED or job.last_category == Category.EXPIRED:
                reason = "revoked" if job.disposition == Disposition.CANCELLED else "expired"
                meta |= {"status": states.REVOKED, "result": TaskRevokedError(reason)}
        return meta | {"task_id": task_id}

    def _success_of(self, job: CeleryJob) -> dict[str, Any]:
        text = self.bridge.decrypt(job.tenant, job.result)
        value = ResultUnavailable(job.omitted or ENCRYPTED_RESULT) if text is None else kombu_json.loads(text)
        date_done = job.ended_at and datetime.fromtimestamp(job.ended_at / 1e6, UTC).isoformat()
        return {"status": states.SUCCESS, "result": value, "traceback": None, "date_done": date_done}

    def wait_for_pending(self, result: Any, *args: Any, **options: Any) -> Any:
        """Wait for a result. Raises :class:`NotFound` if it cannot arrive while the caller waits."""
        self._refuse_endless_wait(result)
        return super().wait_for_pending(result, *args, **options)

    def iter_native(self, result: Any, *args: Any, **options: Any) -> Any:
        """Yield a group's results as they arrive. Raises like :meth:`wait_for_pending`."""
        self._refuse_endless_wait(result)
        return super().iter_native(result, *args, **options)

    def _refuse_endless_wait(self, result: Any) -> None:
        if self.app.conf.task_always_eager:
            return
        if (attempt := closing_attempt()) is not None:
            held = {attempt.task_id, *(write[1] for write in attempt.writes if write[0] in ("send_task", "put_state"))}
            for task_id in held.intersection(_task_ids(result)):
                if self.get_state(task_id) not in states.READY_STATES:
                    raise NotFound(
                        f"cannot wait for task {task_id} in a hook or errback, because the task or its result commits "
                        "only after that code has returned",
                        hint="remove the wait, and chain or link the code that needs the result",
                    )
        if (first_id := next(_task_ids(result), None)) is not None and self._is_uncommitted(first_id):
            raise NotFound(
                f"cannot wait for task {result.id}, because the transaction that sent it has not committed",
                hint="call get() after the atomic() block; under ATOMIC_REQUESTS, decorate the view with "
                "transaction.non_atomic_requests",
            )

    def _is_uncommitted(self, task_id: str) -> bool:
        """Return whether only the caller's open transaction can see the task's latest job."""
        app = self.bridge.app
        if (connection := app.current_transaction()) is None:
            return False
        own_job, _ = app.ledger.lookup_sync(lambda tx: find_task(tx, task_id), connection)
        if own_job is None:
            return False
        committed_job, _ = app.ledger.lookup_sync(lambda tx: find_task(tx, task_id))
        return committed_job is None or committed_job.seq < own_job.seq

    def wait_for(self, task_id: str, timeout: float | None = None, interval: float = 0.5, **options: Any) -> Any:
        """Poll until the task is ready. Raises :class:`ResultUnavailable` for a success whose result is unreadable."""
        meta = super().wait_for(task_id, timeout, min(interval or _MAX_POLL_S, _MAX_POLL_S), **options)
        if meta["status"] == states.FAILURE and options.get("on_interval"):
            options["on_interval"]()  # raises an earlier step's own exception, however the polls were timed
        return _readable(meta)

    def mget(self, keys: list[bytes]) -> Iterator[dict[str, Any]]:
        """Yield the decoded states of a group's members. Each costs a statement, so a large group's poll ends early."""
        unfinished = 0
        for key in keys:
            yield (meta := self._get_task_meta_for(self._strip_prefix(key)))
            if (unfinished := unfinished + (meta["status"] not in states.READY_STATES)) == _MAX_UNFINISHED_PER_POLL:
                return

    def _filter_ready(self, metas: Any, ready_states: Any = states.READY_STATES) -> list[tuple[int, Any]]:
        return [(index, _readable(meta)) for index, meta in metas if meta["status"] in ready_states]

    def _forget(self, task_id: str) -> None:
        if self.bridge.eager_states.pop((str(task_id), "task"), None) is None and not self.app.conf.task_always_eager:
            self.bridge.write(("forget_task", str(task_id)))

    def _save_group(self, group_id: str, result: Any) -> Any:
        value = self.encode(result.as_tuple())
        if self.app.conf.task_always_eager:
            self.bridge.eager_states[group_id, "group"] = CeleryState("group", "", "", None, value=value)
        else:  # the IDs must outlast the job that saves them
            row = self.bridge.new_state(group_id, "group", value)._replace(seq=None, value=value)
            self.bridge.write(("put_state", group_id, *row))
        return result

    def _restore_group(self, group_id: str) -> dict[str, Any] | None:
        row = self.bridge.eager_states.get((group_id, "group"))
        if not self.app.conf.task_always_eager:
            row = self.bridge.app.ledger.lookup_sync(lambda tx: find_state(tx, group_id, "group"))
        return None if row is None else {"result": result_from_tuple(kombu_json.loads(row.value), self.app)}

    def _delete_group(self, group_id: str) -> None:
        self.bridge.eager_states.pop((group_id, "group"), None)
        if not self.app.conf.task_always_eager:
            self.bridge.write(("delete_states", group_id, "group"))


def _readable(meta: dict[str, Any]) -> dict[str, Any]:
    if meta["status"] == states.SUCCESS and isinstance(meta["result"], ResultUnavailable):
        raise meta["result"]
    return meta


def _task_ids(result: Any) -> Iterator[str]:
    """Yield the IDs of the tasks that a result depends on, beginning with one that starts its workflow."""
    pending, seen = [result], set[int]()
    while pending:
        step = pending.pop()
        if id(step) not in seen:  # the members of a group share its parent
            seen.add(id(step))
            pending.append(step)  # to be yielded after its parent
            if isinstance(step, ResultSet):
                pending += reversed(step.results)
            if getattr(step, "parent", None) is not None:
                pending.append(step.parent)
        elif not isinstance(step, ResultSet):
            yield str(step.id)


def _is_outdated(row: CeleryState, job: CeleryJob | None) -> bool:
    """Return whether a state describes an earlier run of a task that has since been replayed or sent again."""
    if job is None:
        return False
    is_unfinished = job.disposition <= Disposition.LEASED
    has_own_result = row.status == states.SUCCESS and row.seq == job.seq
    return is_unfinished and row.status in (states.SUCCESS, states.FAILURE) and not has_own_result

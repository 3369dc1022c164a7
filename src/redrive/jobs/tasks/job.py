"""The job that enqueuing a task returns, and the conversion of its result."""

import contextlib
import dataclasses
import json
import sys
from collections.abc import Awaitable, Callable
from datetime import timedelta
from functools import cached_property
from typing import TYPE_CHECKING, Any, Final, overload

from redrive.domain.payload_size import SizeLimit
from redrive.errors import ConfigError, PayloadInvalid, ResultUnavailable
from redrive.jobs.producer.results import Job, with_state_reader
from redrive.jobs.tasks.arguments import UNRESOLVED_ERRORS
from redrive.jobs.tasks.scalar_codec import create_codec
lazy from redrive.domain.text_values import as_text
lazy from redrive.jobs.producer.producer import Producer
lazy from redrive.jobs.results import Results

if TYPE_CHECKING:
    from redrive.jobs.tasks.codec import Codec

_FIELDS: Final = tuple(field.name for field in dataclasses.fields(Job))


class ReturnValue:
    """Stores and restores a task's results. ``results`` is None if the task does not store them."""

    def __init__(self, annotation: Callable[[], Any], results: Callable[[], Results] | None) -> None:
        self._annotation = annotation
        """Returns the task's return annotation, which is resolved on first use."""
        self._results = results
        """Returns the API that waits for results. None if the task does not store them."""

    @cached_property
    def _codec(self) -> Codec:
        from redrive.jobs.tasks.codec import Codec

        try:
            return Codec("result", self._annotation(), ignores_extra=True, stores_secrets=self.has_secrets)
        except (ConfigError, *UNRESOLVED_ERRORS):  # these must not stop a task whose result nobody reads
            return Codec("result", Any)

    @cached_property
    def has_secrets(self) -> bool:
        """Whether results are stored, and their type contains a ``SecretStr`` or ``SecretBytes``."""
        if self._results is not None:
            with contextlib.suppress(Exception):  # secrets then stay masked, and the job must still run
                annotation = self._annotation()
                # Without pydantic there is no secret type, and a producer need not wait for its import.
                return "pydantic" in sys.modules and create_codec("result", annotation).has_secrets
        return False

    @property
    def results(self) -> Results:
        """The API that waits for results."""
        if self._results is None:
            raise ResultUnavailable(
                "this task sets store_result=False",
                hint="to wait until the job has finished, use app.results.wait(job.delivery_id)",
            )
        return self._results()

    def dump(self, value: object, limit: SizeLimit) -> object:
        """Return a value's JSON form. Dates, UUIDs and decimals that the annotation cannot restore become strings."""
        try:
            return self._codec.dump(value, limit)
        except PayloadInvalid:  # the job has already run, so rejecting the value would lose it
            return self._codec.dump(json.loads(json.dumps(value, default=as_text, allow_nan=False)), limit)

    def load(self, stored: object) -> Any:
        """Restore a value from its JSON form."""
        try:
            return None if stored is None else self._codec.load(stored)
        except PayloadInvalid as exc:
            raise ResultUnavailable(
                f"the job succeeded, but its result does not match the task's return annotation: {exc}",
                hint="to read the stored JSON, use app.results.wait(job.delivery_id)",
            ) from None


class TaskJob[R](Job):
    """A :class:`Job` of a task, which you can cancel or wait for."""

    _returns: ReturnValue
    _app: Producer
    _check: Callable[[], None] | None
    """For an ID that the caller gave, raises :class:`NotFound` unless the job has the expected task and tenant."""

    def _checked_id(self) -> str:
        if self._check is not None:
            self._check()
        return self.delivery_id

    def cancel(self, *, reason: str = "cancelled by the application") -> bool:
        """Cancel the job, or close its dead letter. If it was corrected or replaced, cancel its successor.

        A running job is cancelled when its attempt ends, unless the attempt succeeds.

        Args:
            reason: Explanation for the audit log.

        Returns:
            True if the job is cancelled, or False if an attempt is still running.

        Raises:
            Conflict: The job has already succeeded or been cancelled.
            NotFound: The job is not committed yet, or was deleted by ledger retention.
        """
        return self._app._cancel_job(self._checked_id(), reason)

    @overload
    def result[T](self: TaskJob[Awaitable[T]], timeout: float | timedelta | str | None = None) -> T: ...
    @overload
    def result(self, timeout: float | timedelta | str | None = None) -> R: ...
    def result(self, timeout: float | timedelta | str | None = None) -> Any:
        """Wait until the job has finished, and return its result as the type in the task's return annotation.

        Args:
            timeout: Maximum wait: seconds, a timedelta or a string such as ``"10s"``. No limit by default.

        Raises:
            JobFailed: The job was dead-lettered.
            JobCancelled: The job was cancelled.
            ResultTimeout: The job is still unfinished. It is not cancelled.
            ResultUnavailable: The return value was not stored, or no longer matches the annotation.
            NotFound: The job is not committed yet, or was deleted by ledger retention.
        """
        return self._returns.load(self._returns.results.wait(self._checked_id(), timeout))

    @overload
    async def result_async[T](self: TaskJob[Awaitable[T]], timeout: float | timedelta | str | None = None) -> T: ...
    @overload
    async def result_async(self, timeout: float | timedelta | str | None = None) -> R: ...
    async def result_async(self, timeout: float | timedelta | str | None = None) -> Any:
        """Wait for the result without blocking the event loop. See :meth:`result`."""
        if self._check is not None:
            await self._app._call_in_thread(self._check)
        return self._returns.load(await self._returns.results.wait_async(self.delivery_id, timeout))


def task_job(job: Job, returns: ReturnValue, app: Producer, check: Callable[[], None] | None = None) -> TaskJob[Any]:
    """Return a copy of ``job`` that can wait for its result, and that ``app`` can cancel."""
    typed_job: TaskJob[Any] = TaskJob(*(getattr(job, name) for name in _FIELDS))
    # These are not fields, so that dataclasses.asdict() stays serializable.
    vars(typed_job).update(_returns=returns, _app=app, _check=check)

    def read_state(delivery_id: str) -> str:
        if check is not None:
            check()
        return app._read_state(delivery_id)

    return with_state_reader([typed_job], read_state)[0]

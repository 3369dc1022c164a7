"""Reading and waiting for the results of jobs."""

import asyncio
import math
import time
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from datetime import timedelta
from functools import partial
from typing import Any, Final

from redrive.domain.delivery import Disposition
from redrive.domain.identity import from_text
from redrive.domain.results import decode_result, require_stored
from redrive.domain.values import duration_us
from redrive.errors import JobCancelled, JobFailed, ResultTimeout
from redrive.ledger.base import Ledger
from redrive.ledger.queries import timeline
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx
from redrive.process.argument_types import ReportsWrongTypes
from redrive.process.shared_loop import run_in_shared_loop
lazy from redrive.webhooks.payload_cipher import PayloadCipher

_FIRST_POLL_S: Final = 0.005
_MAX_POLL_S: Final = 0.5


@dataclass(frozen=True, slots=True)
class JobResult:
    """A job's state and stored return value."""

    state: str
    """``waiting``, ``leased``, ``delivered``, ``no_op``, ``dead`` or ``cancelled``."""
    value: Any = field(repr=False)
    """The return value, if the job succeeded and stored one."""
    omitted: str | None
    """The reason that the return value could not be stored, if any."""


def _find_job(tx: Tx, delivery_id: str) -> tuple[int, Disposition | None]:
    """Return the seq and state of a job or, if it was replaced by one with the same arguments, of that job."""
    seq = timeline.resolve_seq(tx, delivery_id)
    while True:
        state = next((Disposition(row[0]) for row in tx.rows(sql("stands"), (seq,))), None)
        ids = tx.rows(sql("result_replacement"), (seq,)) if state is Disposition.CANCELLED else ()
        if not (ids and (equal := tx.rows(sql("result_equal_job"), (seq, from_text("dlv", ids[0][0]))))):
            return seq, state
        seq = equal[0][0]


def require_job(delivery_id: str, handler: str, tenant: str | None, tx: Tx) -> None:
    """Raise the error for an unknown ID, unless the job has this handler and, if one is given, this tenant."""
    view = timeline.load_delivery(tx, timeline.resolve_seq(tx, delivery_id))
    if view.handler != handler or tenant not in (None, view.tenant):
        raise timeline.not_found_error(delivery_id)


def read_state(delivery_id: str, tx: Tx) -> str:
    """Read a job's state. Raises :class:`NotFound` if it does not exist or was deleted."""
    return timeline.load_delivery(tx, _find_job(tx, delivery_id)[0]).disposition


def read_result(tx: Tx, delivery_id: str, cipher: PayloadCipher | None = None) -> JobResult:
    """Read a job's state and return value, which is omitted if it is sensitive and there is no ``cipher``.

    Raises :class:`NotFound` if the job does not exist or was deleted.
    """
    seq, _ = _find_job(tx, delivery_id)
    view = timeline.load_delivery(tx, seq)
    value, omitted = next(iter(tx.rows(sql("result_find"), (seq,))), (None, None))
    decrypt = None if cipher is None else partial(cipher.decrypt_result, view.tenant)
    return JobResult(view.disposition, *decode_result(value, omitted, decrypt))


class Results(ReportsWrongTypes):
    """Waits for the return values of jobs. To read one without waiting, use ``app.operations.result``."""

    def __init__(self, ledger: Ledger, run_pending: Callable[[], Awaitable[None]] | None = None) -> None:
        self._ledger = ledger
        self._run_pending = run_pending  # set in a sandbox, which has no worker to wait for
        self._cipher: PayloadCipher | None = None
        """Decrypts the results of sensitive jobs."""
        self._block_on: Callable[[Coroutine[Any, Any, Any]], Any] | None = None
        """A sandbox's way to run jobs in the test's own thread and context."""

    def wait(self, delivery_id: str, timeout: float | timedelta | str | None = None) -> Any:
        """Wait until a job has finished, including its retries, and return its result.

        Args:
            delivery_id: The job's delivery ID.
            timeout: Maximum wait: seconds, a timedelta or a string such as ``"10s"``. No limit by default.

        Returns:
            The return value, or None if the handler does not store results.

        Raises:
            JobFailed: The job was dead-lettered.
            JobCancelled: The job was cancelled, or expired before it started.
            ResultTimeout: The job is still unfinished. It is not cancelled.
            ResultUnavailable: The job succeeded, but its return value could not be stored.
            NotFound: The job does not exist, is not committed yet or was deleted by ledger retention.
        """
        if self._run_pending is not None:
            if self._block_on is not None and asyncio._get_running_loop() is None:
                return self._block_on(self.wait_async(delivery_id, timeout))
            with ThreadPoolExecutor(1) as executor:  # this thread may already have an event loop
                return executor.submit(run_in_shared_loop, self.wait_async(delivery_id, timeout)).result()
        for interval_s in _poll_intervals(timeout):
            if self._ledger.peek_sync(partial(_is_finished, delivery_id)):
                break
            time.sleep(interval_s)
        return self._ledger.read_sync(partial(_read_value, delivery_id, self._cipher))

    async def wait_async(self, delivery_id: str, timeout: float | timedelta | str | None = None) -> Any:
        """Wait for a job's result without blocking the event loop. See :meth:`wait`."""
        for interval_s in _poll_intervals(timeout):
            if await self._ledger.read(partial(_is_finished, delivery_id)):
                break
            if self._run_pending is not None:
                await self._run_pending()
                break
            await asyncio.sleep(interval_s)
        return await self._ledger.read(partial(_read_value, delivery_id, self._cipher))


def _poll_intervals(timeout: float | timedelta | str | None) -> Iterator[float]:
    """Yield growing polling intervals, in seconds, until the timeout has passed."""
    deadline = math.inf if timeout is None else time.monotonic() + duration_us(timeout, "timeout") / 1e6
    interval_s = _FIRST_POLL_S
    while (remaining_s := deadline - time.monotonic()) > 0:
        yield min(interval_s, remaining_s)
        interval_s = min(interval_s * 1.5, _MAX_POLL_S)


def _is_finished(delivery_id: str, tx: Tx) -> bool:
    _, state = _find_job(tx, delivery_id)
    return state is None or state.terminal


def _read_value(delivery_id: str, cipher: PayloadCipher | None, tx: Tx) -> Any:
    """Return a successful job's value, or raise the error that explains why there is none."""
    result = read_result(tx, delivery_id, cipher)
    hint = f"for details, run: redrive why {delivery_id}"
    if result.state == "dead":
        view = timeline.load_delivery(tx, _find_job(tx, delivery_id)[0])
        last_outcome = timeline.result_text(
            view.last_category or "-", view.last_status, view.last_error, view.last_location
        )
        raise JobFailed(
            f"job {view.id} ({view.handler}) was dead-lettered; last outcome: {last_outcome}",
            hint=f"for details, run: redrive why {view.id}",
        )
    if result.state == "no_op" and timeline.load_delivery(tx, _find_job(tx, delivery_id)[0]).is_expired:
        raise JobCancelled(f"job {delivery_id} expired before it started", hint=hint)
    if result.state == "cancelled":
        raise JobCancelled(f"job {delivery_id} was cancelled", hint=hint)
    if result.state in ("waiting", "leased"):
        state = "running" if result.state == "leased" else "pending"
        raise ResultTimeout(f"timed out waiting for job {delivery_id}, which is still {state}", hint=hint)
    require_stored(f"job {delivery_id}", result.omitted)
    return result.value

"""Closing in batches: one forms while the one before it is in flight."""

import asyncio
import logging
from typing import Any

import pytest
from tests.support.waiting import DEADLINE_S
from tests.support.wording import mentions

from redrive.domain.delivery import AttemptCompletion, CompletionStatus
from redrive.domain.identity import to_text
from redrive.domain.outcome import DELIVERED, Category, Outcome, OutcomeKind
from redrive.domain.ports import RowRejected
from redrive.errors import LedgerBusy, LedgerCorrupt
from redrive.worker.closer import OutcomeWriter


def closing(seq: int) -> AttemptCompletion:
    return AttemptCompletion(seq, 1, 0, 1, 0, 0, DELIVERED, 0.0, 1)


class SlowLedger:
    """A ledger that commits when it is told to."""

    def __init__(self) -> None:
        self.batches: list[list[int]] = []
        self.commits: asyncio.Queue[None] = asyncio.Queue()

    async def close_attempts(self, worker: int, closings: list[AttemptCompletion]) -> list[CompletionStatus]:
        self.batches.append([entry.seq for entry in closings])
        await self.commits.get()
        return [CompletionStatus.APPLIED] * len(closings)


@pytest.mark.promise("worker-batched-closes")
def test_outcomes_are_batched_while_the_previous_write_is_in_flight() -> None:
    async def main() -> None:
        ledger: Any = SlowLedger()
        closer = OutcomeWriter(ledger, 1, lambda: None)
        running = asyncio.create_task(closer.run())
        closer.add(closing(0))
        while not ledger.batches:
            await asyncio.sleep(0)
        for seq in range(1, 8):
            closer.add(closing(seq))
            await asyncio.sleep(0)
        assert ledger.batches == [[0]], "the first is in flight, and nothing overtakes it"
        assert closer.backlog == 8, "none of them is durable"
        ledger.commits.put_nowait(None)
        ledger.commits.put_nowait(None)
        async with asyncio.timeout(DEADLINE_S):
            await closer.wait_until_empty()
        assert ledger.batches == [[0], [1, 2, 3, 4, 5, 6, 7]]
        assert closer.backlog == 0
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)

    asyncio.run(main())


class InstantLedger:
    """A ledger that commits at once."""

    async def close_attempts(self, worker: int, closings: list[AttemptCompletion]) -> list[CompletionStatus]:
        return [CompletionStatus.APPLIED] * len(closings)


def logged_messages(closings: list[AttemptCompletion], caplog: pytest.LogCaptureFixture) -> list[str]:
    async def main() -> None:
        ledger: Any = InstantLedger()
        closer = OutcomeWriter(ledger, 1, lambda: None)
        for entry in closings:
            closer.add(entry)
        running = asyncio.create_task(closer.run())
        async with asyncio.timeout(DEADLINE_S):
            await closer.wait_until_empty()
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)

    asyncio.run(main())
    return [record.getMessage() for record in caplog.records if record.name == "redrive.worker.attempts"]


@pytest.mark.promise("cli-up-tells")
def test_failed_and_retried_attempts_are_logged_up_to_a_limit(caplog: pytest.LogCaptureFixture) -> None:
    busy = Outcome(OutcomeKind.RETRYABLE, Category.HTTP_5XX, status=503)
    failed = [closing(seq)._replace(outcome=busy, delivery_id=bytes(16)) for seq in range(25)]
    retried = closing(100)._replace(attempt=2, delivery_id=bytes(16))
    with caplog.at_level(logging.INFO, "redrive.worker.attempts"):
        lines = logged_messages([closing(99), retried, *failed], caplog)
    name = to_text("dlv", bytes(16))
    assert lines[0] == f"{name}: attempt 2 ended delivered: ok"
    assert lines[1:20] == [f"{name}: attempt 1 ended retryable: http_5xx, 503"] * 19
    omitted, summary = lines[20:]
    assert mentions(omitted, "6 more")
    assert mentions(summary, "27 attempts", "2 delivered", "25 retryable")


@pytest.mark.promise("cli-up-tells")
def test_attempts_are_not_formatted_when_logging_is_disabled(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(OutcomeWriter, "_count_and_log", lambda self, batch: pytest.fail("it cost something"))
    with caplog.at_level(logging.WARNING, "redrive.worker.attempts"):
        assert logged_messages([closing(1)._replace(attempt=2)], caplog) == []


class BusyLedger:
    """A ledger that is busy."""

    async def close_attempts(self, worker: int, closings: list[AttemptCompletion]) -> list[CompletionStatus]:
        raise LedgerBusy("busy")


@pytest.mark.parametrize("random", [0.0, 0.5, 0.999])
def test_outcome_writer_retries_with_jittered_backoff(monkeypatch: pytest.MonkeyPatch, random: float) -> None:
    waits: list[float] = []
    enough = asyncio.Event()

    async def pause(closer: OutcomeWriter, seconds: float) -> None:
        waits.append(seconds)
        if len(waits) == 9:
            enough.set()
            await asyncio.Event().wait()

    async def main() -> None:
        ledger: Any = BusyLedger()
        closer = OutcomeWriter(ledger, 1, lambda: None, lambda: random)
        running = asyncio.create_task(closer.run())
        closer.add(closing(1))
        async with asyncio.timeout(DEADLINE_S):
            await enough.wait()
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)

    monkeypatch.setattr(OutcomeWriter, "_pause", pause)
    asyncio.run(main())
    base_delays = [0.05, 0.1, 0.2, 0.4, 0.8, 1.6, 3.2, 5.0, 5.0]
    assert waits == pytest.approx([seconds * (0.5 + random) for seconds in base_delays])


@pytest.mark.promise("worker-outcomes-kept")
@pytest.mark.parametrize(
    ("error", "stored"),
    [
        (LedgerCorrupt("a sequence is behind its table"), [1, 2]),
        (MemoryError(), [1, 2]),
        (OSError("too many open files"), [1, 2]),
        (RuntimeError("can't start new thread"), [1, 2]),
        (RowRejected("violates a constraint"), [2]),
        (OverflowError("too large for the column"), [2]),
    ],
    ids=lambda value: type(value).__name__,
)
def test_outcome_is_discarded_only_on_evidence_against_its_row(error, stored):
    errors, recorded = [error] * 2, []

    class FailingLedger:
        async def close_attempts(self, worker, closings):
            if errors:
                raise errors.pop()
            recorded.extend(entry.seq for entry in closings)
            return [CompletionStatus.APPLIED] * len(closings)

    async def main():
        closer = OutcomeWriter(FailingLedger(), 1, lambda: None)
        closer.add(closing(1))
        closer.add(closing(2))
        running = asyncio.create_task(closer.run())
        await asyncio.wait_for(closer.wait_until_empty(), DEADLINE_S)
        running.cancel()

    asyncio.run(main())
    assert sorted(recorded) == stored

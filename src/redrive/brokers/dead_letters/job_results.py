"""Records the results of BullMQ jobs, as the jobs' own states report them."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import batched
from typing import Final

from redrive.brokers.broker import BrokerJob, BrokerJobState, BrokerJobStatus, JobBroker, ReceivedMessage
from redrive.brokers.dead_letters import formats
from redrive.brokers.dead_letters.evidence import ConsumerFailure
from redrive.brokers.dead_letters.results import close_completed_jobs
from redrive.brokers.dead_letters.silent_tasks import NO_RESULT
from redrive.brokers.dead_letters.source import DeadLetterSource
from redrive.brokers.dead_letters.store import insert_dead_letters
from redrive.domain.identity import to_text
from redrive.domain.message import QueueMessage
from redrive.domain.watch import StallReason
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle import task_letters
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables import foreign_letters, watches
from redrive.ledger.tables.watches import WatchedMessage
from redrive.ledger.tx import Tx
from redrive.operations.replays.steps import SYSTEM_ACTOR

_PAGE_SIZE: Final = 500


class JobResults:
    """Compares one configured queue's dead letters and replayed jobs with BullMQ."""

    def __init__(self, ledger: Ledger, source: DeadLetterSource, name: str, broker: JobBroker) -> None:
        self._ledger, self._source, self._name, self._broker = ledger, source, name, broker
        self._jobs: dict[int, BrokerJob] = {}
        """The watched jobs by seq, so that each payload is read once."""
        self._checked_to = 0
        """The last open dead letter that has been compared."""

    async def review(self, messages: Sequence[WatchedMessage]) -> dict[int, StallReason | None]:
        """Record the results of replayed jobs, and return why the others wait, by seq."""
        self._jobs = {message.seq: self._jobs[message.seq] for message in messages if message.seq in self._jobs}
        stalls: dict[int, StallReason | None] = {}
        for page in batched(messages, _PAGE_SIZE):
            seqs = [message.seq for message in page]
            if new_seqs := [seq for seq in seqs if seq not in self._jobs]:
                self._jobs |= await self._ledger.read(partial(_read_jobs, seqs=new_seqs))
            statuses = await self._query({seq: self._jobs[seq] for seq in seqs if seq in self._jobs})
            stalls |= {seq: status.stall for seq, status in statuses.items()}
            if ended := {seq: status for seq, status in statuses.items() if status.state != BrokerJobState.UNFINISHED}:
                await self._ledger.transact(partial(self._record, statuses=ended), "enqueue")
        return stalls

    async def close_completed(self) -> bool:
        """Check the next open dead letters, close those whose jobs have completed, and return whether more remain."""

        def query(tx: Tx) -> tuple[int, dict[int, BrokerJob]]:
            prefer_index_scans(tx)
            page: dict[int, int] = dict(tx.rows(sql("foreign_open_page"), (self._name, self._checked_to, _PAGE_SIZE)))
            return max(page) if len(page) == _PAGE_SIZE else 0, _read_jobs(tx, list(page.values()))

        self._checked_to, jobs = await self._ledger.read(query)
        if seqs := [seq for seq, status in (await self._query(jobs)).items() if status.has_recovered]:
            await self._ledger.transact(partial(self._close, seqs=seqs), "enqueue")
        return bool(self._checked_to)

    def _close(self, tx: Tx, now: int, seqs: Sequence[int]) -> None:
        if own_seqs := [seq for seq in seqs if not foreign_letters.is_job_id_reused(tx, seq)]:
            close_completed_jobs(tx, now, self._name, own_seqs)

    async def _query(self, jobs: Mapping[int, BrokerJob]) -> dict[int, BrokerJobStatus]:
        return dict(zip(jobs, await self._broker.job_statuses(list(jobs.values())), strict=True)) if jobs else {}

    def _record(self, tx: Tx, now: int, statuses: Mapping[int, BrokerJobStatus]) -> None:
        task_letters.lock_queues(tx, (queue.name for queue in self._source.origins))
        ended = {message.seq: message for message in watches.list_messages(tx, self._name) if message.seq in statuses}
        completed = [seq for seq in ended if statuses[seq].state is BrokerJobState.COMPLETED]
        if completed:
            task_letters.record_replay_successes(tx, now, completed)
            close_completed_jobs(tx, now, self._name, completed)
        letters = [
            _to_dead_letter(now, ended[seq], content, statuses[seq])
            for seq, content in foreign_letters.read_messages(tx, ended.keys() - completed)
        ]
        if letters:
            insert_dead_letters(tx, now, self._ledger, self._source, letters, SYSTEM_ACTOR)


def _read_jobs(tx: Tx, seqs: Sequence[int]) -> dict[int, BrokerJob]:
    return {
        seq: BrokerJob.of(message.origin)
        for seq, message in foreign_letters.read_messages(tx, seqs)
        if message.origin and "job_id" in message.origin
    }


def _to_dead_letter(
    now: int, message: WatchedMessage, content: QueueMessage, status: BrokerJobStatus
) -> formats.BrokerDeadLetter:
    """Describe a replayed job that failed or disappeared without being imported, as with ``removeOnFail``."""
    origin = {**(content.origin or {}), "finished_on": status.finished_ms or now // 1000}
    attributes = {"failedReason": status.reason, "stacktrace": status.stacktrace}
    received = ReceivedMessage(replace(content, origin=origin), origin["job_id"], attributes=attributes)
    letter = replace(formats.read("bullmq", received), sent_as=bytes(message.delivery_id), tenant=message.tenant)
    if status.state is BrokerJobState.FAILED:
        return letter
    return replace(
        letter,
        foreign_id=foreign_letters.SILENT_PREFIX + to_text("dlv", bytes(message.delivery_id)),
        failure=ConsumerFailure(NO_RESULT, at=now),
        summary=f"job {letter.task} was removed from BullMQ, which has no record of its result",
    )

"""The jobs of one call that creates or extends a batch, from their validation to their insertion.

Jobs are validated in chunks and spooled to a temporary file before the transaction begins. Memory use is therefore
flat, the caller's iterator never runs while redrive holds a lock, and a transaction can be repeated after a failover.

On PostgreSQL, a batch is first offered to the ledger as one request. The operations here write it step by step: on
SQLite, when it is too large to hold in memory, and in the rare cases that the ledger declines.
"""

import asyncio
import hashlib
import io
import pickle
import secrets
import tempfile
import time
from collections import Counter
from collections.abc import AsyncIterable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from itertools import islice
from typing import IO, Any, Final, Self
from weakref import WeakKeyDictionary

from redrive import tracing
from redrive.domain import identity
from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.delivery import AcceptResult, EnqueueResult, NewDelivery
from redrive.domain.identity import UNIQUE, Key, Unique
from redrive.domain.payload import canonical_json
from redrive.domain.policy import ResolvedPolicy
from redrive.domain.selectors import OMITTED
from redrive.domain.values import check_label, tenant_name
from redrive.errors import Conflict, InvalidInput
from redrive.jobs.producer.batch_members import add_members
from redrive.jobs.producer.job_spec import JobSpec
from redrive.jobs.producer.plain_duplicates import decrypted, has_encrypted_jobs, match_plain_jobs
from redrive.jobs.producer.producer import MIB, Producer, webhook_targets
from redrive.jobs.producer.results import created_jobs, to_jobs
from redrive.jobs.producer.unset_fields import earlier_payload, earlier_payload_hash
from redrive.ledger import opening
from redrive.ledger.base import BatchRequest, BatchToInsert, BatchWriteResult, EnqueueRequest, MergingEnqueueRequest
from redrive.ledger.lifecycle.batches import Awaits, callback_request, settle, watch
from redrive.ledger.limits.admission import queue_full_error
from redrive.ledger.statements import sql
from redrive.ledger.tables import batches
from redrive.ledger.tables.legacy_keys import first_stored_id
from redrive.ledger.tables.stored_request import dump_request
from redrive.ledger.tx import Operation, Tx
from redrive.process.dry_run import current_dry_run
from redrive.process.ownership import UNKNOWN, current_owner, has_tenants, own_job
from redrive.worker.parent_tenant import parent_tenant
lazy from redrive.ledger.postgres.connect import PostgresUrl

CHUNK_SIZE: Final = 1000
_MAX_JOINED_MIB: Final = 2
"""The size of the spool up to which several chunks become one statement in the caller's transaction."""
_DEFAULT_TENANT: Final = "default"


@dataclass
class _Additions:
    """The keyless jobs that one attempt has added to batches."""

    counts: Counter[bytes] = field(default_factory=Counter)
    """The number of times that each job was added."""
    unconfirmed: list[tuple[int, bytes, Counter[bytes]]] = field(default_factory=list)
    """For each call in a transaction of the caller: the batch, the ID of one new member, and the call's counts."""


_ADDED_BY_ATTEMPT: Final[WeakKeyDictionary[Any, _Additions]] = WeakKeyDictionary()


class BatchDraft:
    """A context manager that collects jobs and then stores them atomically.

    ``batch_id`` is the existing batch to extend, if any. If ``tenant`` is None, the first job determines it,
    and can inherit it from the running job.
    """

    def __init__(
        self, producer: Producer, tenant: str | None, allow_unknown: bool, connection: Any, batch_id: str = ""
    ) -> None:
        self.tenant = None if tenant is None else check_label(tenant_name(tenant), "tenant")
        self._is_tenant_inherited = False
        self._lacks_tenant = False
        """Whether the batch is empty, and belongs to ``default`` only because nothing named a tenant."""
        self.batch_id = batch_id
        self._producer = producer
        self._ledger = producer.ledger
        self._allow_unknown = allow_unknown
        self._connection = connection
        self._spool = _open_spool()
        self._chunk_count = 0
        self._first_handler: str | None = None
        self._callbacks: dict[str, EnqueueRequest] = {}
        self._new_batch: BatchToInsert | None = None
        self._webhook_targets: set[tuple[str, str]] = set()
        self._policies: dict[int, ResolvedPolicy] = {}
        self._digest = hashlib.sha256()
        self._plain_digest = hashlib.sha256()
        """The digest that the batch has if it was stored before its handlers became sensitive."""
        self._has_encrypted_jobs = self._matches_plain_jobs = False
        self._adding_job = own_job() if batch_id else None
        self._is_job_unknown = bool(batch_id) and has_tenants() and current_owner() is UNKNOWN
        self._additions = _Additions()
        if self._adding_job is not None:
            self._additions = _ADDED_BY_ATTEMPT.setdefault(self._adding_job, self._additions)
        self._position: tuple[str, ...] = ()
        self._keyless_counts: Counter[bytes] = Counter()
        self._new_member: tuple[int, bytes] | None = None
        self._traced: list[tuple[str, EnqueueResult]] = []
        self._started_ns = time.time_ns()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc: object) -> None:
        with self._spool as spool:
            if self._producer._on_ledger_open is not None:  # a sandbox may repeat the write until the caller commits
                spool.seek(0)
                self._spool = io.BytesIO(spool.read())

    # Validation.

    def collect(self, specs: Iterable[JobSpec]) -> None:
        """Validate and spool members."""
        remaining = _iterate(specs)
        while chunk := list(islice(remaining, CHUNK_SIZE)):
            self._spool_chunk(chunk)

    async def collect_async(self, specs: Iterable[JobSpec] | AsyncIterable[JobSpec]) -> None:
        """Validate and spool members, yielding to the event loop after each chunk."""
        if not isinstance(specs, AsyncIterable):
            remaining = _iterate(specs)
            while chunk := list(islice(remaining, CHUNK_SIZE)):
                self._spool_chunk(chunk)
                await asyncio.sleep(0)
            return
        chunk = []
        async for spec in specs:
            chunk.append(spec)
            if len(chunk) == CHUNK_SIZE:
                self.collect(chunk)
                chunk = []
                await asyncio.sleep(0)
        self.collect(chunk)

    def set_callbacks(self, **callbacks: JobSpec | None) -> None:
        """Validate the callbacks, which fixes their payloads, retry policies and other options."""
        for name, spec in callbacks.items():
            if spec is not None:
                self._digest.update(f"\0{name}".encode())
                self._plain_digest.update(f"\0{name}".encode())
                self._callbacks[name] = callback_request(self._prepare([self._without_default_expiry(spec)], name))

    def _without_default_expiry(self, spec: JobSpec) -> JobSpec:
        """Exempt a callback from its handler's ``expires``, because the batch would report success without it."""
        if (
            isinstance(spec, JobSpec)
            and spec.expires is OMITTED
            and self._producer._settings_of(spec.handler).expires_us
        ):
            return replace(spec, expires=None)
        return spec

    def _spool_chunk(self, specs: list[JobSpec]) -> None:
        request = self._prepare(specs, "specs")
        if isinstance(request, MergingEnqueueRequest):
            request = replace(request, is_for_batch=True)
        self._first_handler = self._first_handler or request.items[0].handler
        pickle.dump(request, self._spool, pickle.HIGHEST_PROTOCOL)
        self._chunk_count += 1
        self._lacks_tenant = False

    def _prepare(self, specs: list[JobSpec], param: str) -> EnqueueRequest:
        """Build a request as an ordinary enqueue does, including the enqueue middleware."""
        for kind in set(map(type, specs)):
            if not issubclass(kind, JobSpec):
                message = f"{param} takes JobSpec objects, not a {kind.__name__}"
                raise InvalidInput(message, param=param, hint="describe a task's job with task.spec(...)")
        specs = [self._inherit_tenant(spec) for spec in specs]
        with self._producer._enqueue_middleware(specs) as chain:
            self._choose_tenant(specs[0].tenant)
            specs = [self._stabilize_key(self._inherit_tenant(spec)) for spec in specs]
            if (other := next((spec.tenant for spec in specs if spec.tenant != self.tenant), None)) is not None:
                raise InvalidInput(
                    f"the batch belongs to tenant {self.tenant!r}, but a job in {param} belongs to {other!r}",
                    param="tenant",
                    hint="nothing was enqueued; create one batch for each tenant",
                )
            request = self._producer._prepare_jobs(specs, self._allow_unknown, self._connection)
            self._webhook_targets |= webhook_targets(request.items)
            chain.result = created_jobs(request.items) if self._producer.hooks._registered.enqueue else []
        self._digest.update(content := _content_of(request.items))
        if has_encrypted_jobs(request):
            self._has_encrypted_jobs = True
            content = _content_of(decrypted(self._producer._cipher, job) for job in request.items)
        self._plain_digest.update(content)
        policies = {id(item.policy): item.policy for item in request.items}  # hashing a policy is slow
        self._policies.update((policy.version, policy) for policy in policies.values())
        return request

    def _choose_tenant(self, first_tenant: str) -> str:
        """Return the batch's tenant. If it has none yet, use its first job's, or else the inherited one."""
        if self.tenant is None:
            inherited = parent_tenant() if first_tenant is DEFAULT_TENANT else None
            self.tenant, self._is_tenant_inherited = inherited or str(first_tenant), inherited is not None
            self._lacks_tenant = first_tenant is DEFAULT_TENANT and inherited is None
        return self.tenant

    def _inherit_tenant(self, spec: JobSpec) -> JobSpec:
        if self._is_tenant_inherited and spec.tenant is not DEFAULT_TENANT:
            return spec  # the running job's tenant never replaces an explicit "default"
        inherits = spec.tenant == _DEFAULT_TENANT and self.tenant not in (None, _DEFAULT_TENANT)
        return replace(spec, tenant=str(self.tenant)) if inherits else spec

    def _stabilize_key(self, spec: JobSpec) -> JobSpec:
        """Give a keyless job that a running job adds a key that is the same in each attempt, whatever the order.

        Equal jobs are numbered from the latest checkpoint, because the next attempt does not repeat earlier steps.
        """
        if spec.key is not UNIQUE or spec.if_pending or spec.debounce is not None:
            return spec
        if self._is_job_unknown:
            raise InvalidInput(
                "a member that a thread, process or background task adds needs a key, or a retry would add it again",
                param="key",
                hint="give each member a key, or add the members in the job itself",
            )
        if self._adding_job is None:
            return spec
        origin = (self.batch_id, self._adding_job.delivery_id, spec.handler, spec.destination, spec.scope)
        body = canonical_json(earlier_payload(spec.payload), self._producer._early_limit())
        content = identity.derive_id("member", *origin, body, *self._position)
        is_sensitive = spec.sensitive or self._producer._settings_of(spec.handler).is_sensitive
        if is_sensitive or self._adding_job._lease.is_sensitive:
            content = self._producer._cipher.keyed_hash(spec.tenant, content)[:16]  # the key is visible to operators
        self._keyless_counts[content] += 1
        return replace(spec, key=(content.hex(), self._additions.counts[content] + self._keyless_counts[content]))

    def read_position(self) -> None:
        """Read the running job's committed checkpoint, if it has one. Call this before collecting its members."""
        if self._adding_job is not None and (checkpoint := self._adding_job._committed_checkpoint()) is not None:
            self._position = (checkpoint,)

    async def read_position_async(self) -> None:
        """Run :meth:`read_position` without blocking the event loop."""
        if self._adding_job is not None and self._adding_job._uses_checkpoints:
            await self._producer._call_in_thread(self.read_position)

    @property
    def may_follow_rollback(self) -> bool:
        """Whether the running job has added keyless members in a transaction that it may have rolled back."""
        return bool(self._additions.unconfirmed)

    def forget_rolled_back(self, tx: Tx, now: int = 0) -> int:
        """Free the keys of rolled-back members, so that repeating their call gives them the same keys. Returns 0."""
        calls = self._additions.unconfirmed
        while calls and tx.rows(sql("batch_member_find"), calls[-1][:2])[0][0] is None:
            self._additions.counts.subtract(calls.pop()[2])
        return 0

    def detect_rollbacks(self) -> None:
        """Run :meth:`forget_rolled_back` in the caller's transaction, if there is one."""
        self._ledger.lookup_sync(self.forget_rolled_back, self._transaction())

    async def detect_rollbacks_async(self) -> None:
        """Run :meth:`detect_rollbacks` without blocking the event loop."""
        if self._connection is None:
            await self._producer._call_in_thread(self.detect_rollbacks)
        else:
            await self._ledger.lookup_in_async(self.forget_rolled_back, self._connection)

    # Writing.

    def create(self, key: Key | Unique) -> Operation[int]:
        """Return the operation that stores a new batch. It returns 1, or 0 if the batch already exists."""
        tenant = self._choose_tenant(DEFAULT_TENANT)
        own_id = secrets.token_bytes(16) if key is UNIQUE else identity.batch_id(tenant, key)
        key_text = None if key is UNIQUE else identity.key_text(key)
        possible_ids = (
            identity.possible_batch_ids(tenant, key) if key is not UNIQUE and self._ledger.has_legacy_ids else ()
        )
        self.batch_id, digest = identity.to_text(batches.PREFIX, own_id), self._digest.digest()
        legacy_ids = [raw_id for raw_id in possible_ids if raw_id != own_id]
        self._new_batch = BatchToInsert(tenant, key_text, digest, self._callbacks, legacy_ids)

        def operation(tx: Tx, now: int) -> int:
            raw_id = first_stored_id(tx, "batch_find", possible_ids, own_id)
            self.batch_id = identity.to_text(batches.PREFIX, raw_id)
            inserted = tx.rows(sql("batch_insert"), (raw_id, tenant, key_text, self._first_handler, digest, now))
            if not inserted:
                if bytes(batches.get_batch(tx, self.batch_id).digest) not in (digest, self._plain_digest.digest()):
                    raise Conflict(
                        f"batch key {key_text!r} was already used with different members or callbacks",
                        param="key",
                        hint="nothing was enqueued; use a new key for a changed batch",
                    )
                return 0
            if self._lacks_tenant:
                self._refuse_tenants_callbacks(tx)
            (batch,) = inserted[0]
            for name, request in self._callbacks.items():
                tx.run(sql("batch_callback_insert"), (batch, name, request.items[0].handler, dump_request(request)))
            _, newest_seq = self._insert_members(tx, now, batch)
            watch(tx, batch, Awaits.MEMBER_END, newest_seq)
            if not newest_seq:  # the batch is empty, or all of its members existed and may have finished
                settle(self._ledger, tx, now, batch)
            return 1

        return operation

    def _refuse_tenants_callbacks(self, tx: Tx) -> None:
        """Raise if a callback of this empty batch would run for ``default``, although it serves tenants' batches."""
        for handler in (request.items[0].handler for request in self._callbacks.values()):
            if tx.rows(sql("batch_callback_of_tenant"), (handler,)):
                raise InvalidInput(
                    f"the batch has no member to supply its tenant, and callback {handler} runs for several tenants",
                    param="tenant",
                    hint='nothing was enqueued; pass the batch its tenant, or "default" if it has none',
                )

    def extend(self, tx: Tx, now: int) -> int:
        """Add the jobs to the existing batch, and return the number that were not members yet."""
        rows = tx.rows(sql("batch_share"), (identity.from_text(batches.PREFIX, self.batch_id),))
        if not rows:
            raise batches.not_found_error(self.batch_id)
        batch, closed_at, cancelled_at = rows[0]
        if closed_at is not None or cancelled_at is not None:
            raise Conflict(
                f"batch {self.batch_id} {'has ended' if cancelled_at is None else 'was cancelled'}",
                param="batch",
                hint="nothing was enqueued; add members from a running member, or create a new batch",
            )
        return self._insert_members(tx, now, batch)[0]

    def commit(self, operation: Operation[int]) -> int:
        """Run :meth:`create`'s operation or :meth:`extend`, in the caller's transaction if there is one."""
        try:
            return self._commit(operation)
        except Conflict:
            if not self._has_encrypted_jobs:
                raise
        self._matches_plain_jobs = True
        return self._commit(operation)

    def _commit(self, operation: Operation[int]) -> int:
        self._producer._check_webhook_targets(self._webhook_targets)
        with self._producer._rejections:
            connection = self._transaction()
            if request := self._as_one_request(operation, connection):
                ledger = self._ledger
                stored = ledger.submit(request, {}) if connection is None else ledger.submit_in(connection, request)
                if stored is not None:
                    return self._finish(self._result_of(request, stored), is_committed=connection is None)
            self._store_policies()
            if connection is None:
                return self._finish(self._ledger.transact_sync(operation, "enqueue"), is_committed=True)
            return self._finish(self._ledger.run_in(connection, self._in_savepoint(operation)))

    async def commit_async(self, operation: Operation[int]) -> int:
        """Run :meth:`commit` without blocking the event loop."""
        if self._connection is None:  # waiting for a lock must not occupy the ledger threads that a worker needs
            return await self._producer._call_in_thread(self.commit, operation)
        try:
            return await self._commit_async(operation)
        except Conflict:
            if not self._has_encrypted_jobs:
                raise
        self._matches_plain_jobs = True
        return await self._commit_async(operation)

    async def _commit_async(self, operation: Operation[int]) -> int:
        if self._webhook_targets:
            await asyncio.to_thread(self._producer._check_webhook_targets, self._webhook_targets)
        with self._producer._rejections:
            if request := self._as_one_request(operation, self._connection):
                stored = await self._ledger.submit_in_async(self._connection, request)
                if stored is not None:
                    return self._finish(self._result_of(request, stored))
            await asyncio.to_thread(self._store_policies)
            return self._finish(await self._ledger.run_in_async(self._connection, self._in_savepoint(operation)))

    def _transaction(self) -> Any:
        """Return the connection of the caller's transaction, or None."""
        return self._producer._transaction_to_join() if self._connection is None else self._connection

    def _as_one_request(self, operation: Operation[int], connection: Any) -> BatchRequest | None:
        """Return the request that has the operation's effect, or None if the operation itself must run."""
        is_write = (self._new_batch is not None and not self._lacks_tenant) or operation == self.extend
        if not is_write or not opening.is_postgres(self._producer.url) or current_dry_run() is not None:
            return None
        if self._matches_plain_jobs:
            return None
        if self._chunk_count > 1 and (connection is None or self._spool.tell() > _MAX_JOINED_MIB * MIB):
            return None
        items = [item for request in self._requests() for item in request.items]
        path, producer = self._producer._path_of(self._connection), self._producer._producer_name
        return BatchRequest(
            path=path,
            producer=producer,
            batch_id=identity.from_text(batches.PREFIX, self.batch_id),
            members=MergingEnqueueRequest(path, producer, items, is_for_batch=True),
            new_batch=self._new_batch,
        )

    def _result_of(self, request: BatchRequest, stored: BatchWriteResult) -> int:
        """Return the value that the request's operation would have returned, or raise its error."""
        if stored.results:
            self._note_results(stored.number, request.members.items, stored.results)
        return stored.added_count if request.new_batch is None else int(stored.is_new)

    def _note_results(self, batch: int, items: Sequence[NewDelivery], results: Sequence[EnqueueResult]) -> None:
        """Raise for a conflict or a full queue. Otherwise, keep the results that :meth:`_finish` needs."""
        if any(result.decided is not AcceptResult.CREATED for result in results):
            to_jobs(items, results)
        for item, result in zip(items, results, strict=True):
            if result.decided is AcceptResult.CREATED and item.merge is None:  # a merged job can be replaced
                self._new_member = (batch, result.delivery_id)
            if tracing.active is not None:
                self._traced.append((item.handler, result))

    def _store_policies(self) -> None:
        """Commit new retry policies first. On PostgreSQL, an uncommitted one would block other producers."""
        if opening.is_postgres(self._producer.url) and current_dry_run() is None:
            rows = [(version, policy.spec()) for version, policy in sorted(self._policies.items())]
            self._ledger.transact_sync(lambda tx, now: tx.many(sql("policy_insert"), rows), "policy")

    def _in_savepoint(self, operation: Operation[int]) -> Operation[int]:
        """Wrap an operation for the caller's transaction, which stays usable after an error and wakes the workers."""

        def run(tx: Tx, now: int) -> int:
            with tx.savepoint():
                result = operation(tx, now)
            if tx.dialect == "postgres" and PostgresUrl.parse(self._producer.url).notify:
                tx.rows(sql("batch_notify"))
            return result

        return run

    def _finish(self, result: int, *, is_committed: bool = False) -> int:
        self._additions.counts.update(self._keyless_counts)
        if self._keyless_counts and self._new_member is not None and not is_committed:
            self._additions.unconfirmed.append((*self._new_member, self._keyless_counts))
        if tracing.active is not None and self._traced:
            tracing.active.accepted(self._traced, self._started_ns)
        return result

    def _requests(self) -> Iterator[EnqueueRequest]:
        self._spool.seek(0)
        for _ in range(self._chunk_count):
            yield pickle.load(self._spool)  # noqa: S301 - this object wrote the file, which has no name

    def _insert_members(self, tx: Tx, now: int, batch: int) -> tuple[int, int]:
        """Enqueue the jobs as members. Return the number of new members, and the last new job's seq or 0."""
        added_count = newest_seq = 0
        enqueued: Counter[tuple[str, str]] = Counter()
        self._traced.clear()
        for request in self._requests():
            if self._matches_plain_jobs:
                request = match_plain_jobs(self._producer._cipher, request, tx)
            results = self._ledger.submit_own(tx, now, request)
            pairs = list(zip(request.items, results, strict=True))
            created = [(item, result) for item, result in pairs if result.decided is AcceptResult.CREATED]
            _check_total_depth(results, enqueued)
            self._note_results(batch, request.items, results)
            added_count += add_members(tx, batch, pairs)
            newest_seq = max([newest_seq, *(result.seq for _, result in created)])
            for kind in ("tenant", "handler", "destination"):
                enqueued.update((kind, getattr(item, kind)) for item, _ in created)
        return added_count, newest_seq


def _content_of(jobs: Iterable[NewDelivery]) -> bytes:
    return b"".join([job.handler.encode() + earlier_payload_hash(job) for job in jobs])


def _open_spool() -> IO[bytes]:
    """Return a file that moves to disk when it grows, unless no directory is writable, as in a read-only container."""
    try:
        return tempfile.SpooledTemporaryFile(MIB, dir=tempfile.gettempdir())
    except FileNotFoundError:
        return io.BytesIO()


def _iterate(specs: Iterable[JobSpec]) -> Iterator[JobSpec]:
    if not isinstance(specs, Iterable):
        raise InvalidInput(f"specs must be an iterable of JobSpec objects, not a {type(specs).__name__}", param="specs")
    return iter(specs)


def _check_total_depth(results: Sequence[EnqueueResult], enqueued: Counter[tuple[str, str]]) -> None:
    """Raise an error without a retry time if this chunk and the earlier ones alone exceed a queue depth limit."""
    if (refusal := results[0].refusal) is not None:
        earlier_count = enqueued[refusal.gate.kind.label, refusal.gate.name]
        if (needed := earlier_count + refusal.needed) > refusal.ceiling:
            waiting = max(0, refusal.waiting - earlier_count)
            raise queue_full_error(refusal._replace(waiting=waiting, needed=needed, room_us=None), "enqueued")

"""Routes for creating and extending batches. Each request is atomic."""

from dataclasses import dataclass
from typing import Final

from redrive.access.declaration import BY_TENANT, Operation
from redrive.api.errors import non_idempotent_write
from redrive.api.route import ApiRoute
from redrive.api.routes.work import convert_each, idempotency_key, job_converter
from redrive.api.submissions import NewBatch, NewJob, NewMembers
from redrive.domain.actor import DEFAULT_TENANT, Role
from redrive.errors import InvalidInput
from redrive.jobs.producer.job_spec import JobSpec
from redrive.wire.caller import Caller


@dataclass(frozen=True, slots=True)
class CreatedBatch:
    """The result of creating a batch."""

    batch: str
    tenant: str
    created: bool


def create_batch(caller: Caller, given: NewBatch) -> CreatedBatch:
    """Create a batch.

    Repeating a key returns the original batch. If the members or callbacks differ, the API returns 409 and enqueues
    nothing. The batch has the tenant of its jobs, unless `tenant` names one other than `default`. A batch without
    jobs needs `tenant` once its callback has served a tenant.
    """
    to_spec = job_converter(caller)

    def to_callback(job: NewJob | None, name: str) -> JobSpec | None:
        if job is not None and job.tenant == "default" and given.tenant is DEFAULT_TENANT:
            job = job.model_copy(update={"tenant": DEFAULT_TENANT})  # the library then refuses an empty batch
        try:
            return None if job is None else to_spec(job)
        except InvalidInput as exc:
            exc.param = f"{name}.{exc.param}"
            raise

    with non_idempotent_write(repeatable=not given.unique):
        batch = caller.app.batch(
            convert_each(given.jobs, "jobs", to_spec),
            on_success=to_callback(given.on_success, "on_success"),
            on_complete=to_callback(given.on_complete, "on_complete"),
            key=idempotency_key(given.key, given.unique, "key"),
            tenant=None if given.tenant == "default" else given.tenant,
            allow_unknown=given.allow_unknown,
        )
    return CreatedBatch(batch.id, batch.tenant, batch.created)


@dataclass(frozen=True, slots=True)
class AddedMembers:
    """The number of jobs that were not members of the batch already."""

    added: int


def add_batch_members(caller: Caller, given: NewMembers) -> AddedMembers:
    """Add members to a batch.

    If the batch has ended or was cancelled, the API returns 409 and enqueues nothing.
    """
    app = caller.app
    app.batches.members(given.batch, limit=1, actor=caller.actor)  # raises unless the caller may see the batch
    specs = convert_each(given.jobs, "jobs", job_converter(caller))
    with non_idempotent_write(repeatable=not any(job.unique for job in given.jobs)):
        return AddedMembers(app.get_batch(given.batch.strip()).add(specs, allow_unknown=given.allow_unknown))


ROUTES: Final = (
    ApiRoute("POST", "/batches", create_batch, Operation(Role.OPERATOR, "enqueue jobs", BY_TENANT)),
    ApiRoute(
        "POST", "/batches/{batch}/members", add_batch_members, Operation(Role.OPERATOR, "enqueue jobs", BY_TENANT)
    ),
)

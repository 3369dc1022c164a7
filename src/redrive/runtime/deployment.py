"""Tells the ledger what an application declares, and forgets the declarations of one that is gone."""

from collections.abc import Callable, Collection
from typing import Any, Final

from redrive.domain.actor import Role, require_permission
from redrive.domain.handlers import CLEANUP, SWEEPS, WEBHOOK
from redrive.domain.ports import LIVE_US
from redrive.domain.signals import Snooze
from redrive.domain.values import DEFAULT_APPLICATION, check_reason, check_slug
from redrive.errors import Conflict, NotFound
from redrive.ledger.base import Ledger
from redrive.ledger.statements import sql
from redrive.ledger.tables import deployments, handlers, schedules
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.deployments import Deployment
from redrive.ledger.tables.subscriptions import read_catalog
from redrive.ledger.tx import Tx
from redrive.runtime.collisions import refuse_collisions, refuse_queues, without_catalog
lazy from redrive.brokers.ownership import define_queue
lazy from redrive.endpoints import upkeep
lazy from redrive.operations.limits.service import dump_limits
lazy from redrive.runtime.internals import AppInternals
lazy from redrive.webhooks.endpoint_template import parse_stored_template

CELERY_PREFIXES: Final = ("celery.", "redrive.celery.")
"""Prefixes of the handlers that every Celery application has. Their jobs belong to the task that they name."""
_MAX_HANDOVER_S: Final = 60


def describe_deployment(app: AppInternals, *, is_worker: bool = True) -> Deployment:
    """Return what the application's workers declare, or the part that also applies without workers."""
    digests = {name: schedules.deployment_digest(schedule) for name, schedule in app.known_schedules.items()}
    names = _worker_names(app) if is_worker else {}
    names["service"] = {name: service.digest() for name, service in (app.services or {}).items()}
    names["queue"] = _define_queues(app)
    names["capture"] = {name: app.name for name, queue in app.queues.items() if queue.kind == "celery"}
    if (template := app.endpoint_template) is not None and template.event_types is not None:
        names["catalog"] = {"event_types": len(template.catalog)}
    return Deployment(
        app.name,
        deployments.own_handlers(app.job_handlers),
        digests if is_worker else None,
        app.retention if app.has_explicit_retention else None,
        None if template is None else template._spec,
        {kind: definitions for kind, definitions in names.items() if definitions},
    )


def _define_queues(app: AppInternals) -> dict[str, Any]:
    return {name: define_queue(queue) for name, queue in app.queues.items()}


def _worker_names(app: AppInternals) -> dict[str, dict[str, Any]]:
    """Return the names that only workers declare. Code cannot be compared, so its definition is its application."""
    names = {"limit": dump_limits(app.limits)}
    if app.name == DEFAULT_APPLICATION:  # its handlers and policies collide with none
        return names
    jobs = {name: job for name, job in app.job_handlers.items() if not app.worker_settings._excludes(name)}
    shared = {WEBHOOK, *SWEEPS, *(queue.handler for queue in app.queues.values())}
    own = [name for name, job in jobs.items() if not (job.is_dispatcher or name.startswith(CELERY_PREFIXES))]
    names["handler"] = {name: app.name for name in own if name not in shared}
    if CLEANUP in jobs:
        names["cleanup policy"] = dict.fromkeys(app.cleanup_policies.known.configured, app.name)
    return names


def start_deployment(app: AppInternals, *, is_burst: bool) -> None:
    """Record a starting worker's deployment and claim its schedules, or raise :class:`ConfigError`. Blocks."""
    own = describe_deployment(app)

    def write(tx: Tx, now: int) -> None:
        deployments.lock(tx, now)
        for schedule in refuse_collisions(tx, now, own, app.known_schedules):
            # Its position stays, so no run is lost or repeated.
            state = schedules.lock_or_insert(tx, now, schedule)
            schedules.save_progress(tx, state.defined_as(schedule)._replace(application=own.application))
        _record(tx, now, own, is_burst=is_burst)

    app.ledger.transact_sync(write, "maintenance")


def refresh_deployment(ledger: Ledger, own: Deployment, worker: int) -> None:
    """Record that a registered worker is running a deployment, and replace the settings of lost workers. Blocks."""

    def write(tx: Tx, now: int) -> None:
        deployments.lock(tx, now)
        tx.run(sql("deployment_set_worker"), (worker, _record(tx, now, own)))
        handlers.apply_declarations(tx, now)
        for (spec,) in tx.rows(sql("deployment_template"), (now - LIVE_US,)):
            upkeep.store_template(tx, now, parse_stored_template(spec))

    ledger.transact_sync(write, "maintenance")


def declare_application(app: AppInternals, ledger: Ledger) -> None:
    """Record what applies before or without the application's workers, or raise :class:`ConfigError`. Blocks.

    For example, SQL can then publish a new event type. Without a name, only the endpoint template is recorded.
    """
    own = describe_deployment(app, is_worker=False)
    if app.name == DEFAULT_APPLICATION:
        own = own._replace(retention=None, names={})

    def write(tx: Tx, now: int) -> None:
        deployments.lock(tx, now)
        refuse_collisions(tx, now, own, {})
        _record(tx, now, own)

    ledger.transact_sync(write, "operator")


def check_queues(app: AppInternals, names: Collection[str]) -> None:
    """Raise :class:`ConfigError` if one of the named queues belongs to another application. Only reads, and blocks."""
    if names:
        own, now = Deployment(app.name, frozenset(), names={"queue": _define_queues(app)}), app.ledger.estimate()
        stored = app.ledger.lookup_sync(lambda tx: deployments.list_deployments(tx, now))
        refuse_queues(own, names, deployments.unreplaced(stored, now))


def leave_to_owner(ledger: Ledger, application: str, fence: int, is_owner: Callable[[Deployment], bool]) -> None:
    """Snooze a job of a handler that every application has, if another one than ``application`` owns it. Blocks.

    The delay grows with the job's claims (``fence``), because the owner may have no running worker.
    """
    if any(map(is_owner, ledger.read_sync(lambda tx: deployments.list_others(tx, ledger.estimate(), application)))):
        raise Snooze(min(fence, _MAX_HANDOVER_S))


def forget_application(ledger: Ledger, name: str, *, actor: str, reason: str) -> list[str]:
    """Delete an application's declarations, and return the schedules that any application can now claim.

    Of the default application, only the deployments without a running worker are deleted.
    """
    require_permission(actor, Role.ADMIN, "forget an application", None)
    check_slug(name, "name")
    check_reason(reason)

    def write(tx: Tx, now: int) -> list[str]:
        deployments.lock(tx, now)
        stored = deployments.list_deployments(tx, now)
        if not (own := [entry for entry in stored if entry.application == name]):
            names = ", ".join(sorted({entry.application for entry in stored})) or "none"
            raise NotFound(f"the ledger has no application {name!r}", param="name", hint=f"its applications: {names}")
        running = [entry for entry in own if entry.is_running]
        if running and (name != DEFAULT_APPLICATION or running == own):
            hint = "stop them first; to find them, run: redrive worker list"
            raise Conflict(f"workers of application {name} are running", param="name", hint=hint)
        deployments.delete(tx, (entry for entry in own if not entry.is_running))
        released = [] if running else sorted(row[0] for row in tx.rows(sql("schedules_release"), (name,)))
        _store_catalog(tx, now)
        append_audit(tx, now, actor, "ledger.application_forgotten", "ledger", reason, before=name)
        return released

    return ledger.transact_sync(write, "operator")


def _record(tx: Tx, now: int, own: Deployment, *, is_burst: bool = False) -> str:
    digest = deployments.record(tx, now, own, is_burst=is_burst)
    _store_catalog(tx, now)
    return digest


def _store_catalog(tx: Tx, now: int) -> None:
    current = deployments.unreplaced(deployments.list_deployments(tx, now), now)
    if without_catalog(current) and not read_catalog(tx):
        return  # the first catalog would stop that application's events
    if specs := [entry.template for entry in sorted(current, key=lambda entry: entry.number) if entry.template]:
        upkeep.merge_catalogs(tx, now, specs)

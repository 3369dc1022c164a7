"""Tells the ledger what an application declares, and forgets the declarations of one that is gone."""

from typing import Final

from redrive.domain.actor import Role, require_permission
from redrive.domain.ports import LIVE_US
from redrive.domain.schedule import Schedule
from redrive.domain.values import DEFAULT_APPLICATION, check_reason, check_slug
from redrive.errors import ConfigError, Conflict, NotFound
from redrive.ledger.base import Ledger
from redrive.ledger.statements import sql
from redrive.ledger.tables import deployments, handlers, schedules
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.deployments import Deployment
from redrive.ledger.tx import Tx
lazy from redrive.endpoints import upkeep
lazy from redrive.runtime.internals import AppInternals
lazy from redrive.webhooks.endpoint_template import parse_stored_template

_SET_NAMES: Final = 'give each application its own name, as in Redrive(name="billing"), and its own schedule names'


def describe_deployment(app: AppInternals) -> Deployment:
    """Return what the application's workers declare."""
    return Deployment(
        app.name,
        deployments.own_handlers(app.job_handlers),
        {name: schedules.deployment_digest(schedule) for name, schedule in app.known_schedules.items()},
        app.retention if app.has_explicit_retention else None,
        None if app.endpoint_template is None else app.endpoint_template._spec,
    )


def start_deployment(app: AppInternals, *, is_burst: bool) -> None:
    """Record a starting worker's deployment and claim its schedules, or raise :class:`ConfigError`. Blocks."""
    own = describe_deployment(app)

    def write(tx: Tx, now: int) -> None:
        deployments.lock(tx, now)
        others = deployments.unreplaced(deployments.list_deployments(tx, now), now)
        states = {state.name: state for state in schedules.list_schedules(tx, now)}
        for name, schedule in sorted(app.known_schedules.items()):
            _refuse_unnamed_collision(own, name, others)
            if name not in states or states[name].application != own.application:
                _claim_schedule(tx, now, own.application, schedule)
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


def declare_catalog(app: AppInternals) -> None:
    """Store the application's event catalog, so that SQL can publish a new type before a worker with it starts."""
    own = describe_deployment(app)._replace(schedules=None, retention=None)

    def write(tx: Tx, now: int) -> None:
        deployments.lock(tx, now)
        _record(tx, now, own)

    app.ledger.transact_sync(write, "operator")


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
    if specs := [entry.template for entry in sorted(current, key=lambda entry: entry.number) if entry.template]:
        upkeep.merge_catalogs(tx, now, specs)


def _claim_schedule(tx: Tx, now: int, application: str, schedule: Schedule) -> None:
    """Make a schedule the application's own. Its position stays, so no run is lost or repeated.

    An identical schedule of the default application passes to a named one, and the workers from before the naming can
    still run it.
    """
    state = schedules.lock_or_insert(tx, now, schedule)
    owner = state.application or application
    is_identical = state.definition == schedules.definition_digest(schedule)
    if owner != application and not (is_identical and DEFAULT_APPLICATION in (owner, application)):
        raise _collision_error(schedule.name, f"application {owner}", owner)
    if state.application in (None, DEFAULT_APPLICATION):
        schedules.save_progress(tx, state.defined_as(schedule)._replace(application=application))


def _refuse_unnamed_collision(own: Deployment, schedule: str, others: list[Deployment]) -> None:
    """Refuse a schedule that an unnamed application defines differently, if that has none of our handlers."""
    digest = (own.schedules or {})[schedule]
    for other in others:
        is_unnamed = own.application == other.application == DEFAULT_APPLICATION
        is_different = (other.schedules or {}).get(schedule, digest) != digest
        if is_unnamed and is_different and own.handlers.isdisjoint(other.handlers):
            owner = f"another application without a name, which has handler {min(other.handlers)}"
            raise _collision_error(schedule, owner, DEFAULT_APPLICATION)


def _collision_error(schedule: str, owner: str, owner_name: str) -> ConfigError:
    return ConfigError(
        f"schedule {schedule!r} belongs to {owner}",
        param="schedules",
        hint=f"{_SET_NAMES}; only if that is an earlier version of this application, stop its workers and run: "
        f"redrive ledger forget-application {owner_name} --reason renamed",
    )

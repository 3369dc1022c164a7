"""Refuses an application whose declarations collide with those of another one in the ledger.

Apart from its schedules, the default application collides with none, so naming an application is a normal deploy.
"""

from collections.abc import Mapping, Sequence
from typing import Final

from redrive.domain.schedule import Schedule
from redrive.domain.values import DEFAULT_APPLICATION
from redrive.errors import ConfigError
from redrive.ledger.tables import deployments, schedules
from redrive.ledger.tables.deployments import Deployment
from redrive.ledger.tables.subscriptions import read_catalog
from redrive.ledger.tx import Tx

_HINTS: Final = {
    "capture": "give each application's capture its own name, as in capture(celery_app, app, name=...)",
    "handler": "if each application must run its own jobs, rename it here, or use separate ledgers; if one may run "
    "the jobs of both, as for a library's task, add it to exclude_handler in the other's configuration; to move it, "
    "first deploy {owner} without it, and its jobs wait",
    "queue": "the two addresses differ, so give this queue another name in [queues], and set queue to its name on the "
    "broker",
    "service": "the two definitions differ, so rename it, or declare it in only one application",
    "cleanup policy": "rename it here, or to move it, first deploy {owner} without it",
    "schedule": 'give each application its own name, as in Redrive(name="billing"), and its own schedule names; to '
    "move it, first deploy {owner} without it",
}
"""The kinds of name that cannot have two definitions."""
_FORGET: Final = (
    "; only if {owner} is retired or is this application's former name, stop its workers and run: "
    "redrive ledger forget-application {owner} --reason renamed"
)


def refuse_collisions(tx: Tx, now: int, own: Deployment, defined: Mapping[str, Schedule]) -> list[Schedule]:
    """Raise :class:`ConfigError` for a collision, or return those ``defined`` schedules that pass to ``own``."""
    current = deployments.unreplaced(deployments.list_deployments(tx, now), now)
    if own.application != DEFAULT_APPLICATION:
        for other in current:
            if other.application not in (own.application, DEFAULT_APPLICATION):
                _refuse_names(own, other)
        _refuse_partial_catalog(own, current, is_in_effect=bool(read_catalog(tx)))
    states = {state.name: state for state in schedules.list_schedules(tx, now)}
    claimed = []
    for name, schedule in sorted(defined.items()):
        _refuse_unnamed_schedule(own, name, current)
        state = states.get(name)
        if state is not None and state.application == own.application:
            continue
        if state is None or state.application is None or schedules.is_removed(tx, now, state):
            claimed.append(schedule)
            continue
        # Once an application is named, its workers from before the naming can still run an identical schedule.
        is_identical = state.definition == schedules.definition_digest(schedule)
        if not (is_identical and DEFAULT_APPLICATION in (state.application, own.application)):
            raise _collision_error("schedule", name, state.application)
        if state.application == DEFAULT_APPLICATION:
            claimed.append(schedule)
    return claimed


def without_catalog(current: Sequence[Deployment]) -> set[str]:
    """Return the named applications that declare no event catalog, not even an empty one."""
    declaring = {entry.application for entry in current if "catalog" in entry.names}
    return {entry.application for entry in current} - declaring - {DEFAULT_APPLICATION}


def _refuse_names(own: Deployment, other: Deployment) -> None:
    """Refuse a name with two definitions. A definition is None if its process cannot resolve an address."""
    for kind in _HINTS:
        for name, definition in sorted(own.names.get(kind, {}).items()):
            if definition is not None and other.names.get(kind, {}).get(name) not in (None, definition):
                raise _collision_error(kind, name, other.application)


def _refuse_partial_catalog(own: Deployment, current: Sequence[Deployment], *, is_in_effect: bool) -> None:
    """Refuse a worker with the first catalog, or a later application without one: endpoints get only listed types."""
    others = [entry for entry in current if entry.application not in (own.application, DEFAULT_APPLICATION)]
    if is_in_effect:
        # Another process may not have imported the catalog that the application's earlier ones have declared.
        earlier = [entry for entry in current if entry.application == own.application and own.schedules is None]
        listing, lacking = others, without_catalog([own, *earlier])
    else:  # `redrive init` may record a catalog, so that two applications can introduce theirs together
        listing, lacking = [own] if own.schedules is not None else [], without_catalog(others)
    owners = [entry.application for entry in listing if entry.names.get("catalog", {}).get("event_types")]
    if owners and lacking:
        name = min(lacking)
        raise ConfigError(
            f"the event catalog of application {min(owners)} would stop the events of {name}, which has no catalog",
            param="endpoint_template",
            hint=f"set endpoint_template.event_types in {name}, to [] if it sends nothing to customers' endpoints, "
            "and then run `redrive init` in that application"
            f"{_FORGET.format(owner=min(owners) if is_in_effect else name)}",
        )


def _refuse_unnamed_schedule(own: Deployment, schedule: str, others: Sequence[Deployment]) -> None:
    """Refuse a schedule that an unnamed application defines differently, if that has none of our handlers."""
    digest = (own.schedules or {})[schedule]
    for other in others:
        is_unnamed = own.application == other.application == DEFAULT_APPLICATION
        is_different = (other.schedules or {}).get(schedule, digest) != digest
        if is_unnamed and is_different and own.handlers.isdisjoint(other.handlers):
            detail = f" (another application without a name, which has handler {min(other.handlers)})"
            raise _collision_error("schedule", schedule, DEFAULT_APPLICATION, detail)


def _collision_error(kind: str, name: str, owner: str, detail: str = "") -> ConfigError:
    message = f"{kind} {name!r} belongs to application {owner}{detail}"
    return ConfigError(message, param="name", hint=(_HINTS[kind] + _FORGET).format(owner=owner))

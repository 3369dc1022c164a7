"""Refuses an application whose declarations collide with those of another one in the ledger.

The default application collides with another only if they define a schedule or queue differently, so naming an
application is a normal deploy.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from redrive.domain.handlers import QUEUE_PREFIX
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
    "service": "the two definitions differ, so rename it, or declare it in only one application",
    "cleanup policy": "rename it here, or to move it, first deploy {owner} without it",
    "schedule": 'give each application its own name, as in Redrive(name="billing"), and its own schedule names; to '
    "move it, first deploy {owner} without it",
}
"""The kinds of name that cannot have two definitions."""
_QUEUE_HINTS: Final = {
    "name": "give each application its own name, as in Redrive(name=...), and its own names in [queues]; drain a queue "
    "before you rename its table, and set queue to keep its name on the broker; to move it, first deploy {owner} "
    "without it",
    "source": "each would get only some of the messages, so give each application its own queue on the broker, or on "
    "Redis its own group",
    "dead": "an import takes all its messages, so give each application its own dead-letter queue; if this one only "
    "sends, remove dead and import",
}
_QUEUE_PARTS: Final = {"source": "consumes a broker queue", "dead": "has a dead-letter queue"}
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
    refuse_queues(own, own.names.get("queue", ()), current)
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


def refuse_queues(own: Deployment, names: Iterable[str], current: Sequence[Deployment]) -> None:
    """Raise :class:`ConfigError` if another application has a queue's name, source or dead-letter queue.

    The ledger keeps a queue's messages, health and imports by name, but each worker handles them with its own
    configuration. A queue therefore belongs to one application.
    """
    for other in current:
        for name in sorted(names):
            if _is_rival(own, other, name, current) and (part := _find_shared_part(own, other, name)):
                subject = "" if part == "name" else f" {_QUEUE_PARTS[part]} that"
                detail = " (another application without a name)" if other.application == own.application else ""
                raise ConfigError(
                    f"queue {name!r}{subject} belongs to application {other.application}{detail}",
                    param="queues",
                    hint=(_QUEUE_HINTS[part] + _FORGET).format(owner=other.application),
                )


def _is_rival(own: Deployment, other: Deployment, queue: str, current: Sequence[Deployment]) -> bool:
    """Return whether ``other`` can own a queue that ``own`` declares, instead of being a version of ``own``."""
    if other.application != DEFAULT_APPLICATION:
        return other.application != own.application
    if own.application != DEFAULT_APPLICATION:  # once it has passed to us, our former name must not pin the queue
        versions = [entry for entry in current if entry.application == own.application]
        return other.is_running or all(queue not in entry.names.get("queue", ()) for entry in versions)
    ours, theirs = ({name for name in entry.handlers if not name.startswith(QUEUE_PREFIX)} for entry in (own, other))
    return other.is_running and own.schedules is not None and bool(ours and theirs) and ours.isdisjoint(theirs)


def _find_shared_part(own: Deployment, other: Deployment, name: str) -> str | None:
    """Return the key in ``_QUEUE_HINTS`` of the part of our queue that ``other`` also has."""
    queue, their_queues = own.names["queue"][name], other.names.get("queue", {})
    if (namesake := their_queues.get(name)) is not None:
        # The default application may be the other one before it had a name.
        is_identical = all(queue[part] == namesake[part] for part in queue if part in namesake)
        if not (is_identical and DEFAULT_APPLICATION in (own.application, other.application)):
            return "name"
    for part in _QUEUE_PARTS:
        is_new = part in queue and part not in (namesake or ())
        if is_new and any(queue[part] == theirs.get(part) for theirs in their_queues.values()):
            return part
    return None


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

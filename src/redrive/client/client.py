"""``Client``: what an application does with its ledger, done over the API."""

from __future__ import annotations

import base64
import secrets
import time
from collections.abc import Iterable, Mapping
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, Any, Final, Self

from redrive.client.http import Http
from redrive.domain.identity import UNIQUE, Key, Unique
from redrive.domain.key_json import write_key
from redrive.domain.policy import Policy
from redrive.domain.values import duration_us
from redrive.producer.job_spec import JobSpec
from redrive.producer.results import Job, Publication

if TYPE_CHECKING:
    from redrive.client.audit import RemoteAudit
    from redrive.client.destinations import RemoteDestinations
    from redrive.client.gates import RemoteLimits, RemoteSchedules
    from redrive.client.insight import RemoteHistory, RemoteInsight
    from redrive.client.operations import RemoteOperations
    from redrive.client.recovery import RemoteLetters, RemotePlans, RemoteReleases
    from redrive.client.sweeps import RemoteSweeps
    from redrive.doctor.diagnosis import Diagnosis
    from redrive.webhooks.publish import Event

_TIMES: Final = ("max_age", "base", "cap", "floor", "retry_after_cap")


class Client:
    """Calls are those of :class:`~redrive.Redrive`, and return and raise the same.

    ``url`` is where the API's server is, without ``/api/v1``. Work of the tenant ``default`` is the token's own
    tenant's, if the token is for one. Each exchange may take ``timeout_s`` seconds; what the server refuses for the
    moment is tried again for ``patience_s``. Usable from any thread.
    """

    def __init__(self, url: str, token: str, *, timeout_s: float = 30.0, patience_s: float = 30.0) -> None:
        self._http = Http(url, token, timeout_s, patience_s)
        self.ledger = RemoteClock(self._http.where)

    def close(self) -> None:
        """Close its connections. It can be used again afterwards."""
        self._http.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc: object) -> None:
        self.close()

    # Work.

    def publish(
        self,
        event_type: str,
        payload: Any,
        *,
        event_id: Key | Unique,
        tenant: str = "default",
        scope: str | None = None,
        content_type: str = "application/json",
        occurred_at: datetime | None = None,
    ) -> Publication:
        """Publish one event. A lost answer is asked for again: publishing twice is once."""
        from redrive.webhooks.publish import Event

        return self.publish_many([Event(event_type, payload, event_id, tenant, scope, content_type, occurred_at)])[0]

    def publish_many(self, events: Iterable[Event]) -> list[Publication]:
        """Publish up to 500 events: all of them, or, on any error or conflict, none."""
        made = self._http.post("/events", {"events": [_event(one) for one in events]}, repeat=True)
        return [Publication(one["event"], one["created"], tuple(one["deliveries"])) for one in made["items"]]

    def enqueue(
        self,
        handler: str,
        payload: Any = None,
        *,
        key: Key | Unique,
        tenant: str = "default",
        scope: str | None = None,
        destination: str = "",
        delay: float | timedelta | str | None = None,
        at: datetime | None = None,
        priority: int = 2,
        policy: Policy | None = None,
        allow_unknown: bool = False,
    ) -> Job:
        """Enqueue one job for a handler of the server's application; for another's with ``allow_unknown``."""
        spec = JobSpec(handler, payload, key, tenant, scope, destination, delay, at, priority, policy)
        return self.enqueue_many([spec], allow_unknown=allow_unknown)[0]

    def enqueue_many(self, specs: Iterable[JobSpec], *, allow_unknown: bool = False) -> list[Job]:
        """Enqueue up to 500 jobs: all of them, or, on any error or conflict, none."""
        body = {"jobs": [_job(one) for one in specs], "allow_unknown": allow_unknown}
        made = self._http.post("/jobs", body, repeat=True)
        return [Job(one["delivery"], one["created"]) for one in made["items"]]

    # What operators use.

    @property
    def operations(self) -> RemoteOperations:
        """Deliveries and dead letters: search, show, timeline, cancel, count; pauses; what is due, and who works."""
        from redrive.client.operations import RemoteOperations

        return RemoteOperations(self._http)

    @property
    def destinations(self) -> RemoteDestinations:
        """The registry of webhook destinations."""
        from redrive.client.destinations import RemoteDestinations

        return RemoteDestinations(self._http)

    @property
    def plans(self) -> RemotePlans:
        """Bringing dead deliveries back: what is to come back, frozen, and approved where that is needed."""
        from redrive.client.recovery import RemotePlans

        return RemotePlans(self._http)

    @property
    def releases(self) -> RemoteReleases:
        """Bringing dead deliveries back: releasing plans, halting, going on. The server's workers do it."""
        from redrive.client.recovery import RemoteReleases

        return RemoteReleases(self._http)

    @property
    def letters(self) -> RemoteLetters:
        """Dead letters that are not to come back as they are."""
        from redrive.client.recovery import RemoteLetters

        return RemoteLetters(self._http)

    @property
    def limits(self) -> RemoteLimits:
        """What gates permit: set, clear, list."""
        from redrive.client.gates import RemoteLimits

        return RemoteLimits(self._http)

    @property
    def schedules(self) -> RemoteSchedules:
        """What runs at its times: list, history, runs that somebody asks for, pauses."""
        from redrive.client.gates import RemoteSchedules

        return RemoteSchedules(self._http)

    @property
    def sweeps(self) -> RemoteSweeps:
        """Cleanup by the server's retention policies: plan, run, report."""
        from redrive.client.sweeps import RemoteSweeps

        return RemoteSweeps(self._http)

    @property
    def insight(self) -> RemoteInsight:
        """Why nothing happens, and what the fleet did lately."""
        from redrive.client.insight import RemoteInsight

        return RemoteInsight(self._http)

    @property
    def history(self) -> RemoteHistory:
        """Everything that happened to an event, a destination or a redrive."""
        from redrive.client.insight import RemoteHistory

        return RemoteHistory(self._http)

    def examine(self) -> Diagnosis:
        """What never ends among the newest deliveries, and what gives it new attempts."""
        from redrive.client.insight import examined

        return examined(self._http)

    @property
    def audit(self) -> RemoteAudit:
        """Who changed what, why and from where."""
        from redrive.client.audit import RemoteAudit

        return RemoteAudit(self._http)


class RemoteClock:
    """In place of a ledger: the time, as this host has it."""

    def __init__(self, where: str) -> None:
        self.where = where

    def estimate(self) -> int:
        """Now, in microseconds UTC."""
        return time.time_ns() // 1000


def _event(one: Event) -> dict[str, Any]:
    carried: dict[str, Any] = {"payload": one.payload}
    if isinstance(one.payload, str | bytes | bytearray | memoryview):
        body = one.payload.encode() if isinstance(one.payload, str) else bytes(one.payload)
        carried = {"payload_base64": base64.b64encode(body).decode()}
    rest = {"event_type": one.event_type, "event_id": _key(one.event_id), "content_type": one.content_type}
    return _said({**rest, **_whose(one), "occurred_at": _instant(one.occurred_at)}) | carried


def _job(one: JobSpec) -> dict[str, Any]:
    policy = None
    if one.policy is not None:
        policy = {name: getattr(one.policy, name) for name in Policy.__slots__}
        policy |= {name: f"{policy[name]}us" for name in _TIMES}
    when = {"delay": None if one.delay is None else f"{duration_us(one.delay, 'delay')}us", "at": _instant(one.at)}
    rest = {"handler": one.handler, "key": _key(one.key), "destination": one.destination, "priority": one.priority}
    return _said({**rest, **_whose(one), **when, "policy": policy}) | {"payload": one.payload}


def _said(given: Mapping[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in given.items() if value is not None}


def _whose(one: Event | JobSpec) -> dict[str, Any]:
    return {"tenant": None if one.tenant == "default" else one.tenant, "scope": one.scope}


def _key(key: Key | Unique) -> Any:
    """As JSON has it. What has no identity gets one here, so that the request can be repeated."""
    return write_key(secrets.token_bytes(16) if key is UNIQUE else key)


def _instant(at: datetime | None) -> str | None:
    return None if at is None else at.isoformat()

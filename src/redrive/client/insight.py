"""Diagnostics, statistics and timelines over the REST API."""

from collections.abc import Sequence
from datetime import datetime
from typing import Any

from redrive.client.http import Http
from redrive.client.records import decode_record
from redrive.client.remote import RemoteService, remote
from redrive.domain.values import utc_us
from redrive.health.failures.service import Failures
from redrive.health.situation import FailingDestination, HealthLevel, is_incident
from redrive.health.why import Insight
from redrive.ledger.limits.limit_scopes import LimitView
from redrive.ledger.records import TimelineEntry
from redrive.tuning.doctor.diagnosis import Diagnosis, ProblemGroup
from redrive.tuning.doctor.entry import LogEntry, LogStep
from redrive.tuning.doctor.history import AttemptSeries, LoggedDelivery, SeriesReason
from redrive.tuning.doctor.rules import DoctorFinding, Rule


class RemoteInsight(RemoteService):
    """Blocking client for :class:`~redrive.health.why.Insight`, which documents the arguments."""

    health = remote(Insight.health)
    why = remote(Insight.why)
    explain = remote(Insight.explain)
    statistics = remote(Insight.statistics)

    def describe_blocks(self, found: Sequence[LimitView], now: int, *, actor: str = "") -> list[str]:
        """Describe each scope's block or open circuit breaker. The text is empty if it has neither."""
        texts = {
            (item["kind"], item["name"]): item["text"]
            for item in self._http.acting_as(actor).get("/limits/closed")["items"]
        }
        return ["" if view.handler else texts.get((view.kind, view.name), "") for view in found]

    def failing_destinations(self, *, actor: str = "") -> list[FailingDestination]:
        """List failing destinations with waiting deliveries or dead letters from the last day, worst first."""
        return [
            FailingDestination(item["destination"], item["name"], item["since_at"] and _parse_time_us(item["since_at"]))
            for item in self._http.acting_as(actor).get("/overview", lately="24h")["destinations"]
            if is_incident(item["destination"], HealthLevel[item["does"].upper()], item["waits"] + item["dead"])
        ]


class RemoteFailures(RemoteService):
    """Blocking client for :class:`~redrive.health.failures.service.Failures`, which documents the arguments."""

    list = remote(Failures.list)
    get = remote(Failures.get)


class RemoteHistory(RemoteService):
    """Blocking client for :class:`~redrive.operations.show.history.History`, which documents the arguments."""

    def event(self, event_id: str, *, actor: str = "") -> Sequence[TimelineEntry]:
        """Return the combined timeline of an event's deliveries."""
        return self._fetch_timeline(event_id, actor)

    def destination(self, destination_id: str, *, actor: str = "") -> Sequence[TimelineEntry]:
        """Return a destination's timeline of configuration changes, throttling and dead letters."""
        return self._fetch_timeline(destination_id, actor)

    def dead_letters(self, destination_id: str, *, actor: str = "") -> Sequence[TimelineEntry]:
        """Return no entries, because :meth:`destination` already includes dead letters."""
        return ()

    def redrive(self, replay_id: str, *, actor: str = "") -> Sequence[TimelineEntry]:
        """Return a replay's timeline: planning, approval, start, halts and delivery outcomes."""
        return self._fetch_timeline(replay_id, actor)

    def _fetch_timeline(self, subject: str, actor: str) -> Sequence[TimelineEntry]:
        return [
            decode_record(TimelineEntry, item)
            for item in self._http.acting_as(actor).get("/history", subject=subject)["items"]
        ]


def fetch_diagnosis(http: Http) -> Diagnosis:
    """Fetch the server's ``redrive doctor`` report on endless retry loops.

    For each retry budget, the report has the start time and the attempt count, but not the individual attempts.
    """
    document = http.get("/doctor")
    return Diagnosis(
        entries=document["entries"],
        first_at=_parse_time_us(document["first_at"]),
        last_at=_parse_time_us(document["last_at"]),
        deliveries=document["deliveries"],
        attempts=document["attempts"],
        suspects=tuple(map(_decode_suspect, document["suspects"])),
        notes=tuple(document["notes"]),
    )


def _decode_suspect(document: dict[str, Any]) -> ProblemGroup:
    """Decode one problem in the doctor's report: its findings, an example delivery and the totals."""
    findings = tuple(DoctorFinding(Rule(item["rule"]), item["evidence"]) for item in document["findings"])
    delivery = LoggedDelivery(
        document["event"] or "", document["destination"] or "", tuple(map(_decode_budget, document["budgets"]))
    )
    return ProblemGroup(findings, delivery, document["deliveries"], document["attempts"], document["of_destination"])


def _decode_budget(document: dict[str, Any]) -> AttemptSeries:
    """Decode one job's series of attempts under a single retry budget from the doctor's report."""
    job, delivered_at = (
        document["job"],
        None if document["delivered_at"] is None else _parse_time_us(document["delivered_at"]),
    )
    producer, release = document["producer"] or "", document["release"] or ""
    entries = [
        LogEntry(_parse_time_us(document["opened_at"]), job, LogStep.ENQUEUED, producer=producer, release=release)
    ]
    if delivered_at is not None:
        entries.append(LogEntry(delivered_at, job, LogStep.DELIVERED))
    return AttemptSeries(
        job, SeriesReason(document["opened"]), tuple(entries), document["attempts"], 0, None, None, delivered_at
    )


def _parse_time_us(text: str) -> int:
    return utc_us(datetime.fromisoformat(text))

"""Diagnostics, statistics and timelines over the REST API."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Any

from redrive.client.http import Http
from redrive.client.records import record
from redrive.client.remote import RemoteService, remote
from redrive.doctor.diagnosis import Diagnosis, ProblemGroup
from redrive.doctor.entry import LogEntry, LogStep
from redrive.doctor.history import AttemptSeries, LoggedDelivery, SeriesReason
from redrive.doctor.rules import DoctorFinding, Rule
from redrive.domain.values import utc_us
from redrive.insight.situation import FailingDestination, HealthLevel, is_incident
from redrive.insight.why import Insight
from redrive.ledger.limits.gates import GateView
from redrive.ledger.records import TimelineEntry


class RemoteInsight(RemoteService):
    """Blocking client for :class:`~redrive.insight.why.Insight`, which documents the arguments."""

    why = remote(Insight.why)
    explain = remote(Insight.explain)
    statistics = remote(Insight.statistics)

    def describe_blocks(self, found: Sequence[GateView], now: int, *, actor: str = "") -> list[str]:
        """Describe each scope's block or open circuit breaker. The text is empty if it has neither."""
        told = {
            (one["kind"], one["name"]): one["text"]
            for one in self._http.acting_as(actor).get("/limits/closed")["items"]
        }
        return [told.get((view.kind, view.name), "") for view in found]

    def failing_destinations(self, *, actor: str = "") -> list[FailingDestination]:
        """List failing destinations with waiting deliveries or dead letters from the last day, worst first."""
        return [
            FailingDestination(one["destination"], one["name"], one["since_at"] and _at(one["since_at"]))
            for one in self._http.acting_as(actor).get("/overview", lately="24h")["destinations"]
            if is_incident(one["destination"], HealthLevel[one["does"].upper()], one["waits"] + one["dead"])
        ]


class RemoteHistory(RemoteService):
    """Blocking client for :class:`~redrive.operations.history.History`, which documents the arguments."""

    def event(self, event_id: str, *, actor: str = "") -> Sequence[TimelineEntry]:
        """Return the combined timeline of an event's deliveries."""
        return self._of(event_id, actor)

    def destination(self, destination_id: str, *, actor: str = "") -> Sequence[TimelineEntry]:
        """Return a destination's timeline of configuration changes, throttling and dead letters."""
        return self._of(destination_id, actor)

    def dead_letters(self, destination_id: str, *, actor: str = "") -> Sequence[TimelineEntry]:
        """Return no entries, because :meth:`destination` already includes dead letters."""
        return ()

    def redrive(self, redrive_id: str, *, actor: str = "") -> Sequence[TimelineEntry]:
        """Return a replay's timeline: planning, approval, start, halts and delivery outcomes."""
        return self._of(redrive_id, actor)

    def _of(self, subject: str, actor: str) -> Sequence[TimelineEntry]:
        return [
            record(TimelineEntry, one) for one in self._http.acting_as(actor).get("/history", subject=subject)["items"]
        ]


def examined(http: Http) -> Diagnosis:
    """Fetch the server's ``redrive doctor`` report on endless retry loops.

    For each retry budget, the report has the start time and the attempt count, but not the individual attempts.
    """
    shown = http.get("/doctor")
    return Diagnosis(
        entries=shown["entries"],
        first_at=_at(shown["first_at"]),
        last_at=_at(shown["last_at"]),
        deliveries=shown["deliveries"],
        attempts=shown["attempts"],
        suspects=tuple(map(_suspect, shown["suspects"])),
        notes=tuple(shown["notes"]),
    )


def _suspect(shown: dict[str, Any]) -> ProblemGroup:
    findings = tuple(DoctorFinding(Rule(one["rule"]), one["evidence"]) for one in shown["findings"])
    delivery = LoggedDelivery(shown["event"] or "", shown["destination"] or "", tuple(map(_budget, shown["budgets"])))
    return ProblemGroup(findings, delivery, shown["deliveries"], shown["attempts"], shown["of_destination"])


def _budget(shown: dict[str, Any]) -> AttemptSeries:
    job, delivered_at = shown["job"], None if shown["delivered_at"] is None else _at(shown["delivered_at"])
    producer, release = shown["producer"] or "", shown["release"] or ""
    entries = [LogEntry(_at(shown["opened_at"]), job, LogStep.ENQUEUED, producer=producer, release=release)]
    if delivered_at is not None:
        entries.append(LogEntry(delivered_at, job, LogStep.DELIVERED))
    return AttemptSeries(
        job, SeriesReason(shown["opened"]), tuple(entries), shown["attempts"], 0, None, None, delivered_at
    )


def _at(text: str) -> int:
    return utc_us(datetime.fromisoformat(text))

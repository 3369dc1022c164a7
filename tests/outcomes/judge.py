"""Judges a scenario by its receivers' logs, tasks' effects, swept tables and notices. Imports nothing from redrive."""

import math
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from datetime import datetime
from itertools import pairwise
from typing import NamedTuple

from tests.outcomes.scenario import ALL_ENDPOINTS_S, BYSTANDER, DIGEST_S, EPOCH_S, HOUR, WAYS, Job

NOTICE_WITHIN_S, START_WITHIN_S, NOTICES_PER_HOUR = 300, 120, 10
QUIET_PROFILES = ("day", "burst", "blip", "maintenance")
_IN_TRANSIT_S = 60
"""A resolution may have been decided this long before it arrived, without knowledge of newer work."""


class Harm(NamedTuple):
    start: float
    end: float
    kind: str
    """``dead``, ``stopped``, or ``retrying``, which needs no notice."""
    job: Job

    def __str__(self):
        return f"job {self.job.id} of {self.job.flow} was {self.kind} from {self.start:.0f} to {self.end:.0f} s"


@dataclass
class Alert:
    notices: list[tuple[float, dict]] = field(default_factory=list)
    """The notice that opened it, and the reminders."""
    resolved_at: float = math.inf


def group_alerts(notices):
    """Return the alerts of these (time, notice) pairs, by ID."""
    alerts = defaultdict(Alert)
    for at, notice in notices:
        if notice["status"] == "resolved":
            alerts[notice["id"]].resolved_at = at
        else:
            alerts[notice["id"]].notices.append((at, notice))
    return alerts


class Judge:
    """``events`` are (time, job ID, ``start`` or ``ok`` or a fault). ``names`` has each flow's names in notices."""

    def __init__(self, scenario, events, notices, names):
        self.scenario, self.events, self.names = scenario, events, names
        self.notices = [item for item in notices if item[1]["code"] != "digest"]
        self.digests = [item for item in notices if item[1]["code"] == "digest"]
        self.jobs = [job for job in scenario.jobs if job.due_at < scenario.end]
        self.histories, self.successes, self.alerts = defaultdict(list), defaultdict(list), group_alerts(self.notices)
        for at, job_id, result in events:
            self.histories[job_id].append((at, result))
            if result == "ok":
                self.successes[scenario.jobs[job_id].flow].append(at)
        self.harms = sorted(
            [harm for job in self.jobs for harm in self._harms_of(job)]
            + [harm for flow in scenario.flows for harm in self._stalls_of(flow)]
        )

    def violations(self):
        """Return the first violation of each rule, by the rule's name."""
        rules = self.unannounced, self.resolved_early, self.delayed, self.noisy
        return {rule.__name__: violation for rule in rules if (violation := next(rule(), None))}

    # The rules.

    def unannounced(self):
        """Work that died or stopped has a notice within five minutes. One customer's waits for the daily digest."""
        for harm in self.harms:
            flow = harm.job.flow
            if harm.kind == "retrying" or (harm.kind == "stopped" and self._is_throttled_by_customer(flow)):
                continue
            allowed_s = self._allowed_s(harm.job)
            may_pause = harm.kind == "stopped" or allowed_s == DIGEST_S  # an endpoint's rejection is retried
            deadline = self._deadline(harm.start, allowed_s, flow if may_pause else None)
            deadline = self._after_muting(harm.start, deadline)
            if allowed_s == DIGEST_S and self._has_digest(flow, harm.start, deadline):
                continue
            if deadline < min(harm.end, self.scenario.end) and not self._has_alert(flow, harm.start, deadline):
                yield f"{harm}, without a notice by {deadline:.0f} s"

    def resolved_early(self):
        """No alert resolves while its harm remains. A harm that several alerts name belongs to the last of them."""
        for alert_id, alert in self.alerts.items():
            at = alert.resolved_at
            for harm in self.harms:
                remains = harm.start < at < harm.end and self._belongs_to(harm, alert)
                if remains and not self._has_alert(harm.job.flow, at, at + 1):
                    yield f"{alert_id} resolved at {at:.0f} s, but {harm}"

    def delayed(self):
        """Other tenants' healthy work starts within two minutes."""
        victims = {job.flow.tenant for job in self.jobs for fault in self.scenario.faults if fault.targets(job)}
        if self.scenario.profile == "burst":
            victims.add(self.jobs[0].flow.tenant)
        for job in self.jobs:
            started_at = min((at for at, _ in self.histories[job.id]), default=self.scenario.end)
            if job.flow.tenant not in victims and started_at > self._deadline(job.due_at, START_WITHIN_S, job.flow):
                yield f"healthy job {job.id} of {job.flow} waited from {job.due_at} to {started_at:.0f} s"

    def noisy(self):
        """Harmless scenarios send nothing, and no scenario sends more than ten notices in an hour."""
        limit = 0 if self.scenario.profile in QUIET_PROFILES else NOTICES_PER_HOUR
        if self.digests and not limit:
            yield "a digest was sent, although there was nothing to say"
        for start, _ in self.notices:
            if (count := sum(start <= at < start + HOUR for at, _ in self.notices)) > limit:
                yield f"{count} notices in the hour from {start:.0f} s, but the limit is {limit}"

    # Harm, as seen from outside.

    def _harms_of(self, job):
        """Yield the periods in which a job was dead or in backoff, an attempt ran, or an expired row remained."""
        way = WAYS[job.flow.way]
        for (at, result), (next_at, _) in pairwise([(job.due_at, "due"), *self.histories[job.id], (math.inf, "")]):
            if result in way.fatal:
                yield Harm(at, min(next_at, self._dismissed_at(job, at)), "dead", job)
            elif result in way.faults:
                yield Harm(at, next_at, "retrying", job)
            elif result == "start" or (result == "due" and way.is_sweep):
                yield Harm(at, next_at, "stopped", job)

    def _stalls_of(self, flow):
        """Yield the periods in which none of a flow's jobs succeeded, although more than one retry was outstanding."""
        jobs = [job for job in self.jobs if job.flow == flow]
        changes = [(job.due_at, "due", job) for job in jobs]
        changes += [(at, result, job) for job in jobs for at, result in self.histories[job.id]]
        unfinished, stall = {}, None
        for at, result, job in sorted(changes):
            unfinished[job] = result
            if result == "ok" or result in WAYS[flow.way].fatal:
                del unfinished[job]
            is_waiting = len(unfinished) > 1 or "due" in unfinished.values()
            if stall and (result == "ok" or not is_waiting):
                yield stall._replace(end=at)
                stall = None
            if is_waiting and not stall:
                stall = Harm(at, math.inf, "stopped", next(iter(unfinished)))
        if stall:
            yield stall

    def _dismissed_at(self, job, died_at):
        for step in self.scenario.steps:
            is_cancelled = step.action == "cancel" and step.flow.tenant == job.flow.tenant
            if step.at >= died_at and (is_cancelled or step.action == "acknowledge"):
                return step.at
        return math.inf

    def _is_throttled_by_customer(self, flow):
        faults = [fault for fault in self.scenario.faults if fault.way == flow.way and fault.kind == "throttling"]
        return WAYS[flow.way].is_customers and any(fault.tenant in (None, flow.tenant) for fault in faults)

    def _allowed_s(self, job):
        if not WAYS[job.flow.way].is_customers:
            return NOTICE_WITHIN_S
        faults = [fault for fault in self.scenario.faults if fault.targets(job)]
        return ALL_ENDPOINTS_S if any(fault.tenant is None and fault.job is None for fault in faults) else DIGEST_S

    def _deadline(self, start, allowed_s, flow):
        """Return when the time allowed ends. It starts again after a pause of ``flow``, and never ends in a skip."""
        deadline, steps = start + allowed_s, self.scenario.steps
        for pause in steps:
            if flow and pause.action == "pause" and pause.targets(flow) and pause.at < deadline:
                resumed_at = next((step.at for step in steps if step.action == "resume"), math.inf)
                deadline = max(start, resumed_at) + allowed_s
        return next((end + 90 for begin, end in self.scenario.skips if begin < deadline < end + 90), deadline)

    def _after_muting(self, start, deadline):
        """Extend a deadline if the hour's tenth notice announced a gap. A notice every five minutes would be twelve."""
        for position, (at, notice) in enumerate(self.notices[NOTICES_PER_HOUR - 1 :]):
            if at <= deadline and notice.get("muted_until"):
                announced = datetime.fromisoformat(notice["muted_until"]).timestamp() - EPOCH_S
                if (until := min(announced, self.notices[position][0] + HOUR + _IN_TRANSIT_S)) > start:
                    return max(deadline, until + _IN_TRANSIT_S)
        return deadline

    # The work that an alert is about.

    def _has_alert(self, flow, start, end):
        """Return whether an alert about the flow was open at some time in this period."""
        return any(
            at <= end and (self._names(notice, flow) or notice["count"] > len(notice["blockers"]))
            for alert in self.alerts.values()
            if alert.resolved_at > start
            for at, notice in alert.notices
        )

    def _has_digest(self, flow, start, end):
        return any(start <= at <= end and self._names(digest, flow) for at, digest in self.digests)

    def _names(self, notice, flow):
        for blocker in notice["blockers"]:
            if blocker["scope"] == "all":
                if blocker["code"] != "dead_letters" or WAYS[flow.way].is_customers:
                    return True
            elif blocker["name"] in (flow.tenant, *self.names[str(flow)]):
                return True
        return False

    def _belongs_to(self, harm, alert):
        """Return whether the alert's resolution would be false news about a harm that is not over."""
        job, notices = harm.job, [item for item in alert.notices if self._names(item[1], harm.job.flow)]
        if not notices:
            return False
        notified_at, notice = notices[-1]
        if harm.kind == "dead":
            return job.due_at < notified_at or harm.start < alert.resolved_at - _IN_TRANSIT_S
        if job.due_at > notified_at or all(notice["code"] == "dead_letters" for _, notice in notices):
            return False
        # Once the fault is over, a success of the named work is evidence, even if some retries are still to come.
        has_evidence = any(
            min(harm.start, notified_at) <= at < alert.resolved_at
            for flow, times in self.successes.items()
            if flow != BYSTANDER and self._names(notice, flow)
            for at in times
        )
        fault = self.scenario.fault_of(job, alert.resolved_at)
        return WAYS[job.flow.way].is_sweep or not has_evidence or bool(fault and fault.start <= notified_at)

    def timeline(self):
        """Return the notices, the operator's steps, and the results by tenant in about a dozen periods."""
        period_s, periods = 300 if self.scenario.profile == "storm" else 60, defaultdict(Counter)
        for at, job_id, result in self.events:
            if result != "start":
                periods[at - at % period_s][f"{self.scenario.jobs[job_id].flow.tenant} {result}"] += 1
        lines = [(at, ", ".join(f"{key} {n}" for key, n in sorted(counts.items()))) for at, counts in periods.items()]
        lines += [(step.at, f"OPERATOR {step.action}") for step in self.scenario.steps]
        for at, notice in self.notices + self.digests:
            lines.append((at, "NOTICE {id} {status} {code}: {summary:.150}".format(**notice)))
        return "\n".join(f"{at:7.0f} s  {text}" for at, text in sorted(lines))

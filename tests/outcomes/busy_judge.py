"""Judges a busy scenario by its notices and its jobs' own records. Imports nothing from redrive."""

import math
from collections import defaultdict

from tests.outcomes.background import MINUTE, WEBHOOKS
from tests.outcomes.busy_scenario import NOTICE_WITHIN_FAILURES, NOTICE_WITHIN_S, clock_time
from tests.outcomes.judge import NOTICES_PER_HOUR, START_WITHIN_S, group_alerts
from tests.outcomes.scenario import DAY, HOUR

NOTICES_PER_DAY = 3
_STEP_S = 2 * MINUTE
"""Jobs fail together at a step of the clock, so the notice for the twentieth failure may come in the next step."""


class BusyJudge:
    """``attempts`` are (time, job ID, result, the position of the fault that caused it or None).

    ``enqueued_at`` are (time, job ID), and ``schedule_runs`` are (time, schedule) for each finished run. ``names`` has
    the further names of a subject in notices.
    """

    def __init__(self, scenario, *, enqueued_at, attempts, schedule_runs, notices, names):
        self.scenario, self.enqueued_at, self.schedule_runs = scenario, enqueued_at, schedule_runs
        self.notices, self.names = notices, names
        self.alerts = group_alerts(notices)
        self.started_at, self.first_death_at = {}, {}
        self.failures = {fault: {} for fault in scenario.faults}
        """When each of a fault's victims first failed. Retries do not count as further failures."""
        for at, job_id, result, position in attempts:
            subject = scenario.jobs[job_id].subject
            self.started_at.setdefault(job_id, at)
            if position is not None:
                self.failures[scenario.faults[position]].setdefault(job_id, at)
            if result not in ("ok", "errors") and subject != WEBHOOKS:
                self.first_death_at.setdefault(subject, at)

    def violations(self):
        """Return the violations of each rule that has any, by the rule's name."""
        return {rule.__name__: violations for rule in self.rules() if (violations := list(rule()))}

    def rules(self):
        return self.noisy, self.unannounced, self.resolved_early, self.delayed

    # The rules.

    def noisy(self):
        """After the first day, the background causes at most three notices a day, counting digests and resolutions."""
        days = defaultdict(list)
        for at, notice in self.notices:
            if not self._is_about_fault(at, notice):
                days[int(at // DAY) + 1].append(notice)
        for day, notices in days.items():
            if day > 1 and len(notices) > NOTICES_PER_DAY:
                yield f"the background caused {len(notices)} notices on day {day}"
        times = [at for at, notice in self.notices if notice["code"] != "digest"]
        for first, last in zip(times, times[NOTICES_PER_HOUR:], strict=False):
            if last - first < HOUR:
                yield f"more than {NOTICES_PER_HOUR} notices in the hour from {clock_time(first)}"
                return

    def unannounced(self):
        """Each fault has a notice within ten minutes or 20 failures, whichever is later. A digest does not count."""
        for fault in self.scenario.faults:
            deadline, at = self._deadline(fault), self._announced_at(fault)
            if at > deadline:
                actual = "none came" if at == math.inf else f"the next came on {clock_time(at)}"
                yield f"{fault} needed a notice by {clock_time(deadline)}, but {actual}"

    def resolved_early(self):
        """No alert resolves while its fault or its dead letters remain, unless another open alert names that work."""
        for alert_id, alert in self.alerts.items():
            at = alert.resolved_at
            if at == math.inf:
                continue
            still_open = [
                (sent_at, notice)
                for other in self.alerts.values()
                for sent_at, notice in other.notices
                if sent_at <= at + 1 < other.resolved_at
            ]
            for fault in self.scenario.faults:
                before, after = (
                    any(self._announces(*item, fault) for item in items) for items in (alert.notices, still_open)
                )
                if before and not after and at < fault.end and not self._may_resolve(fault, at):
                    yield f"{alert_id} resolved on {clock_time(at)}, during the {fault}"
            for subject, died_at in self.first_death_at.items():
                before, after = (
                    any(sent_at > died_at and self._names(notice, subject) for sent_at, notice in items)
                    for items in (alert.notices, still_open)
                )
                if before and not after:
                    yield f"{alert_id} resolved on {clock_time(at)}, but {subject} has dead letters"

    def delayed(self):
        """Work that no fault targets starts within two minutes."""
        for at, job_id in self.enqueued_at:
            started_at = self.started_at.get(job_id, self.scenario.steps[-1])
            if started_at > at + START_WITHIN_S and self.scenario.is_spared(job_id, at + START_WITHIN_S):
                yield f"{self.scenario.jobs[job_id]} waited from {clock_time(at)} to {clock_time(started_at)}"
                return

    # Faults and their notices.

    def _deadline(self, fault):
        if fault.kind == "stopped schedule":
            runs = [at for at, name in self.schedule_runs if name == fault.subject]
            assert runs, f"{fault.subject} never ran"
            assert runs[-1] < fault.missed_run_at, f"the {fault} did not stop it"
            return fault.missed_run_at + NOTICE_WITHIN_S
        times = sorted(self.failures[fault].values())[:NOTICE_WITHIN_FAILURES]
        assert times, f"the {fault} had no victim"
        return max(times[0] + NOTICE_WITHIN_S, times[-1] + _STEP_S)

    def _may_resolve(self, fault, at):
        """A surge is a matter of chance, and may pause. Its dead letters are judged separately."""
        return fault.kind == "surge"

    def _announced_at(self, fault):
        return min((at for at, notice in self.notices if self._announces(at, notice, fault)), default=math.inf)

    def _announces(self, at, notice, fault):
        began_at = min(self.failures[fault].values(), default=fault.start)
        return notice["status"] == "opened" and at >= began_at and self._names(notice, fault.subject, fault.tenant)

    def _is_about_fault(self, at, notice):
        """Return whether a notice names a fault's work within an hour of it, or belongs to an alert that began so."""
        opened_at, first_notice = next(iter(self.alerts[notice["id"]].notices), (at, notice))
        return any(
            sent_at < fault.end + HOUR and self._announces(sent_at, sent, fault)
            for fault in self.scenario.faults
            for sent_at, sent in ((at, notice), (opened_at, first_notice))
        )

    def _names(self, notice, subject, tenant=None):
        """Return whether a notice other than a digest names a subject, or the tenant, and no other tenant instead."""
        names = {subject, tenant, *self.names.get(subject, ())}
        return notice["code"] != "digest" and any(
            (blocker["name"] in names and (tenant is None or blocker["tenant"] in (None, tenant)))
            or (subject == WEBHOOKS and blocker["scope"] == "all" and blocker["code"] != "dead_letters")
            for blocker in notice["blockers"]
        )

    def timeline(self):
        """Return the notices. An asterisk marks those of the background."""
        return "\n".join(
            f"{clock_time(at)} {' ' if self._is_about_fault(at, notice) else '*'} "
            + "{id:.12} {status} {code}: {summary:.170}".format(**notice)
            for at, notice in self.notices
        )

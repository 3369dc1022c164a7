"""Judges a crossed scenario by its notices, their commands and its jobs' own records. Imports nothing from redrive."""

import itertools
import math
import shlex
from collections import defaultdict

from tests.outcomes.background import MINUTE
from tests.outcomes.busy_judge import BusyJudge
from tests.outcomes.busy_scenario import NOTICE_WITHIN_FAILURES, NOTICE_WITHIN_S, clock_time
from tests.outcomes.cells import FAILURES, HOLDS
from tests.outcomes.crossed_scenario import (
    BROKERS,
    CEILING_INCIDENT_S,
    DIGEST_AFTER_S,
    HALF_MAX_AGE_S,
    RISES,
    SLOW_REPLAY_INCIDENT_S,
    created_at,
    mentions,
)
from tests.outcomes.scenario import HOUR

_SURGE_FAILURES = 5
"""The fewest failures that make a surge. A notice about fewer does not describe a rise."""
_SURGE_QUIET_S = 5 * MINUTE


class CrossedJudge(BusyJudge):
    """``previews`` are (fault's position, notice's position, command, the number of the fault's victims it selects).

    ``remedies`` are (fault's position, command, exit code) for the commands that the operator ran at a fault's end.
    """

    def __init__(self, scenario, *, previews, remedies, **observations):
        super().__init__(scenario, **observations)
        self.selections = defaultdict(dict)
        """For each fault and notice, the most victims that a command selects, and that command."""
        for position, number, command, selected in sorted(previews, key=lambda preview: preview[3]):
            self.selections[scenario.faults[position]][number] = (selected, command)
        self.remedies = {scenario.faults[position]: (command, code) for position, command, code in remedies}
        self._first_failure_at = dict(self.first_death_at)
        for command in scenario.commands:  # their dead letters were acknowledged
            for job_id in command.job_ids:
                self.first_death_at.pop(scenario.jobs[job_id].subject, None)

    def rules(self):
        further = self.incomplete, self.not_in_digest, self.repeated, self.not_remedied, self.stalled, self.false_surge
        return *super().rules(), *further

    # The further rules.

    def incomplete(self):
        """Each notice about a harm has a command that selects all the jobs that had failed until then."""
        for fault, selections in self.selections.items():
            for number, (selected, command) in selections.items():
                at, notice = self.notices[number]
                if 0 < selected < (count := self._count_victims(fault, notice)):
                    yield f"on {clock_time(at)}, `{command}` selected {selected} of the {count} victims of the {fault}"

    def not_in_digest(self):
        """Every digest lists a pause or limit that has held work or a schedule for 12 hours, with its command."""
        for fault in self._faults(*HOLDS, "paused schedule"):
            since = self._waiting_since(fault) + DIGEST_AFTER_S
            digests = [
                (at, notice)
                for at, notice in self.notices
                if notice["code"] == "digest" and since + MINUTE <= created_at(notice) and at < fault.end
            ]
            if not digests:
                yield f"no digest came from {clock_time(since)}, during the {fault}"
            for at, notice in digests:
                if not self._has_remedy(notice, fault):
                    yield f"the digest of {clock_time(at)} lacks the {fault}, or its command"

    def repeated(self):
        """A pause or limit that holds work is announced once."""
        for fault in self._faults(*HOLDS):
            times = [at for at, notice in self.notices if at < fault.end and self._announces(at, notice, fault)]
            if len(times) > 1:
                yield f"the {fault} was announced on {' and '.join(map(clock_time, times))}"

    def not_remedied(self):
        """A notice's command starts all the stopped work. For a rate limit, it changes the limit of all that work."""
        for fault, (command, code) in self.remedies.items():
            if code or not self._is_remedied(fault, command):
                yield f"`{command}` exited with {code}, and did not end the {fault}"

    def stalled(self):
        """A canary that asked to wait does not stop the rest of its replay."""
        for fault in self._faults("stalled replay"):
            if fault.symptom != "slow" and (count := self._count_unreplayed(fault)):
                yield f"{count} of {len(fault.job_ids)} jobs still waited ten minutes after the {fault}"

    def false_surge(self):
        """Importing a backlog is no surge."""
        queues = [subject.group for subject in self.scenario.subjects.values() if subject.import_times]
        for at, notice in self.notices:
            for blocker in notice["blockers"]:
                if blocker["code"] == "surge" and any(queue in blocker["summary"] for queue in queues):
                    yield f"an import was a surge on {clock_time(at)}: {blocker['summary']}"

    # Faults and their notices.

    def _faults(self, *kinds):
        return [fault for fault in self.scenario.faults if fault.kind in kinds]

    def _deadline(self, fault):
        """Return the time by which a notice is due, or infinity if the fault needs none."""
        deadline = math.inf
        if fault.kind in (*FAILURES, "earlier failure"):
            deadline = super()._deadline(fault)
        elif fault.kind == "small surge":
            deadline = fault.end
        elif fault.kind == "full ceiling":
            deadline = self._waiting_since(fault) + CEILING_INCIDENT_S + NOTICE_WITHIN_S
        elif fault.kind in HOLDS:
            deadline = self._waiting_since(fault) + HALF_MAX_AGE_S + NOTICE_WITHIN_S
        elif fault.kind == "stalled replay" and self._count_unreplayed(fault):
            deadline = fault.start + SLOW_REPLAY_INCIDENT_S * (fault.symptom == "slow") + NOTICE_WITHIN_S
        elif fault.kind == "dropped run" and self._unstarted(fault, fault.start + NOTICE_WITHIN_S):
            deadline = fault.start + NOTICE_WITHIN_S
        down_at, back_at = self.scenario.receiver_down
        return max(deadline, back_at + NOTICE_WITHIN_S) if back_at and deadline > down_at else deadline

    def _announced_at(self, fault):
        """Return when a notice first described a fault: its cause, its size and a command that acts on it."""
        times = []
        for number, (at, notice) in enumerate(self.notices):
            if not self._announces(at, notice, fault):
                continue
            if fault.kind in (*FAILURES, "earlier failure"):
                is_rise = fault.kind in RISES and fault.symptom == "rejection" and self._has_usual_level(fault)
                needed = _SURGE_FAILURES if is_rise and len(self.failures[fault]) >= NOTICE_WITHIN_FAILURES else 1
                is_described = self.selections[fault].get(number, (0,))[0] >= needed
            elif fault.kind == "small surge":
                is_described = any(entry["code"] == "surge" and mentions(entry, fault) for entry in notice["blockers"])
            else:
                is_described = fault.kind == "stalled replay" or self._has_remedy(notice, fault)
            times += [at] * is_described
        return min(times, default=math.inf)

    def _may_resolve(self, fault, at):
        """A surge of expected failures ends when they stop, as between hourly runs. It must then be announced again."""
        if fault.kind not in RISES or not any(cell.state == "expected mark" for cell in self.scenario.cells):
            return False
        times = self.failures[fault].values()
        next_at = min((failed_at for failed_at in times if failed_at > at - _SURGE_QUIET_S), default=math.inf)
        return next_at == math.inf or any(
            at < next_at <= sent_at <= next_at + NOTICE_WITHIN_S and self._announces(sent_at, notice, fault)
            for sent_at, notice in self.notices
        )

    def _announces(self, at, notice, fault):
        is_news = notice["status"] == "opened" and notice["code"] != "digest" and created_at(notice) >= fault.start
        return is_news and any(mentions(blocker, fault) for blocker in notice["blockers"])

    def _is_about_fault(self, at, notice):
        for fault in self._faults("stalled replay"):
            # The first job of the canary batch waits for a day, long after the rest of the replay has finished.
            is_waiting = fault.symptom == "retry later" and at >= fault.start
            if is_waiting and notice["code"] == "failing" and self._names(notice, fault.subject):
                return True
        down_at, back_at = self.scenario.receiver_down
        return super()._is_about_fault(at, notice) or (
            back_at <= at < back_at + HOUR
            and any(fault.end > down_at and self._announces(at, notice, fault) for fault in self.scenario.faults)
        )

    def _names(self, notice, subject, tenant=None):
        if subject not in self.scenario.subjects:
            return super()._names(notice, subject, tenant)
        return notice["code"] != "digest" and any(subject in blocker["summary"] for blocker in notice["blockers"])

    def _has_usual_level(self, fault):
        """Return whether a rise can be measured. A broker reports no successes, so its first failures are only new."""
        is_imported = self.scenario.subjects[fault.subject].way in BROKERS
        return not is_imported or self._first_failure_at[fault.subject] < fault.start

    def _count_victims(self, fault, notice):
        return sum(at < created_at(notice) for at in self.failures[fault].values())

    # Stopped work.

    def _unstarted(self, fault, at):
        return {job_id for job_id in fault.job_ids if self.started_at.get(job_id, math.inf) > at}

    def _waiting_since(self, fault):
        """Return when the oldest of the jobs that waited until a fault's end became due."""
        job_ids = self._unstarted(fault, fault.end)
        assert job_ids, f"the {fault} stopped nothing"
        return min(at for at, job_id in self.enqueued_at if job_id in job_ids)

    def _count_unreplayed(self, fault):
        assert self.failures[fault], f"the {fault} never began"
        return len(fault.job_ids) - sum(at <= fault.start + NOTICE_WITHIN_S for at in self.failures[fault].values())

    def _has_remedy(self, notice, fault):
        """Return whether a notice gives the command that the operator ran, which :meth:`not_remedied` judges."""
        command, _ = self.remedies.get(fault, ("", 0))
        return any(mentions(blocker, fault) and blocker["command"] == command for blocker in notice["blockers"])

    def _is_remedied(self, fault, command):
        words = shlex.split(command)
        options = dict(itertools.pairwise(words))
        if fault.kind == "paused schedule":  # its skipped runs do not start
            return words[1:3] == ["schedule", "resume"] and options.get("--tenant") == fault.tenant
        if fault.kind == "rate limit":
            is_covered = options.get("--tenant") in (fault.tenant, "*")
            return (
                words[1] == "limit" and is_covered and options.get("--handler", fault.subject).endswith(fault.subject)
            )
        return not self._unstarted(fault, fault.end + NOTICE_WITHIN_S)

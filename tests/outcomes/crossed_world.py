"""Adds the cells' work and an operator to the busy world. The operator runs commands in the real CLI."""

import base64
import json
import os
import shlex
import sys
from collections import defaultdict
from dataclasses import replace
from functools import partial
from types import SimpleNamespace
from unittest import mock

from tests.outcomes.background import MINUTE
from tests.outcomes.broker_failures import ERRORS, Brokers
from tests.outcomes.busy_world import BusyWorld
from tests.outcomes.cells import FAILURES, HOLDS
from tests.outcomes.crossed_scenario import BROKERS, created_at, mentions
from tests.outcomes.scenario import EPOCH_S, HOUR
from tests.support import cli_rig

from redrive import Event
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.operations.bulk.candidates import to_waiting_filter
from redrive.operations.replays.preview import Selection
from redrive.webhooks.observation import Response
from redrive.webhooks.service_options import parse_services
from redrive.webhooks.services import DeclaredServices

_STOPPAGES = ("full ceiling", *HOLDS, "paused schedule", "dropped run")
"""The harms that last until the operator runs the notice's command."""
_BUSY_EXPORT_S, _SLOW_CANARY_S = 50, 45 * MINUTE


class CrossedWorld(BusyWorld):
    def __init__(self, scenario, url, clock):
        super().__init__(scenario, url, clock)
        self._brokers = Brokers(subject for subject in scenario.subjects.values() if subject.way in BROKERS)
        self._runs = {self._run_key(scenario.jobs[job_id]): job_id for job_id in scenario.scheduled_jobs}
        self._deliveries, self._unimported, self._canaries = {}, defaultdict(list), {}
        self._previews, self._remedies, self._read_count = [], [], 0

    async def play(self):
        return {**await super().play(), "previews": self._previews, "remedies": self._remedies}

    async def _step(self, at, job_ids):
        await super()._step(at, job_ids)
        for number in range(self._read_count, len(self.notices)):
            self._preview_commands(number)
        self._read_count = len(self.notices)

    async def _retry_step(self, at):
        """Run the due retries without a survey, which is half of a step's CPU time."""
        await self._catch_up(at, [])

    def _before_arrivals(self, at):
        for schedule in self.scenario.schedules:
            if schedule.tenant and at == schedule.start:
                self.app.tenant_schedules.set(schedule.name, schedule.task, tenant=schedule.tenant, **schedule.options)
            if schedule.tenant and at == schedule.end:
                self.app.tenant_schedules.delete(schedule.name, tenant=schedule.tenant)
        for command in self.scenario.commands:
            if command.at == at:
                result = self._run_cli(*command.line.split(), *self._delivery_ids(command.job_ids))
                assert result.code == 0, (command, result)
        for position, fault in enumerate(self.scenario.faults):
            if fault.kind in _STOPPAGES and fault.end == at:
                self._run_remedy(position, fault)
        self._now_at = at

    async def _receive_notice(self, body, timeout_s):
        start, end = self.scenario.receiver_down
        return Response(503) if start <= self.clock.now() < end else await super()._receive_notice(body, timeout_s)

    # The application.

    def _create_app(self):
        return super()._create_app(queues=self._brokers.queues)

    def _load_application(self):
        super()._load_application()
        now, schedules = self.clock.now(), self.scenario.schedules
        missing = {schedule.task for schedule in schedules if schedule.missing[0] <= now < schedule.missing[1]}
        for name, subject in self.scenario.subjects.items():
            if subject.way == "task" and name not in missing:
                attempt = partial(self._attempt_task, name)
                self._tasks[name] = self._shop["declare_subject_task"](self.app, name, attempt)
        self.app.hooks.around_enqueue(self._set_destinations)
        for schedule in schedules:
            if schedule.tenant is None and schedule.task not in missing:
                self.app.schedule(schedule.name, **schedule.options)(self._tasks[schedule.task])

    def _set_destinations(self, specs):
        """Give tasks their destinations. Only middleware can do that for a schedule's runs."""
        groups = {name: subject.group for name, subject in self.scenario.subjects.items() if subject.group}
        specs[:] = [
            replace(spec, destination=groups[spec.handler]) if spec.handler in groups else spec for spec in specs
        ]
        yield

    def _register_customers(self):
        secret = "whsec_" + base64.b64encode(os.urandom(32)).decode()
        os.environ.update(SERVICE_URL=self.serve("/service", self._respond_as_service), SERVICE_SECRET=secret)
        tables = {
            subject.group: {
                "url": "env:SERVICE_URL",
                "secret": "env:SERVICE_SECRET",
                "job_types": [f"{subject.group}.**"],
                "max_age": "2d",  # as for tasks
                "concurrency": 1000,  # the simulated worker polls a full limit only every 15 seconds
            }
            for subject in self.scenario.subjects.values()
            if subject.way == "service"
        }
        DeclaredServices(self.app.ledger, parse_services(tables), self.app.address_policy).apply()
        return super()._register_customers()

    def _submit(self, job_ids):
        others, service_jobs = [], []
        for job_id in job_ids:
            job = self.scenario.jobs[job_id]
            subject = self.scenario.subjects.get(job.subject)
            if subject and subject.way in BROKERS:
                if (result := self._attempt(job_id)) != "ok":
                    self._unimported[job.subject].append((job_id, job, result))
            elif subject and subject.way == "service":
                service_jobs.append((job_id, Event(job.subject, {"job": job_id}, job_id, tenant=job.tenant)))
            elif job_id not in self.scenario.scheduled_jobs:
                others.append(job_id)
        super()._submit(others)
        if service_jobs:
            results = self.app.publish_many([event for _, event in service_jobs])
            for (job_id, _), result in zip(service_jobs, results, strict=True):
                self._deliveries[job_id] = result.deliveries[0]
        for name in list(self._unimported):
            subject = self.scenario.subjects[name]
            if not subject.import_times or self._now_at in subject.import_times:
                self._brokers.add_failures(self.app, subject.group, self._unimported.pop(name))

    # The results of attempts.

    @staticmethod
    def _run_key(job):
        return job.subject, job.tenant, job.at

    def _attempt(self, job_id):
        """Record an attempt, and return its result. In a stalled replay, only the first job has the symptom."""
        result = super()._attempt(job_id)
        at, _, _, position = self._attempts[-1]
        is_replayed = position is not None and self.scenario.faults[position].kind == "stalled replay"
        if is_replayed and self._canaries.setdefault(position, job_id) != job_id:
            result = "ok"
            self._attempts[-1] = (at, job_id, result, position)
        return result

    def _attempt_task(self, name, ctx, job_id, due):
        """Record an attempt, and return its result and its duration. A schedule's further runs succeed."""
        if due is not None:
            job_id = self._runs.get((name, ctx.tenant, due.timestamp() - EPOCH_S))
        if job_id is None:
            return "ok", 0
        self._deliveries[job_id] = ctx.delivery_id
        result, fault = self._attempt(job_id), self.scenario.fault_of(job_id, self.clock.now())
        if fault and fault.kind == "long exports":
            return result, fault.end - self.clock.now()
        if fault and fault.kind == "busy tenant":
            return result, _BUSY_EXPORT_S
        return result, _SLOW_CANARY_S if result == "slow" else 0

    async def _respond_as_service(self, body, timeout_s):
        message = json.loads(body)
        result = self._attempt(message.get("data", message)["job"])
        if result == "ok":
            return Response(204)
        if result == "snooze":
            return Response(429, (), json.dumps({"outcome": "delay", "seconds": 6 * HOUR}).encode())
        name, function = ERRORS[result]
        error = {"name": name, "stack": f"    at {function} (/app/jobs.js:{7 + self._added_lines}:3)"}
        status, outcome = (500, "error") if result == "errors" else (422, "permanent")
        return Response(status, (), json.dumps({"outcome": outcome, "error": error}).encode())

    # The operator.

    def _run_cli(self, *arguments):
        app = self._create_app()
        for name in {schedule.task for schedule in self.scenario.schedules}:  # `schedule run` needs their options
            self._shop["declare_subject_task"](app, name, None)
        sys.modules["operated"] = SimpleNamespace(app=app)
        return cli_rig.run(*arguments, "--app", "operated:app", "--output", "json")

    def _delivery_ids(self, job_ids):
        for queue in self._brokers.queues.values() if set(job_ids) - self._deliveries.keys() else ():
            for letter in self.app.dead_letters.export(DeadLetterFilter(handler=queue.handler)):
                self._deliveries[int(letter["key"])] = letter["delivery"]
        return [self._deliveries[job_id] for job_id in job_ids]

    def _preview_commands(self, number):
        """Record how many of the jobs that had failed before a notice each of its commands selects."""
        _, notice = self.notices[number]
        if notice["status"] != "opened" or notice["code"] == "digest":
            return
        for position, fault in enumerate(self.scenario.faults):
            if fault.kind not in (*FAILURES, "earlier failure") or self.clock.now() > fault.end + HOUR:
                continue
            before = created_at(notice)
            victims = {job_id for at, job_id, _, cause in self._attempts if cause == position and at < before}
            for blocker in notice["blockers"] if victims else ():
                if mentions(blocker, fault):
                    selected = self._count_selected(blocker["command"], victims)
                    self._previews.append((position, number, blocker["command"], selected))

    def _count_selected(self, command, job_ids):
        """Run a command with ``--dry-run``, and count the jobs that the selection of its preview includes."""
        selections, check = [], Selection.__post_init__

        def record(selection):
            check(selection)
            selections.append(selection)

        with mock.patch.object(Selection, "__post_init__", record):
            result = self._run_cli(*shlex.split(command or "redrive status")[1:], "--dry-run")
        if not selections or result.code not in (0, 5):
            return 0
        # The CLI prints only counts, so repeat its preview for these jobs alone.
        selection, deliveries = selections[0], tuple(self._delivery_ids(job_ids))
        replay = self.app.plans.preview(replace(selection, deliveries=deliveries))
        count = replay.selected + replay.left_out.get("paused", 0)
        if command.startswith("redrive recover") and count < len(deliveries):
            waiting = self.app.operations.search(to_waiting_filter(selection.filter), limit=1000)
            count += sum(delivery.id in deliveries for delivery in waiting.items)
        return count

    def _run_remedy(self, position, fault):
        """Run the latest command that any notice gave for stopped work, first with ``--dry-run``."""
        commands = [
            blocker["command"]
            for at, notice in self.notices
            for blocker in reversed(notice["blockers"])
            if at >= fault.start and blocker["command"] and mentions(blocker, fault)
        ]
        if commands:
            arguments = shlex.split(commands[-1])[1:]
            code = self._run_cli(*arguments, "--dry-run").code or self._run_cli(*arguments).code
            self._remedies.append((position, commands[-1], code))

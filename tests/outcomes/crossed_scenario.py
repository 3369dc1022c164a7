"""Turns a seed's cells into a busy scenario. Each cell gets work of its own, its state, and then its harm."""

import itertools
import math
import random
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import NamedTuple

from tests.outcomes.background import MIDNIGHT, MINUTE, Job, ordinary_days
from tests.outcomes.busy_scenario import (
    NOTICE_WITHIN_FAILURES,
    NOTICE_WITHIN_S,
    BusyScenario,
    Fault,
    Planter,
    clock_time,
)
from tests.outcomes.cells import FAILURES, Cell, cells_of
from tests.outcomes.scenario import DAY, EPOCH_S, HOUR

CEILING, CEILING_INCIDENT_S = 5, 30 * MINUTE
SLOW_REPLAY_INCIDENT_S = 30 * MINUTE
DIGEST_AFTER_S, HALF_MAX_AGE_S = 12 * HOUR, DAY
EXPORT, BACKLOG = "export", "legacy.job"
BROKERS = ("bullmq", "rabbitmq", "celery")
RISES = ("outage", "partial surge", "tenant outage")
DAILY = 1 / DAY
VOLUMES = (DAILY, 10 / DAY, 100 / DAY, 2 / MINUTE, 0.3, 1, 10)
_SCHEDULE_VOLUMES = (DAILY, 1 / HOUR, 12 / HOUR, 40 / HOUR)
"""A daily or hourly schedule in code, or hourly schedules of many tenants."""
_GROUPS = ("payouts", "refunds", "parcels", "tickets")
_FAILURE_CODES = ("surge", "failing", "dead_letters")
_TENANT_COUNT = 40
_USUAL_ONE_IN, _SMALL_SURGE_ONE_IN, _PARTIAL_SHARE = 50, 16, 0.35
_HISTORY_JOBS, _JOBS_BEFORE_SMALL_SURGE, _SMALL_SURGE_JOBS = 300, 800, 160
_REPLAYED_JOBS = 40
_OLD_S, _HELD_S, _RECEIVER_DOWN_S = 4 * DAY, 40 * HOUR, 27 * HOUR


class Subject(NamedTuple):
    """A task, a service's job type, or a task of a broker's queue."""

    way: str
    """``task``, ``service`` or one of ``BROKERS``."""
    group: str | None = None
    """The service, the queue or the task's destination."""
    import_times: tuple[int, ...] = ()
    """The times at which a queue's dead letters are imported, unless that happens continuously."""


class Schedule(NamedTuple):
    name: str
    task: str
    tenant: str | None
    """None for a schedule in code."""
    options: dict[str, str]
    start: int = 0
    end: float = math.inf
    """The period in which a tenant's schedule exists."""
    missing: tuple[int, int] = (0, 0)
    """The period in which the deployed code lacks the schedule and its task."""


class Command(NamedTuple):
    """An operator's command, to which the IDs of the jobs' deliveries are appended."""

    at: int
    line: str
    job_ids: tuple[int, ...] = ()


@dataclass
class CrossedScenario(BusyScenario):
    cells: dict[Cell, float]
    """The volume of each cell, in jobs a second."""
    subjects: dict[str, Subject]
    schedules: list[Schedule]
    scheduled_jobs: set[int]
    """The jobs that schedules enqueue."""
    commands: list[Command]
    receiver_down: tuple[int, int]

    def __str__(self):
        cells = [f"{cell}, at {volume * DAY:.0f} jobs a day" for cell, volume in self.cells.items()]
        commands = [f"{clock_time(command.at)} redrive {command.line}" for command in self.commands]
        return "\n  ".join([super().__str__(), *cells, *commands])


def mentions(blocker, fault):
    """Return whether a notice's entry names a fault's work, and is about failures only if the fault is."""
    is_stopped = fault.symptom == "ok" or fault.kind == "stalled replay"
    text = f"{blocker['name']} {blocker['summary']}"
    return (blocker["code"] in _FAILURE_CODES) != is_stopped and any(name in text for name in fault.names)


def created_at(notice):
    """Return the time at which a notice was written, which can be long before it arrives."""
    return datetime.fromisoformat(notice["at"]).timestamp() - EPOCH_S


def generate(seed):
    """Return a scenario in which the harms of the seed's cells begin together, on the second or fifth evening."""
    rng, cells = random.Random(f"crossed {seed}"), cells_of(seed)
    needs_old_failure = any(cell.state == "old dead letter" or cell.harm == "returning cause" for cell in cells)
    start = MIDNIGHT + (_OLD_S if needs_old_failure else DAY) + rng.randrange(19, 23) * HOUR
    background = ordinary_days(
        seed,
        volume=rng.choice([100, 300] if needs_old_failure else [100, 300, 1000]) / DAY,
        endpoint_count=rng.choice([2, 5, 15, 40]),
        peak=(start - 2 * MINUTE, start),
    )
    planter = _CrossedPlanter(background, rng, start, cells[0].state)
    for number, cell in enumerate(cells):
        planter.add_cell(number, cell)
    if seed % 3 == 0:
        planter.import_backlog(BROKERS[seed // 3 % len(BROKERS)])
    return planter.scenario()


def _volumes(cell, has_usual_failures):
    """Return the volumes at which a cell can exist.

    A share of failures needs enough jobs, and a rise above it must be more than chance could explain.
    """
    lowest = DAILY
    if cell.harm in RISES and (has_usual_failures or cell.harm != "outage"):
        lowest = 10 / DAY if cell.harm == "outage" and cell.source != "broker" else 100 / DAY
    if cell.harm == "stalled replay":
        lowest = 12 / HOUR
    if cell.state == "small surge":
        lowest = 40 / HOUR
    highest = math.inf if cell.harm in FAILURES else 1
    volumes = _SCHEDULE_VOLUMES if cell.source == "schedule" else VOLUMES
    return [volume for volume in volumes if lowest <= volume <= highest]


class _Work(NamedTuple):
    """A cell's own work."""

    cell: Cell
    group: str
    subject: str
    way: str
    volume: float
    tenants: list[str]
    """A harm that affects one tenant affects the first."""
    has_usual_failures: bool

    @property
    def handler(self):
        return f"http/{self.subject}" if self.way == "service" else self.subject

    @property
    def is_scheduled(self):
        return self.cell.source == "schedule"


class _CrossedPlanter(Planter):
    def __init__(self, background, rng, start, state):
        super().__init__(background, rng)
        self._start = self._common_start = start
        self._cells, self._subjects = {}, {EXPORT: Subject("task")}
        self._schedules, self._scheduled_jobs, self._commands, self._no_deploys = [], set(), [], range(0)
        self._receiver_down = (0, 0)
        if state == "receiver down":
            self._receiver_down = (start - HOUR, start + _RECEIVER_DOWN_S)
            self._watch(self._receiver_down[1])
        if state == "ceiling":
            self._set_ceiling()
            self._add_waiting("busy tenant", EXPORT, [start - 3 * MINUTE] * 8 * CEILING, "importer")
            self._steps |= set(range(start - 3 * MINUTE, start + 12 * MINUTE, MINUTE))

    def add_cell(self, number, cell):
        # Small surges that begin together share an alert, whose update about one harm would mention the others too.
        is_early = (cell.harm, cell.state) == ("partial surge", "small surge")
        self._start = self._common_start - 3 * HOUR * is_early
        work = self._create_work(number, cell)
        self._cells[cell] = work.volume
        history = [self._add_job(work, job) for job in self._history(work)]
        self._add_state(work, history)
        getattr(self, "_" + cell.harm.replace(" ", "_"))(work)
        if work.is_scheduled:
            self._add_schedules(work)

    def import_backlog(self, broker):
        """Import ten days of steady failures with an outage among them, and 30 hours later those since."""
        times = (MIDNIGHT + 6 * HOUR, MIDNIGHT + 36 * HOUR)
        self._subjects[BACKLOG] = Subject(broker, "legacy", times)
        failed_at = [self._rng.uniform(-10 * DAY, times[1]) for _ in range(300)]
        failed_at += [self._rng.uniform(0, HOUR) - 3 * DAY for _ in range(100)]
        self._jobs += [Job(at, BACKLOG, "default", is_rejected=True) for at in sorted(failed_at)]
        for at in times:
            self._watch(at)

    def scenario(self):
        busy = super().scenario()
        busy.deploy_times = [at for at in busy.deploy_times if at not in self._no_deploys]
        return CrossedScenario(
            **vars(busy),
            cells=self._cells,
            subjects=self._subjects,
            schedules=self._schedules,
            scheduled_jobs=self._scheduled_jobs,
            commands=sorted(self._commands, key=lambda command: command.at),
            receiver_down=self._receiver_down,
        )

    # A cell's work.

    def _create_work(self, number, cell):
        has_usual_failures = cell.state in ("open alert", "small surge", "expected mark") or (
            cell.state in ("pause", "ceiling", "receiver down") and self._rng.random() < 2 / 3
        )
        volumes = _volumes(cell, has_usual_failures)
        if VOLUMES[-1] in self._cells.values():  # one such cell uses half of a seed's CPU time
            volumes = [volume for volume in volumes if volume < VOLUMES[-1]]
        volume, group = self._rng.choice([*volumes, volumes[0]]), _GROUPS[number]
        way = "service" if cell.source == "service" else "task"
        if cell.source == "broker":  # only Celery's failures have tenants, and RabbitMQ's have no task
            brokers = {"tenant outage": ["celery"], "beside a surge": ["bullmq", "celery"]}.get(cell.harm, BROKERS)
            way = self._rng.choice(brokers)
        tenant_count = math.ceil(volume * HOUR) if cell.source == "schedule" else _TENANT_COUNT
        tenants = [f"customer-{number}{position:02}" for position in range(tenant_count)]
        if way in ("bullmq", "rabbitmq") or (tenant_count == 1 and cell.harm in FAILURES):
            tenants = ["default"]
        work = _Work(cell, group, f"{group}.send", way, volume, tenants, has_usual_failures)
        self._subjects[work.subject] = Subject(way, group if way != "task" or cell.harm == "beside a surge" else None)
        return work

    def _add_job(self, work, job):
        self._jobs.append(job)
        if work.is_scheduled:
            self._scheduled_jobs.add(len(self._jobs) - 1)
        return len(self._jobs) - 1

    def _arrivals(self, work, start, end, interval_s):
        """Yield the times and tenants of evenly spaced jobs. Schedules keep their own times."""
        if work.is_scheduled:
            every_s = DAY if work.volume == DAILY else HOUR
            first = self._start + math.ceil((start - self._start) / every_s) * every_s
            yield from itertools.product(range(first, math.ceil(end), every_s), work.tenants)
        else:
            for number in range(math.ceil((end - start) / interval_s)):
                yield start + number * interval_s, self._rng.choice(work.tenants[1:] or work.tenants)

    def _small_surge_s(self, work):
        return _SMALL_SURGE_JOBS // len(work.tenants) * HOUR if work.is_scheduled else 2 * HOUR

    def _quiet_interval_s(self, work):
        """Return the time between jobs before the harm. To save CPU time, a large volume applies only around it."""
        if work.cell.state == "small surge":
            return self._small_surge_s(work) / _SMALL_SURGE_JOBS
        return max(1 / work.volume, self._start / _HISTORY_JOBS)

    def _history(self, work):
        """Return the jobs before the harm, with the usual failures."""
        start, interval_s = self._start, self._quiet_interval_s(work)
        is_surging = work.cell.state == "small surge"
        surge_at = start - self._small_surge_s(work) if is_surging else start
        usual_interval_s = surge_at / _JOBS_BEFORE_SMALL_SURGE if is_surging else interval_s
        first_at = surge_at - (surge_at - HOUR) // usual_interval_s * usual_interval_s
        arrivals = list(self._arrivals(work, first_at, surge_at, usual_interval_s))
        if work.is_scheduled:  # the other tenants sign up later
            count = _JOBS_BEFORE_SMALL_SURGE if is_surging else _HISTORY_JOBS
            signup_at = surge_at - count / work.volume
            arrivals = [(at, tenant) for at, tenant in arrivals if at >= signup_at or tenant == work.tenants[0]]
        jobs, failed_at = [], first_at
        for number, (at, tenant) in enumerate(arrivals, 1):
            is_usual = (number % _USUAL_ONE_IN == 0 and not is_surging) or at - failed_at > 36 * HOUR
            is_rejected = is_usual and work.has_usual_failures and work.volume > DAILY
            failed_at = at if is_rejected else failed_at
            jobs.append(Job(at, work.subject, tenant, is_rejected))
        for number, (at, tenant) in enumerate(self._arrivals(work, surge_at, start, interval_s)):
            jobs.append(Job(at, work.subject, tenant, number % _SMALL_SURGE_ONE_IN == 0))
        return jobs

    def _future(self, work, end, *, has_peak=True):
        """Return the jobs from the harm's start, with the usual failures. The full volume lasts three minutes."""
        start, interval_s = self._start, self._quiet_interval_s(work)
        one_in = _SMALL_SURGE_ONE_IN if work.cell.state == "small surge" else _USUAL_ONE_IN

        def jobs(arrivals, has_failures):
            for number, (at, tenant) in enumerate(arrivals, 1):
                yield Job(at, work.subject, tenant, has_failures and number % one_in == 0)

        future = list(jobs(self._arrivals(work, start, end, interval_s), work.has_usual_failures))
        if has_peak and not work.is_scheduled and 1 / work.volume < interval_s:
            peak_end = min(end, start + 3 * MINUTE)
            peak = itertools.chain(
                self._arrivals(work, start, peak_end, 1 / work.volume),
                self._arrivals(work, peak_end, end, max(20, 1 / work.volume)),
            )
            # A broker's successes are unknown, so its usual failures keep their rate instead of their share.
            future += jobs(peak, work.has_usual_failures and work.way not in BROKERS)
        return sorted(future)

    def _add_schedules(self, work):
        """Add the schedules that enqueue a cell's jobs. They catch up, because the clock skips their due times."""
        hour = (self._start - MIDNIGHT) % DAY // HOUR if work.volume == DAILY else "*"
        options = {"cron": f"0 {hour} * * *", "catch_up": "all", "overlap": "allow"}
        runs = [self._jobs[job_id] for job_id in self._scheduled_jobs if self._jobs[job_id].subject == work.subject]
        for tenant in work.tenants:
            times = [job.at for job in runs if job.tenant == tenant]
            start, end = min(times) - 30 * MINUTE, max(times) + 30 * MINUTE
            if tenant == "default":
                self._schedules.append(Schedule(work.group, work.subject, None, options))
            else:
                is_paused = work.cell.harm == "forgotten pause" and tenant == work.tenants[0]
                schedule = Schedule(work.group, work.subject, tenant, options, start, math.inf if is_paused else end)
                self._schedules.append(schedule)
                self._steps |= {start, max(times), end}

    # Steps and commands.

    def _watch(self, at):
        """Add steps for a notice that is due soon after a time."""
        self._steps |= {at + minutes * MINUTE for minutes in (0, 1, 2, 3, 5, 7, 9)}

    def _run(self, at, line, job_ids=()):
        self._commands.append(Command(at, line, tuple(job_ids)))
        self._steps.add(at)

    def _set_ceiling(self):
        self._run(MIDNIGHT, f"limit set --tenant * --concurrency {CEILING}")

    def _add_waiting(self, kind, subject, times, tenant):
        """Add jobs that wait for a good reason."""
        self._jobs += [Job(at, subject, tenant) for at in times]
        self._faults.append(Fault(kind, subject, "ok", min(times), tenant=tenant))

    def _after_receiver(self, at):
        """Return a time, or else the time by which the notices that were due then have arrived."""
        return max(at, self._receiver_down[1] + NOTICE_WITHIN_S + MINUTE) if self._receiver_down[1] else at

    # The states.

    def _add_state(self, work, history):
        cell, start = work.cell, self._start
        history = [job_id for job_id in history if not self._jobs[job_id].is_rejected] + [None]
        old_job = None
        if cell.state == "old dead letter" or cell.harm == "returning cause":
            old_job = next(job_id for job_id in history if self._jobs[job_id].at >= start - _OLD_S)
            is_same_as_usual = cell.state == "old dead letter"
            failed_at = self._fail_earlier(work, old_job, "rejection" if is_same_as_usual else "other error")
            if cell.state == "nothing":
                self._run(failed_at + HOUR, "dead acknowledge --reason known --yes", [old_job])
        if work.has_usual_failures:
            first_job = history[-2] if work.volume == DAILY else history[0]
            failed_at = self._fail_earlier(work, first_job, "rejection")
            if cell.state == "expected mark":
                self._run(failed_at + 15 * MINUTE, "dead acknowledge --expected --reason usual --yes", [first_job])
        if cell.state == "small surge":
            surge_at = start - self._small_surge_s(work)
            job_ids = (job_id for job_id, job in enumerate(self._jobs) if job.is_rejected and job.at >= surge_at)
            fault = Fault("small surge", work.subject, "rejection", surge_at, start, names=(work.group,))
            self._faults.append(fault._replace(job_ids=frozenset(job_ids)))
            self._steps |= {*range(surge_at, start, self._small_surge_s(work) // 4), *range(start - 600, start, 120)}
        if cell.state == "pause":
            self._pause_neighbours(work)
        if cell.state == "ceiling" and work.way not in BROKERS:
            self._add_waiting("busy tenant", work.subject, [start - 2 * MINUTE] * 3, "importer")

    def _fail_earlier(self, work, job_id, symptom):
        """Let one job before the harm die of a new cause, and return the time of its death."""
        at = math.ceil(self._jobs[job_id].at / MINUTE) * MINUTE
        fault = Fault("earlier failure", work.subject, symptom, at, at + NOTICE_WITHIN_S, names=(work.group,))
        self._faults.append(fault._replace(job_ids=frozenset({job_id})))
        self._watch(at)
        return at

    def _pause_neighbours(self, work):
        """Pause another tenant of the harmed work, and another task of the harmed tenant, or else a broker's queue."""
        at, options = self._start - 2 * HOUR, "--as-is --age stop --reason maintenance"
        if work.way in BROKERS:
            self._run(at, f"pause --destination {work.group} {options}")
            return
        tenant, task = f"closed-{work.tenants[0][-3:]}{len(self._cells)}", f"archive{len(self._cells)}"
        self._subjects[task] = Subject("task")
        self._run(at, f"pause --tenant {tenant} {options}")
        self._run(at, f"pause --handler {task} {options}")
        self._add_waiting("pause", work.subject, [at] * 3, tenant)
        self._add_waiting("pause", task, [at], work.tenants[0])

    # The harms in which jobs fail.

    def _fail(self, work, symptom, jobs, is_victim, count, **fields):
        """Let at least ``count`` of the jobs fail, and drop the jobs that arrive after the notice is overdue."""
        victims = [job for job in jobs if not job.is_rejected and is_victim(job)]
        end = max(victims[0].at + NOTICE_WITHIN_S, victims[count - 1].at)
        victims = set(victims[:1] if count == 1 and work.cell.harm in ("new cause", "returning cause") else victims)
        job_ids = [self._add_job(work, job) for job in jobs if job.at <= end]
        fault = Fault(work.cell.harm, work.subject, symptom, self._start, **{"names": (work.group,), **fields})
        self._plant(fault._replace(job_ids=frozenset(job_id for job_id in job_ids if self._jobs[job_id] in victims)))
        self._faults[-1] = self._faults[-1]._replace(end=self._after_receiver(self._faults[-1].end))

    def _candidates(self, work):
        """Return enough jobs for any harm."""
        return self._future(work, self._start + max(HOUR, 150 / work.volume))

    def _new_cause(self, work):
        self._fail(work, self._rng.choice(["other error", "other function"]), self._candidates(work), bool, 1)

    def _returning_cause(self, work):
        symptom = "rejection" if work.cell.state == "old dead letter" else "other error"
        self._fail(work, symptom, self._candidates(work), bool, 1)

    def _outage(self, work):
        is_retried = work.volume <= 2 / MINUTE and work.way not in BROKERS and self._rng.random() < 0.25
        count = 1 if work.volume == DAILY else NOTICE_WITHIN_FAILURES
        self._fail(work, "errors" if is_retried else "rejection", self._candidates(work), bool, count)

    def _partial_surge(self, work):
        def is_victim(job):
            return self._rng.random() < _PARTIAL_SHARE

        self._fail(work, "rejection", self._candidates(work), is_victim, NOTICE_WITHIN_FAILURES)

    def _tenant_outage(self, work):
        tenant = work.tenants[0]
        if work.is_scheduled:
            jobs = self._future(work, self._start + (NOTICE_WITHIN_FAILURES + 1) * HOUR)
        else:
            every_s = MINUTE if work.way in BROKERS else self._rng.choice([30, 5 * MINUTE, 20 * MINUTE])
            own = [Job(self._start + number * every_s, work.subject, tenant) for number in range(-10, 21)]
            jobs = sorted([*own, *self._future(work, own[-1].at)])

        def is_victim(job):
            return job.tenant == tenant and job.at >= self._start

        self._fail(work, "rejection", jobs, is_victim, NOTICE_WITHIN_FAILURES, tenant=tenant)

    def _beside_a_surge(self, work):
        """Let two other types of the same service, queue or destination lose three jobs each, three minutes earlier."""
        surge_at = self._start - 3 * MINUTE
        for sibling in (f"{work.group}.label", f"{work.group}.track"):
            self._subjects[sibling] = self._subjects[work.subject]
            tenants = ["default"] if work.way == "bullmq" else [f"{sibling[-5:]}-user-{number}" for number in range(3)]
            times = [self._rng.uniform(HOUR, surge_at - HOUR) for _ in range(30)] + [surge_at] * 3
            self._jobs += [Job(at, sibling, tenant) for at, tenant in zip(times, itertools.cycle(tenants))]
            end = self._after_receiver(self._start + NOTICE_WITHIN_S)
            self._faults.append(Fault("neighbour's surge", sibling, "rejection", surge_at, end, names=(work.group,)))
        self._steps |= set(range(surge_at - MINUTE, self._start, MINUTE))
        jobs = self._future(work._replace(volume=min(work.volume, 1)), self._start + NOTICE_WITHIN_S)
        symptom = "other error" if work.way in BROKERS else self._rng.choice(["errors", "errors", "other error"])
        self._fail(work, symptom, jobs, bool, 1, names=(work.subject,))

    # The harms in which work stops.

    def _stop(self, work, jobs, end, tenant, name):
        """Add jobs, of which a tenant's, or else all, wait until the operator runs the notice's command at ``end``."""
        job_ids = [
            self._add_job(work, job._replace(is_rejected=job.is_rejected and tenant is not None)) for job in jobs
        ]
        victims = frozenset(job_id for job_id in job_ids if tenant in (None, self._jobs[job_id].tenant))
        self._faults.append(Fault(work.cell.harm, work.subject, "ok", self._start, end, tenant, victims, (name,)))
        self._watch(end)

    def _waiting_jobs(self, work, duration_s):
        """Return the ordinary jobs of a period, and three minutes of the first tenant's at the full volume."""
        jobs = self._future(work, self._start + duration_s, has_peak=False)
        if work.is_scheduled:
            return jobs
        count = max(12 if work.cell.harm == "rate limit" else 1, round(3 * MINUTE * work.volume))
        return [Job(self._start, work.subject, work.tenants[0])] * count + jobs

    def _full_ceiling(self, work):
        """Fill one tenant's inherited concurrency limit with exports that outlast the notice."""
        start, tenant = self._start, work.tenants[0]
        end = self._after_receiver(start + CEILING_INCIDENT_S + NOTICE_WITHIN_S + MINUTE)
        self._set_ceiling()
        self._jobs += [Job(start - 2 * MINUTE, EXPORT, tenant)] * CEILING
        self._faults.append(Fault("long exports", EXPORT, "ok", start - 2 * MINUTE, end + 30 * MINUTE, tenant))
        self._no_deploys = range(start, end + HOUR)
        self._steps |= {start - 2 * MINUTE, start, start + 6 * MINUTE, start + 7 * MINUTE}
        self._watch(start + CEILING_INCIDENT_S)
        self._stop(work, self._waiting_jobs(work, CEILING_INCIDENT_S), end, tenant, tenant)

    def _hold(self, work, jobs, line, tenant, name, since):
        self._run(self._start - MINUTE, line)
        self._steps |= {self._start, since}
        self._watch(since + HALF_MAX_AGE_S)
        self._stop(work, jobs, since + _HELD_S, tenant, name)

    def _forgotten_pause(self, work):
        tenant = work.tenants[0]
        scopes = [
            (f"pause --tenant {tenant} --as-is", tenant, tenant),
            (f"pause --handler {work.handler}", None, work.subject),
        ]
        if work.way == "service":
            scopes.append((f"pause --destination {work.group}", None, work.group))
        if work.is_scheduled:
            scopes += [(f"schedule pause {work.group} --tenant {tenant}", tenant, f"schedule {work.group}")] * 2
        line, tenant, name = self._rng.choice(scopes)
        if line.startswith("pause"):  # only work that ages gets a notice of its own, beside the digest
            line += " --age run"
        self._hold(work, self._waiting_jobs(work, 3 * HOUR), f"{line} --reason forgotten", tenant, name, self._start)
        if line.startswith("schedule"):
            self._faults[-1] = self._faults[-1]._replace(kind="paused schedule")

    def _rate_limit(self, work):
        """Limit one tenant, by name or by inheritance, so that its jobs would need more than two days."""
        tenant = work.tenants[0]
        scope = self._rng.choice([f"--tenant {tenant}", *[f"--handler {work.handler} --tenant *"] * 2])
        rate, since = "1/6h", self._start
        if work.is_scheduled:  # the first run has a token
            rate, since = "1/4d", self._start + (DAY if work.volume == DAILY else HOUR)
        jobs = self._waiting_jobs(work, since - self._start + 3 * HOUR)
        if "*" in scope:  # the other tenants stay within the limit
            unlimited_at = self._start - 2 * MINUTE
            self._steps.add(unlimited_at)
            recent = {job.tenant for job in self._jobs if job.subject == work.subject and job.at > unlimited_at}
            first_jobs = {job.tenant: job for job in reversed(jobs) if job.tenant not in recent}
            jobs = [job for job in jobs if job.tenant == tenant or job is first_jobs.get(job.tenant)]
        self._hold(work, jobs, f"limit set {scope} --rate {rate}", tenant, tenant, since)

    def _stalled_replay(self, work):
        """Recover the acknowledged dead letters of an outage. The first job of the canary batch does not finish."""
        jobs = [job for job in self._candidates(work) if not job.is_rejected][:_REPLAYED_JOBS]
        job_ids = frozenset(self._add_job(work, job) for job in jobs)
        died_at = math.ceil(jobs[-1].at / MINUTE) * MINUTE
        seen_at, start = died_at + 10 * MINUTE, died_at + 15 * MINUTE
        outage = Fault(
            "earlier outage", work.subject, "other error", self._start, seen_at, None, job_ids, (work.group,)
        )
        symptoms = ["snooze"] if work.way == "service" else ["snooze", "retry later"]
        if work.cell.source == "task" and not self._receiver_down[1]:
            symptoms.append("slow")
        symptom = self._rng.choice(symptoms)
        incident_at = start + SLOW_REPLAY_INCIDENT_S * (symptom == "slow")
        end = incident_at + NOTICE_WITHIN_S + MINUTE
        self._faults += [outage, Fault("stalled replay", work.subject, symptom, start, end, None, job_ids, ("rdr_",))]
        self._steps |= {self._start, died_at, died_at + MINUTE, died_at + 2 * MINUTE, end}
        self._run(seen_at, "dead acknowledge --reason known --yes", job_ids)
        self._run(start, "recover --allow-in-doubt --reason fixed --yes", job_ids)
        self._watch(start)
        self._watch(incident_at)

    def _dropped_run(self, work):
        """Deploy without two monthly schedules. One returns in time to catch up, and the other after its window."""
        start = self._start
        due = datetime.fromtimestamp(EPOCH_S + start, UTC)
        options = {"cron": f"0 {due.hour} {due.day} * *"}
        late_options, late_s = self._rng.choice([(options, 26 * HOUR), (options | {"window": "1h"}, 2 * HOUR)])
        for name, schedule_options, missing_s in (("rent", options, 10 * MINUTE), ("payroll", late_options, late_s)):
            name, tenant = f"monthly-{name}", self._rng.choice([None, None, work.tenants[0]])
            missing = (start - 10 * MINUTE, start + missing_s)
            self._subjects[name] = Subject("task")
            self._schedules.append(Schedule(name, name, tenant, schedule_options, MIDNIGHT, missing=missing))
            job_ids = frozenset({self._add_job(work, Job(start, name, tenant or "default"))})
            end = self._after_receiver(missing[1] + NOTICE_WITHIN_S + MINUTE)
            self._faults.append(Fault("missing schedule", name, "ok", start, missing[1], names=(name,)))
            self._faults.append(Fault("dropped run", name, "ok", missing[1], end, None, job_ids, (name,)))
            self._deploy_times += missing
            for at in (start, missing[1], end):
                self._watch(at)
        for job in self._future(work, start + HOUR):
            self._add_job(work, job)

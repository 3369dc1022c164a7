"""The two cleanup handlers: one starts sweeps, and the other processes their partitions."""

import logging
import time
from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta
from itertools import islice
from typing import Any, Final

from redrive.domain.delivery import NewDelivery
from redrive.domain.handlers import OWN_RETENTION, SWEEP
from redrive.domain.job_options import Expiry
from redrive.domain.policy import JOBS, Policy, ResolvedPolicy
from redrive.domain.signals import Retry
from redrive.domain.units import SECOND
from redrive.domain.values import utc_us
from redrive.errors import InvalidInput, NotFound
from redrive.jobs.producer.job_spec import JobSpec, prepare_job
from redrive.ledger.maintenance.election import try_win_election
from redrive.ledger.maintenance.purge import purge
from redrive.ledger.maintenance.shared_retention import read_periods
from redrive.ledger.tables.retention import longest_periods
from redrive.process.argument_types import ReportsWrongTypes
from redrive.runtime.task_defaults import register_built_in
from redrive.sweeps.archives.known_policies import KnownPolicies
from redrive.sweeps.archives.tenant_kinds import job_separator
from redrive.sweeps.deletion.cleaner import UnknownPolicy, defer_to_other_worker
from redrive.sweeps.outcomes import OutcomeTracker
from redrive.sweeps.policies.options import parse_policies
from redrive.sweeps.policies.policy import RetentionPolicy, with_shared_sources
from redrive.sweeps.runs.admission import HANDLER, SweepPartition
from redrive.sweeps.runs.hung_partitions import RunningPartitions
from redrive.sweeps.runs.outbox_relay import JobQueue
from redrive.sweeps.selection.target import SweptDatabase, SweptDatabases
from redrive.sweeps.service import Sweeps
from redrive.sweeps.upkeep import SweepMaintenance
from redrive.worker.context import Context
lazy from redrive.operations.erasure.archives import TenantArchives
lazy from redrive.operations.erasure.engine import TenantEraser
lazy from redrive.runtime.internals import AppInternals

SWEEP_RETRY_POLICY: Final = JOBS.overlay(Policy(max_age="365d"))
"""Retry policy for sweeps, which can take months if they are large, rate limited or paused.

A failing partition still exhausts its attempts in about a day.
"""
_log = logging.getLogger("redrive.cleanup")


def _retry_policy(policy: RetentionPolicy) -> ResolvedPolicy:
    """Return the retry policy of a cleanup policy's partitions."""
    max_age = None if policy.max_age_us is None else timedelta(microseconds=policy.max_age_us)
    return SWEEP_RETRY_POLICY.overlay(Policy(policy.max_attempts, max_age))


class RetentionNotSet(Retry):
    """Ledger retention is not configured in this application. Another that shares the ledger may have it."""

    __module__ = "redrive.cleaning"  # stored on attempts as the error class


class CleanupPolicies(ReportsWrongTypes):
    """An application's cleanup policies and their sweeps."""

    _declared: Mapping[str, RetentionPolicy] = {}
    """The policies as they were registered, without the legal holds that they share."""
    _has_cleanup_handler = False

    def __init__(self, app: AppInternals) -> None:
        self._app = app
        self._policies: dict[str, RetentionPolicy] = {}
        self._has_sweep_handler = False
        self._targets = SweptDatabases(lambda: app.place)
        """The databases that the policies delete from. The default is the ledger's own."""
        self.known = KnownPolicies(self._policies, self._targets, lambda: app.ledger)
        self.sweeps = Sweeps(
            self._policies,
            self._targets,
            lambda: app.ledger,
            self._queue,
            self._partition_state,
            self._sweep_interval_us,
        )
        jobs = JobQueue(lambda: app.job_handlers, self._prepare, lambda prepared: app.accept(prepared))
        self._outcomes = OutcomeTracker(self._targets, lambda: app.ledger, self._partition_state)
        maintenance = SweepMaintenance(
            self.known, jobs, lambda: app.ledger, self._scheduled_policies, self._outcomes, self.sweeps.cleaner.orphans
        )
        self._progressed = maintenance.progressed
        self._partitions = RunningPartitions(lambda: app.ledger)
        self.late_jobs = maintenance.late_jobs
        self.upkeep = maintenance.run
        """The periodic task that maintains the policies' archives and their outboxes of ``after_delete`` jobs."""

    def add(self, policies: Mapping[str, Any]) -> None:
        """Register cleanup policies, replacing any with the same name."""
        self._replace({**self._declared, **parse_policies(policies)})

    def _replace(self, policies: Mapping[str, RetentionPolicy]) -> None:
        """Make these the only policies."""
        for policy in policies.values():
            _retry_policy(policy)  # raises ConfigError now instead of in the first sweep
        if policies and not self._has_cleanup_handler:
            self._serve_schedules()
            register_built_in(self._app, HANDLER, SWEEP_RETRY_POLICY, self._clean)
            self._has_cleanup_handler = True
        self._declared = policies
        self._policies.update(with_shared_sources(policies))
        for name in self._policies.keys() - policies.keys():
            del self._policies[name]

    def _serve_schedules(self) -> None:
        """Register the ``sweep`` handler that schedules use."""
        if not self._has_sweep_handler:
            register_built_in(self._app, SWEEP, SWEEP_RETRY_POLICY, self._start_sweep)
            self._has_sweep_handler = True

    def _target(self, policy: str) -> SweptDatabase:
        """Return the database that a policy deletes from."""
        return self._targets.for_policy(self.sweeps.policy(policy))

    def _tenant_eraser(self) -> TenantEraser:
        """Return an eraser of tenants that covers the ledger and the archives of current and removed policies."""
        return TenantEraser(self._app.ledger, TenantArchives(self.known, self._app.ledger.estimate))

    def _close(self) -> None:
        """Close the connections to swept databases."""
        self._targets.close()

    def _recreate_services(self) -> None:
        """Replace the services, whose caches are valid for only one ledger. The policies and handlers stay."""
        policies, has_sweep_handler = self._policies, self._has_sweep_handler
        CleanupPolicies.__init__(self, self._app)
        self._policies.update(policies)
        self._has_sweep_handler = has_sweep_handler

    def _partition_state(self, delivery: str) -> str:
        """Return the state of a partition (one job's part of a sweep), given the ID of the delivery that runs it."""
        try:
            disposition = self._app.operations.show(delivery).disposition
        except NotFound:  # not enqueued yet, or already purged
            return "waiting"
        # A delivery that has just finished was still running when its partition was read.
        return "running" if disposition in ("leased", "delivered", "no_op") else disposition

    def _scheduled_policies(self) -> dict[str, str]:
        """Return the policy of each sweep schedule, by the schedule's name."""
        schedules = self._app.known_schedules.items()
        return {name: schedule.payload.get("policy", "") for name, schedule in schedules if schedule.handler == SWEEP}

    def _sweep_interval_us(self, policy: str) -> int | None:
        """Return the interval between a policy's scheduled sweeps in microseconds, or None if it has no schedule."""
        now = self._app.ledger.estimate()
        intervals = [
            second_due - first_due
            for schedule in self._app.known_schedules.values()
            if schedule.handler == SWEEP and schedule.payload.get("policy") == policy
            for first_due, second_due in [tuple(islice(schedule.timing.after(now), 2))]
        ]
        return min(intervals, default=None)

    def _clean(self, context: Context, job: Mapping[str, Any]) -> None:
        """Process one partition. This is the ``cleanup`` handler."""
        try:
            with self._partitions.running(job["policy"], context.tenant, job["sweep"]):
                self.sweeps.cleaner.clean(context, job)
        finally:
            self._progressed.add(job["policy"])

    def _start_sweep(self, context: Context, payload: Mapping[str, Any]) -> None:
        """Start the sweep for a schedule's due time. This is the ``sweep`` handler."""
        if not isinstance(payload, Mapping) or "policy" not in payload:
            raise InvalidInput("a sweep's payload must include a policy", param="payload", hint='{"policy": "notes"}')
        if payload["policy"] == OWN_RETENTION:
            self._run_retention(context)
            return
        if payload["policy"] not in self._policies:
            raise defer_to_other_worker(
                self._app.ledger, context, UnknownPolicy(), f"this worker has no policy {payload['policy']}"
            )
        policy, now = self._policies[payload["policy"]], self._app.ledger.estimate()
        due = None if payload.get("due") is None else datetime.fromisoformat(payload["due"])
        due_at = now if due is None else min(now, utc_us(due))
        with self._outcomes.starting(policy, due_at // SECOND * SECOND, context.delivery_id):
            view = self.sweeps.run(policy.name, due)
        forecast = self.sweeps.forecast(view.policy)
        if forecast.too_long:
            _log.warning("%s is expected to overrun its schedule; run: redrive sweep forecast %s", view.id, view.policy)

    def _run_retention(self, context: Context) -> None:
        """Delete expired ledger rows, sleeping after each batch for as long as the batch took."""

        def sleep_between_batches(batch_s: float) -> bool:
            time.sleep(batch_s)
            return context.holds_lease()

        rules = self._app.retention
        if rules is None or rules.shortest is None:
            raise defer_to_other_worker(
                self._app.ledger, context, RetentionNotSet(), "this worker has no ledger retention setting"
            )
        try_win_election(self._app.ledger, "retention", 0)  # records the time of this run
        purge(self._app.ledger, longest_periods(rules, read_periods(self._app.ledger)), between=sleep_between_batches)

    def _prepare(self, handler: str, payload: Any, key: str, tenant: str) -> NewDelivery:
        """Build the delivery of an ``after_delete`` job."""
        app, spec = self._app, JobSpec(handler, payload, key, tenant)
        job = prepare_job(spec, app.job_handlers[handler], False, app.max_payload_bytes, app.ledger.estimate)
        # The rows are gone, so an expired job would leave their files behind for good.
        return job.with_options(job.options._replace(expires=Expiry())) if job.options and job.options.expires else job

    def _queue(self, partitions: Sequence[SweepPartition]) -> None:
        """Enqueue a sweep's partitions. They differ only in key and tenant, so the job is prepared once."""
        app, first_partition = self._app, partitions[0]
        policy = self._policies[first_partition.policy]
        tenants = {partition.tenant for partition in partitions}
        separate = job_separator(self._target(policy.name), policy, tenants)
        payload = {"policy": first_partition.policy, "sweep": first_partition.sweep}
        spec = JobSpec(
            HANDLER,
            payload,
            first_partition.key,
            first_partition.label,
            destination=first_partition.policy,
            policy=_retry_policy(policy),
        )
        template = prepare_job(spec, app.job_handlers[HANDLER], False, app.max_payload_bytes, app.ledger.estimate)
        app.accept(
            [
                separate(template._replace(delivery_id=partition.id, tenant=partition.label, key_text=partition.key))
                for partition in partitions
            ]
        )

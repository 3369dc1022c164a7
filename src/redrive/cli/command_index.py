"""The top-level commands, so that ``--help`` and shell completion can list them without importing their modules."""

from __future__ import annotations

from typing import Final, NamedTuple


class CommandEntry(NamedTuple):
    """A command's module in :mod:`redrive.cli.commands`, and the first paragraph of its help.

    ``tests/unit/test_cli_startup.py`` fails if a summary differs from the command's own.
    """

    module: str
    summary: str


SECTIONS: Final = {
    "Set up": {
        "init": CommandEntry("setup", "Create the ledger, the database that stores deliveries."),
        "migrate": CommandEntry("setup", "Upgrade the ledger's schema to this version of redrive."),
        "check": CommandEntry(
            "setup",
            "Check the ledger's connection, schema, settings, size, clock and privileges, and the configured queues.",
        ),
        "rehearse": CommandEntry("rehearse", "Rehearse an outage and its recovery on your ledger."),
        "config": CommandEntry("setup", "Show every setting with its value and source."),
        "queue": CommandEntry("queue", "Set up queues on RabbitMQ, SQS and Redis."),
        "version": CommandEntry("setup", "Show the versions of redrive, Python and the database driver."),
    },
    "Run workers": {
        "up": CommandEntry("worker", "Run a worker and the web console in one process."),
        "worker": CommandEntry("worker", "Run workers, or list the running ones."),
        "relay": CommandEntry("worker", "Signal due work to a broker, so that workers can scale to zero."),
    },
    "Send webhooks and run jobs": {
        "publish": CommandEntry("enqueue", "Publish an event to subscribed webhook destinations."),
        "destination": CommandEntry("destination", "Add, test and manage webhook destinations."),
        "schema": CommandEntry("schema", "Manage the JSON Schemas that validate event payloads."),
        "enqueue": CommandEntry("enqueue", "Enqueue a job."),
        "schedule": CommandEntry("schedule", "Inspect, trigger or pause scheduled jobs."),
    },
    "Monitor and troubleshoot": {
        "status": CommandEntry("status", "Show overall health, delivery counts, queues and workers."),
        "failures": CommandEntry("failures", "List current failures by handler, destination or tenant, and by cause."),
        "why": CommandEntry("why", "Explain why deliveries are not running."),
        "delivery": CommandEntry("delivery", "List, inspect, hold or cancel deliveries."),
        "timeline": CommandEntry("timeline", "Show the history of a delivery, event, destination or replay."),
        "doctor": CommandEntry("doctor", "Find endless retry loops and suggest fixes."),
        "tune": CommandEntry("tune", "Recommend the smallest retry budget that the ledger's history supports."),
        "simulate": CommandEntry("simulate", "Compare retry policies on a simulated workload."),
        "figures": CommandEntry("why", "Show statistics on queue wait, tenant fairness and limit usage."),
        "metrics": CommandEntry("metrics", "Print Prometheus metrics, or serve them with --listen."),
        "envelope": CommandEntry("envelope", "Show the payload versions in use and the workers that decode them."),
    },
    "Control traffic": {
        "pause": CommandEntry("pause", "Pause all deliveries, or those of one scope."),
        "resume": CommandEntry("pause", "Resume paused deliveries."),
        "retry": CommandEntry("retry", "Retry waiting deliveries now, instead of after their backoff."),
        "limit": CommandEntry("limit", "Manage rate, concurrency and queue depth limits."),
    },
    "Recover dead letters": {
        "dead": CommandEntry("dead_import", "Inspect, import, discard or correct dead letters (failed deliveries)."),
        "recover": CommandEntry("recover", "Retry waiting deliveries and replay dead letters after a fix."),
        "replay": CommandEntry("replay", "Send dead letters again at a controlled rate."),
        "resend": CommandEntry("resend", "Send delivered events again, or backfill a new destination."),
        "plan": CommandEntry("plan", "Create, review and approve replay plans."),
        "release": CommandEntry("release", "Start, watch, halt or resume a planned replay."),
    },
    "Clean up your tables": {
        "sweep": CommandEntry("sweep", "Delete expired rows from your tables, and review the results."),
        "retention": CommandEntry("retention", "Draft, check and install cleanup policies for your tables."),
    },
    "Administer the ledger": {
        "token": CommandEntry("token", "Manage access tokens for the console and the API."),
        "audit": CommandEntry("audit", "List, export and verify the audit log."),
        "verify": CommandEntry("verify", "Check that each delivery's state matches its history."),
        "backup": CommandEntry("backup", "Back up a SQLite ledger, even while workers run."),
        "ledger": CommandEntry("ledger", "Move a SQLite ledger to PostgreSQL, or encrypt its secrets with a new key."),
        "purge": CommandEntry("purge", "Delete finished deliveries past their retention period."),
    },
}
"""The sections of ``--help`` in order, with their commands."""

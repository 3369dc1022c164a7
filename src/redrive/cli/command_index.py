"""The layout of the commands, so that ``--help`` and shell completion can list them without importing their modules."""

from typing import Final, NamedTuple


class CommandEntry(NamedTuple):
    """A command's module in :mod:`redrive.cli.commands`, and the first paragraph of its help.

    A group without a module consists of :data:`SUBCOMMAND_MODULES`. ``tests/cli/test_startup.py`` fails if a summary
    differs from the command's own.
    """

    module: str | None
    summary: str


SECTIONS: Final = {
    "Set up and run": {
        "init": CommandEntry("setup", "Create the ledger, the database that stores deliveries."),
        "up": CommandEntry("worker", "Run a worker and the web console in one process."),
        "worker": CommandEntry("worker", "Run workers, or list the running ones."),
        "check": CommandEntry("setup", "Check the installation, and its readiness for production."),
        "config": CommandEntry("setup", "Show every setting with its value and source."),
    },
    "Send webhooks and run jobs": {
        "publish": CommandEntry("enqueue", "Publish an event to subscribed webhook destinations."),
        "destination": CommandEntry("destination", "Add, test and manage webhook destinations."),
        "enqueue": CommandEntry("enqueue", "Enqueue a job."),
        "schedule": CommandEntry("schedule", "Inspect, trigger or pause scheduled jobs."),
        "queue": CommandEntry("queue", "Set up queues on RabbitMQ, SQS and Redis."),
    },
    "Monitor and troubleshoot": {
        "status": CommandEntry("status", "Show overall health, delivery counts, queues and workers."),
        "failures": CommandEntry("failures", "List current failures by handler, destination or tenant, and by cause."),
        "show": CommandEntry("show", "Show a delivery, event, batch, replay, destination or sweep, with its history."),
        "why": CommandEntry("why", "Explain why deliveries are not running."),
        "delivery": CommandEntry("delivery", "List deliveries, or skip their backoff."),
        "dead": CommandEntry("dead", "List, import or export dead letters (failed deliveries)."),
        "doctor": CommandEntry("doctor", "Find endless retry loops and suggest fixes."),
    },
    "Act on deliveries": {
        "recover": CommandEntry("recover", "Send failed deliveries again after a fix."),
        "resend": CommandEntry("resend", "Send delivered events again, or backfill a new destination."),
        "correct": CommandEntry("dead_resolve", "Resubmit a dead letter with a corrected payload."),
        "pause": CommandEntry("pause", "Pause a handler, destination, tenant, delivery or replay, or everything."),
        "resume": CommandEntry("pause", "Resume paused deliveries, a disabled destination or a halted replay."),
        "cancel": CommandEntry("cancel", "Cancel deliveries, dead letters or a replay permanently."),
    },
    "Administer": {
        "limit": CommandEntry("limit", "Manage rate, concurrency and queue depth limits."),
        "policy": CommandEntry(None, "Tune retry policies from history, or compare them in a simulation."),
        "replay": CommandEntry("replay", "Approve or inspect replays, or run one with advanced options."),
        "sweep": CommandEntry("sweep", "Delete expired rows from your tables, and review the results."),
        "ledger": CommandEntry(
            "ledger", "Migrate, verify, back up, purge, move or audit the ledger, or erase a tenant."
        ),
        "token": CommandEntry("token", "Manage access tokens for the console and the API."),
    },
}
"""The sections of ``--help`` in order, with their commands."""

_SELECTION: Final = "--handler --destination --tenant --error --status --since"
_WORKER_OPTIONS: Final = "--app --slots --pool --handler --drain --log-format --probe --reload --until-idle"
USUAL_OPTIONS: Final = {
    "init": "--ledger --environment --force-services --dry-run",
    "up": "--app --console --public-url --portal --slots --drain --log-format --reload --until-idle",
    "worker": f"{_WORKER_OPTIONS} --processes --burst",
    "worker relay": "--app --mechanism --slots --pool --handler --log-format --probe",
    "publish": "--event-id --tenant --destination --delay --at --sequence --channel --unique --dry-run",
    "enqueue": "--app --key --tenant --delay --at --priority --timeout --max-attempts --allow-unknown --dry-run",
    "destination add": "--tenant --generate-secret --secret --event-type --header --internal --max-attempts --max-age "
    "--total-timeout --allow-http",
    "destination change": "--tenant --url --event-type --header --max-attempts --max-age --total-timeout --clear "
    "--reason --dry-run",
    "recover": "--handler --destination --tenant --category --error --since --reason --include-retryable "
    "--allow-in-doubt --resume --yes --dry-run",
    "resend": "--destination --tenant --event-type --event-id --since --until --backfill --reason --rate --yes",
    "pause": "--handler --destination --tenant --all --reason --for --age --yes --dry-run",
    "cancel": f"{_SELECTION} --dead --reason --yes --dry-run",
    "limit set": "--tenant --handler --destination --all --rate --burst --concurrency --max-waiting --weight "
    "--exempt --reason --dry-run",
    "replay": f"{_SELECTION} --reason --rate --canary --halt-at --include-retryable --yes",
    "replay plan": f"{_SELECTION} --reason --rate --canary --halt-at --include-retryable",
}
"""The options that ``--help`` lists for the commands that have many. ``--help-all`` lists the others."""

SUBCOMMAND_MODULES: Final = {
    "replay plan": "plan",
    "replay list": "plan",
    "replay items": "plan",
    "replay diff": "plan",
    "replay approve": "plan",
    "replay reject": "plan",
    "replay start": "release",
    "replay watch": "release",
    "replay report": "release",
    "replay halt": "release",
    "replay resume": "release",
    "replay set-rate": "release",
    "replay end": "release",
    "replay rules": "plan",
    "delivery retry": "retry",
    "dead acknowledge": "dead_resolve",
    "dead expected": "dead_resolve",
    "dead unmark": "dead_resolve",
    "dead approve-discard": "dead_resolve",
    "dead export": "dead_export",
    "dead import": "dead_import",
    "dead peek": "dead_import",
    "sweep restore": "sweep_archive",
    "sweep move-tenant": "sweep_archive",
    "sweep erase": "sweep_erase",
    "sweep export": "sweep_archive",
    "sweep suggest": "retention",
    "sweep check": "retention",
    "sweep install": "retention",
    "sweep uninstall": "retention",
    "ledger adopt": "adopt",
    "ledger declare-original": "adopt",
    "ledger rename-environment": "adopt",
    "ledger erase-tenant": "erase_tenant",
    "ledger erasures": "erase_tenant",
    "ledger migrate": "setup",
    "ledger verify": "verify",
    "ledger backup": "backup",
    "ledger purge": "purge",
    "ledger forget-application": "applications",
    "ledger audit": "audit",
    "ledger rehearse": "rehearse",
    "destination schema": "schema",
    "worker stacks": "hangs",
    "worker interrupt": "hangs",
    "worker versions": "envelope",
    "status stats": "why",
    "status metrics": "metrics",
    "policy tune": "tune",
    "policy simulate": "simulate",
    "config version": "setup",
    "token portal-link": "portal_link",
}
"""The subcommands that are defined outside their parent's module."""

NESTED_GROUPS: Final = {
    "destination schema": "Manage the JSON Schemas that validate event payloads.",
    "ledger audit": "List, export and verify the audit log.",
}
"""The summary of each group within another."""

_ENTRIES: Final = {name: entry for section in SECTIONS.values() for name, entry in section.items()}
SUMMARIES: Final = {name: entry.summary for name, entry in _ENTRIES.items()}
"""The summary of each top-level command, in the order of ``--help``."""
MODULES: Final = {name: entry.module for name, entry in _ENTRIES.items() if entry.module} | SUBCOMMAND_MODULES
"""The module that registers each name."""

"""A worker imports the modules that its jobs need when it starts, although producers import them lazily.

Otherwise a job could wait for an import, fail because no file can be opened, or load a file that a deploy has replaced.
"""

import sys
from importlib import import_module
from typing import Final

WORKER_MODULES: Final = frozenset(
    {
        "redrive.access.lookup",
        "redrive.config.alert_target",
        "redrive.config.limits",
        "redrive.config.log_url",
        "redrive.config.portal",
        "redrive.domain.toml",
        "redrive.health.failures.snapshot",
        "redrive.ledger.lifecycle.close",
        "redrive.ledger.lifecycle.reap",
        "redrive.ledger.lifecycle.turns",
        "redrive.ledger.lifecycle.worker_report",
        "redrive.ledger.limits.limit_scopes",
        "redrive.ledger.postgres.hot_path",
        "redrive.ledger.postgres.migration_plan",
        "redrive.ledger.postgres.migration_runner",
        "redrive.logs",
        "redrive.jobs.producer.batch_draft",
        "redrive.jobs.tasks.batch",
        "redrive.runtime.checkpoint_store",
        "redrive.runtime.embedded",
        "redrive.operations.cancel.cancellation",
        "redrive.operations.pause.pauses",
        "redrive.operations.show.subjects",
        "redrive.webhooks.guard",
        "redrive.webhooks.secrets",
        "redrive.worker.checkpoints",
        "redrive.worker.scopes.flask",
        "redrive.worker.text_log",
    }
)
"""Preloading every lazy import would add SQLAlchemy and the operator services, about 40 MB, to each worker."""
_added_names: Final[set[str]] = set()


def add_to_preload(name: str) -> None:
    """Have workers preload a module that needs an extra, and therefore has no lazy import."""
    _added_names.add(name)


def preload_modules() -> None:
    """Import the added modules, and each of ``WORKER_MODULES`` that a loaded module imports lazily."""
    imported: set[str] = set()
    while names := ((WORKER_MODULES & sys.lazy_modules) | _added_names) - imported:
        for name in sorted(names):
            import_module(name)
        imported |= names

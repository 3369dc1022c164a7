"""Connects the ledger to Django's migrations, system checks and test runner."""

from __future__ import annotations

import sys
from collections.abc import Collection
from typing import Any

from django.apps import AppConfig
from django.conf import settings
from django.core import checks
from django.db.backends.signals import connection_created
from django.db.models.signals import post_migrate, pre_migrate
from django.urls import NoReverseMatch, reverse

from redrive.contrib.django import test_database
from redrive.contrib.django.application import app
from redrive.contrib.django.conf import Config, read_config
from redrive.contrib.django.tenant_schemas import has_tenant_backend
from redrive.errors import RedriveError
from redrive.ledger import opening
from redrive.ledger.sqlite.connect import wal_defect


class RedriveConfig(AppConfig):  # type: ignore[misc]
    """The configuration of ``redrive.contrib.django``."""

    name = "redrive.contrib.django"
    label = "redrive"

    def ready(self) -> None:
        app.locate()
        test_database.default_to_file()
        checks.register(_check_database)
        checks.register(_check_ledger_version, checks.Tags.database)
        checks.register(_check_console_urls, checks.Tags.urls)
        connection_created.connect(_leave_checkpoints_to_redrive)
        pre_migrate.connect(_migrate_ledger, sender=self)  # first, so that data migrations can enqueue
        post_migrate.connect(test_database.empty_after_flush, sender=self)


def _migrate_ledger(using: str, verbosity: int, stdout: Any = None, **_: object) -> None:
    if using != app.config.database:
        return
    output = stdout or sys.stdout

    def report(line: str) -> None:
        if verbosity:
            output.write(f"{line}\n")
            output.flush()

    if migrations := app.init(progress=lambda line: report(f"redrive: {line}")):
        report(f"Migrated redrive's ledger to {migrations[-1]}.")
    test_database.disconnect_when_needed()


def _leave_checkpoints_to_redrive(connection: Any, **_: object) -> None:
    """Turn off automatic WAL checkpoints on Django's ledger connection if SQLite has the known WAL defect."""
    if connection.alias == app.config.database and connection.vendor == "sqlite" and wal_defect():
        connection.connection.execute("PRAGMA wal_autocheckpoint = 0")


def _check_database(**_: object) -> list[Any]:
    mode = app.connection.settings_dict["OPTIONS"].get("transaction_mode") or "DEFERRED"
    if app.connection.vendor != "sqlite" or mode.upper() != "DEFERRED":
        return []
    message = "SQLite transactions can fail with 'database is locked' while a worker writes to the ledger."
    hint = f"Add 'OPTIONS': {{'transaction_mode': 'IMMEDIATE'}} to DATABASES[{app.config.database!r}]."
    return [checks.Warning(message, hint=hint, id="redrive.W001")]


def _check_console_urls(**_: object) -> list[Any]:
    """Warn if tenants' domains serve the console, where it refuses every user."""
    urlconf = getattr(settings, "ROOT_URLCONF", None)
    if not (urlconf and has_tenant_backend() and read_config().console_actor == Config().console_actor):
        return []
    try:
        reverse("redrive:console", urlconf)
    except NoReverseMatch:
        return []
    message = "The redrive console is in ROOT_URLCONF, but it refuses requests in a tenant's schema."
    hint = "Move its URLs to PUBLIC_SCHEMA_URLCONF, or set REDRIVE['CONSOLE_ACTOR'] to choose each user's tenants."
    return [checks.Warning(message, hint=hint, id="redrive.W003")]


def _check_ledger_version(databases: Collection[str] | None = None, **_: object) -> list[Any]:
    """Warn if the ledger needs a migration, which ``migrate --check`` and ``migrate --plan`` do not list."""
    if app.config.database not in (databases or ()):
        return []
    try:
        pending = opening.pending_migrations(app.url).todo
    except RedriveError:  # the ledger does not exist yet, or migrate will report the problem
        return []
    if not pending or pending[0].version == 1:  # a SQLite file can exist before its ledger does
        return []
    message = f"redrive's ledger has {len(pending)} unapplied migration(s)."
    hint = "Run 'manage.py migrate', even if it lists no migrations of its own."
    return [checks.Warning(message, hint=hint, id="redrive.W002")]

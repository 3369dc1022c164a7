"""Connects the ledger to Django's migrations, system checks and test runner."""

import sys
from collections.abc import Collection
from contextlib import suppress
from importlib.util import find_spec
from typing import Any

from django.apps import AppConfig
from django.conf import settings
from django.core import checks
from django.core.management import CommandError
from django.db import DatabaseError
from django.db.backends.signals import connection_created
from django.db.models.signals import pre_migrate
from django.urls import NoReverseMatch, reverse

from redrive.contrib.django import test_database
from redrive.contrib.django.application import MANAGE_COMMAND, app
from redrive.contrib.django.conf import Config, read_config
from redrive.contrib.django.discovery import import_task_modules
from redrive.contrib.django.tenant_schemas import has_tenant_backend
from redrive.domain.hints import HintBuilder
from redrive.errors import ConfigError, LedgerError, RedriveError
from redrive.hints import set_default_program
from redrive.ledger import opening
from redrive.ledger.migrate import environment_mismatch
from redrive.ledger.sqlite.connect import wal_defect
from redrive.ledger.statements import sql
from redrive.ledger.tables.retention import RetentionRules
lazy from redrive.runtime.internals import AppInternals


class RedriveConfig(AppConfig):  # type: ignore[misc]
    """The configuration of ``redrive.contrib.django``."""

    name = "redrive.contrib.django"
    label = "redrive"

    def ready(self) -> None:
        set_default_program(MANAGE_COMMAND)
        app.locate()
        test_database.default_to_file()
        test_database.follow_clones()
        checks.register(_check_database)
        checks.register(_check_driver)
        checks.register(_check_ledger_version, checks.Tags.database)
        checks.register(_check_environment)
        checks.register(_check_task_modules)
        checks.register(_check_retention, deploy=True)
        checks.register(_check_console_urls, checks.Tags.urls)
        connection_created.connect(_leave_checkpoints_to_redrive)
        connection_created.connect(test_database.follow_flushes)
        pre_migrate.connect(_migrate_ledger, sender=self)  # first, so that data migrations can enqueue


def _migrate_ledger(using: str, verbosity: int, stdout: Any = None, plan: Collection[Any] = (), **_: object) -> None:
    if using != app.config.database:
        return
    output = stdout or sys.stdout

    def report(line: str) -> None:
        if verbosity:
            output.write(f"{line}\n")
            output.flush()

    if migrations := app.init(progress=lambda line: report(f"redrive: {line}")):
        report(f"Migrated redrive's ledger to {migrations[-1]}.")
    test_database.declare_original()
    test_database.disconnect_when_needed()
    if app.connection.vendor == "postgresql" and any(migration.app_label != "redrive" for migration, _ in plan):
        _refuse_leftover_jobs("" if using == "default" else f" --database {using}")


def _refuse_leftover_jobs(database_option: str) -> None:
    """Refuse to create Django's tables beside earlier jobs, which survive ``DROP SCHEMA public``."""
    if not app.ledger.peek_sync(lambda tx: tx.rows(sql("migration_django_tables"))) and app.operations.search().items:
        raise CommandError(
            "This database has redrive's jobs but none of Django's tables, so the jobs could act on new rows that "
            f"reuse old IDs. To keep the jobs, first run: manage.py migrate redrive{database_option}\n"
            f"If you have reset the database, delete them instead: manage.py flush{database_option}"
        )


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


def _check_driver(**_: object) -> list[Any]:
    """Warn if psycopg 3, which the ledger needs and Django prefers, has displaced psycopg2."""
    has_postgres = any("postg" in database.get("ENGINE", "") for database in settings.DATABASES.values())
    if not has_postgres and app.connection.vendor != "postgresql":
        return []
    if not all(sys.modules.get(name) or find_spec(name) for name in ("psycopg", "psycopg2")):
        return []
    message = "Django uses psycopg 3 instead of psycopg2, because both are installed. redrive[postgres] installs it."
    hint = (
        "Check raw SQL for psycopg2 features, such as 'IN %s' with a tuple and copy_expert(). "
        "Then uninstall psycopg2, or add 'redrive.W005' to SILENCED_SYSTEM_CHECKS."
    )
    return [checks.Warning(message, hint=hint, id="redrive.W005")]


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


def _check_environment(databases: Collection[str] | None = None, **_: object) -> list[Any]:
    """Report a ledger of another environment, in ``check`` and in the commands that use its database."""
    if app.config.database not in (databases or ()) and sys.argv[1:2] != ["check"]:
        return []
    try:
        url = app.url
        stored = opening.read_environment(url)
    except Exception:  # check must pass without a ledger, a database, or the service that issues its password
        return []
    if stored == app.environment:
        return []
    error = environment_mismatch(stored, app.environment, opening.path(url) or opening.redact_url(url))
    hint = HintBuilder(program=MANAGE_COMMAND).apply(error.hint or "")
    return [checks.Error(f"redrive's {error.message}.", hint=hint, id="redrive.E001")]


def _check_task_modules(**_: object) -> list[Any]:
    """Report a task module that would stop every worker at start-up."""
    try:
        import_task_modules()
    except ConfigError as exc:
        if isinstance(exc.__cause__, DatabaseError | LedgerError):
            return []  # migrate must be able to create the tables that the module reads
        return [checks.Error(f"redrive's workers cannot start: {exc.message}.", hint=exc.hint, id="redrive.E002")]
    return []


def _check_retention(**_: object) -> list[Any]:
    """Warn if workers would keep every finished delivery."""
    with suppress(Exception):  # only default periods need the ledger, and Django's migrate stores none
        if (rules := _retention_of_workers()) is not None and rules.shortest is not None:
            return []
    message = "redrive's ledger retention is off, so finished jobs and events are kept forever."
    hint = "Set REDRIVE['OPTIONS']['retention'], such as {'delivered': '30d', 'no_op': '30d', 'cancelled': '30d'}."
    return [checks.Warning(message, hint=hint, id="redrive.W004")]


def _retention_of_workers() -> RetentionRules | None:
    """Return the periods that workers would use. Unlike ``app.retention``, a configured default needs no ledger."""
    return (
        app.retention if AppInternals(app).has_explicit_retention else app._settings.default_retention or app.retention
    )

"""``manage.py flush``, extended to the ledger, so that no job acts on a new row that reuses an old row's ID."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from django.conf import settings
from django.core.management import CommandError
from django.core.management.commands import flush
from django.db import connections, transaction

from redrive.config.settings import default_actor
from redrive.contrib.django.application import MANAGE_COMMAND, app
from redrive.contrib.django.databases import is_testing
from redrive.contrib.django.discovery import discover_tasks
from redrive.domain.handlers import is_http_job, is_tenant_job
from redrive.domain.values import DEFAULT_APPLICATION
from redrive.errors import Conflict, NotALedger, NotFound, RedriveError
from redrive.ledger import opening
from redrive.ledger.statements import sql
from redrive.ledger.tables.deployments import binding, list_deployments
from redrive.ledger.tx import Tx
from redrive.operations.erasure.flush import flush_ledger
from redrive.runtime.deployment import describe_deployment
lazy from redrive.runtime.internals import AppInternals


class Command(flush.Command):  # type: ignore[misc]
    """Django's command, which also deletes the ledger's work if the ledger is in the flushed database.

    The ``post_migrate`` signal cannot do this: it follows the commit, and data migrations send it without a flush.
    """

    def handle(self, **options: Any) -> None:
        self._verbosity = options["verbosity"]
        if is_testing():  # see test_database.follow_flushes
            super().handle(**options)
        elif not _contains_ledger(connections[options["database"]]):
            self._report(
                "redrive's ledger is not flushed, so its pending jobs may still refer to the deleted rows. "
                "Cancel those jobs before you start a worker."
            )
            super().handle(**options)
        else:
            self._flush_with_ledger(options)

    def _flush_with_ledger(self, options: dict[str, Any]) -> None:
        if options["interactive"]:
            self.stdout.write("This also deletes redrive's jobs and events, and customers' endpoints and tokens.")
        # Django calls this method only after the user has confirmed.
        operations = app.connection.ops
        original = operations.execute_sql_flush
        operations.execute_sql_flush = partial(self._execute, original)
        try:
            super().handle(**options)
        except CommandError as exc:
            if isinstance(error := exc.__cause__, RedriveError):
                raise CommandError("; ".join(filter(None, ["nothing was flushed", error.message, error.hint]))) from exc
            raise
        finally:
            operations.execute_sql_flush = original

    def _execute(self, flush_tables: Callable[[Sequence[str]], None], statements: Sequence[str]) -> None:
        """Empty Django's tables and the ledger in one transaction."""
        ledger = app.ledger if _ledger_exists() else None
        if ledger is not None:
            discover_tasks()
            ledger.read_sync(_refuse_other_applications)
        with transaction.atomic(using=app.config.database):
            flush_tables(statements)
            if ledger is None or (connection := app.current_transaction()) is None:
                return
            counts = ledger.run_in(connection, partial(flush_ledger, actor=default_actor()))
        if running := counts.pop("running", 0):
            self.stderr.write(f"Jobs that are still running, and were asked to cancel: {running}")
        if counts:
            self._report(f"Deleted from redrive's ledger: {', '.join(f'{kind}: {n}' for kind, n in counts.items())}")

    def _report(self, message: str) -> None:
        if self._verbosity:
            self.stdout.write(message)


def _refuse_other_applications(tx: Tx) -> None:
    """Refuse to empty a ledger that is shared with another application, whose tables Django does not flush."""
    own, now = describe_deployment(AppInternals(app)), app.ledger.estimate()
    for other in binding(list_deployments(tx, now), now):
        if not own.includes(other):
            raise Conflict(
                f"the ledger has application {other.application}, whose name or handlers differ from this project's",
                hint="give this project its own ledger; only if that is an earlier version of this project, run: "
                f"{MANAGE_COMMAND} ledger forget-application {other.application} --reason replaced",
            )
    if app.name == DEFAULT_APPLICATION:  # the other application's workers may not have started yet
        stored = tx.rows(sql("flush_handlers"))
        handlers = {name for name, destination in stored if is_tenant_job(name, destination) and not is_http_job(name)}
        if unknown := sorted(handlers - own.handlers):
            raise Conflict(
                f"the ledger has jobs or schedules of handlers that this project does not define: {', '.join(unknown)}",
                hint="if another application uses the ledger, give this project its own; "
                "if they are this project's former handlers, set its name in REDRIVE['OPTIONS'] and flush again",
            )


def _contains_ledger(connection: Any) -> bool:
    """Return whether a connection is to the ledger's database, and not to one tenant's schema in it."""
    public = getattr(settings, "PUBLIC_SCHEMA_NAME", "public")
    return bool(connection.alias == app.config.database and getattr(connection, "schema_name", public) == public)


def _ledger_exists() -> bool:
    try:
        pending = opening.pending_migrations(app.url).todo
    except NotFound, NotALedger:
        return False
    return not pending or pending[0].version != 1

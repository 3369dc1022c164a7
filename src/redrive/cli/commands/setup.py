"""``init``, ``ledger migrate``, ``check``, ``config``, ``config version``."""

import asyncio
import contextlib
import platform
import sqlite3
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Annotated, Any

import typer

from redrive import __version__
from redrive.cli.binding_check import check_binding, warn_if_unbound
from redrive.cli.command import COMMON_SETTINGS, command, offer_other_ledger, setting_options
from redrive.cli.output import plural
from redrive.cli.session import CliSession
from redrive.config.settings import FILE
from redrive.domain.values import DEFAULT_APPLICATION
from redrive.errors import ConfigError, InvalidInput, RedriveError
from redrive.ledger import opening
from redrive.ledger.checks import CheckResult, check_from_error, check_retention, ok, warning
from redrive.ledger.migrate import SchemaMigration
from redrive.ledger.tables.retention import history_start, store_default_rules
from redrive.process.dry_run import current_dry_run, describe_change, stop_if_dry_run
from redrive.worker.queues import broker
from redrive.worker.queues.url import DATABASE
lazy from redrive.app import Redrive
lazy from redrive.brokers import health
lazy from redrive.cli.alert_checks import check_alerts, send_test_alert
lazy from redrive.cli.destination_setup import load_proxy
lazy from redrive.cli.init_options import InitOptions
lazy from redrive.cli.limit_checks import check_limits, check_overrides, check_templates
lazy from redrive.cli.production_checks import CHECKLIST, NOT_PRODUCTION, check_production
lazy from redrive.config.starter import STARTER_RETENTION, has_config_file, write_starter
lazy from redrive.health.missing_handlers import check_handlers
lazy from redrive.health.pools import check_pools
lazy from redrive.health.sensitive_schedules import check_sensitive_schedules
lazy from redrive.health.storage import check_storage, read_retention
lazy from redrive.ledger.maintenance.shared_retention import check_periods, read_periods
lazy from redrive.ledger.sqlite.connect import wal_defect
lazy from redrive.ledger.tables.deployments import list_deployments
lazy from redrive.runtime.collisions import refuse_collisions
lazy from redrive.runtime.deployment import check_queues, declare_application, describe_deployment
lazy from redrive.runtime.internals import AppInternals
lazy from redrive.webhooks.proxy_setting import proxy_variable
lazy from redrive.webhooks.secret_checks import check_expiry
lazy from redrive.webhooks.sender.tls import has_authorities
lazy from redrive.webhooks.services import DeclaredServices
lazy from redrive.webhooks.stored_secrets import check_keys

ShowSql = Annotated[bool, typer.Option("--sql", help="Print the SQL that would run, and change nothing")]
Finish = Annotated[
    bool, typer.Option("--finish", help="Also apply migrations that are incompatible with older redrive versions")
]
Force = Annotated[
    bool, typer.Option("--force", help="With --finish, migrate even while workers of an older version are running")
]
AllowPublished = Annotated[
    bool,
    typer.Option(
        "--allow-published",
        help="Proceed although a logical replication publication includes the ledger. Prepare its subscribers first",
    ),
]
ForSubscriber = Annotated[
    bool,
    typer.Option("--for-subscriber", help="With --sql, print only the schema changes, for a logical replica"),
]
ForceServices = Annotated[
    bool,
    typer.Option(
        "--force-services",
        help="Apply the declared services even if running workers disagree, or tenants have received their types",
    ),
]
TestAlert = Annotated[
    bool, typer.Option("--test-alert", help="Only send a test notice to the alert receiver, and print its response")
]
_MAX_CHECK_WIDTH = 40
"""The widest column of a piped ``redrive check``. Some values, such as the retention periods, are whole sentences."""


@command("init", changes=True)
def init(session: CliSession, allow_published: AllowPublished = False, force_services: ForceServices = False) -> None:
    """Create the ledger, the database that stores deliveries.

    The ledger is one SQLite file or one PostgreSQL schema. It records its environment name, and commands configured for
    another environment refuse to use it. In a project without a configuration file, a new ledger gets a retention
    period of 30 days, which is stored in the ledger and written to redrive.toml.

    Unless the project already has a ledger, --app and --ledger are recorded in redrive.toml, without the password.
    With --profile, they are recorded in that profile, which may be new. The file's declared services are applied.

    Example: redrive init --ledger postgresql://app@localhost/shop --environment production
    """
    options = InitOptions(session)
    app = session.app()
    warn_if_unbound(session)
    if current_dry_run() is not None:
        _describe_init(session, options, allow_published=allow_published)
    migrations = opening.create(app.url, app.environment, allow_published=allow_published, progress=session.out.note)
    pending_migrations = opening.pending_migrations(app.url).held
    path = opening.path(app.url)
    created = any(migration.version == 1 for migration in migrations)
    is_new_project = created and _is_new_project(session)
    default_rules = None
    if created and not AppInternals(app).has_explicit_retention:
        default_rules = STARTER_RETENTION if is_new_project else app.retention
    if default_rules is not None:
        app.ledger.transact_sync(partial(store_default_rules, rules=default_rules))
    wrote_config = is_new_project and write_starter(Path.cwd(), app.ledger.read_sync(history_start))
    has_recorded = options.record(created=created)
    check_queues(AppInternals(app), app.queues)
    if app.name != DEFAULT_APPLICATION or app.endpoint_template is not None:
        declare_application(AppInternals(app), app.ledger)
    changed_services = _apply_services(session, force=force_services)
    if not session.out.is_table:
        session.out.document(
            {
                "ledger": opening.redact_url(app.url),
                "path": path,
                "environment": app.environment,
                "steps": [migration.label for migration in migrations],
                "pending": [migration.label for migration in pending_migrations],
                "created": created,
                "config_written": options.file if has_recorded else FILE if wrote_config else None,
            }
        )
        return
    location = path or opening.redact_url(app.url)
    if created:
        session.out.line(f"created ledger {location} for environment {app.environment!r}")
    elif migrations:
        session.out.line(
            f"ledger {location} already exists; applied {', '.join(migration.label for migration in migrations)}"
        )
    else:
        outcome = "" if has_recorded or changed_services else "; nothing was changed"
        session.out.line(f"ledger {location} already exists for environment {app.environment!r}{outcome}")
    if wrote_config:
        session.out.note(f"wrote {FILE}")
    if default_rules == STARTER_RETENTION:
        session.out.note("stored in the ledger: finished deliveries are deleted after 30 days, or 90 if dead-lettered")
    elif default_rules is not None:
        session.out.note(f"stored in the ledger: the retention periods {default_rules}")
    elif created and not AppInternals(app).has_explicit_retention:
        session.out.note(
            f"the ledger keeps every delivery; to limit its size, add this at the top of {FILE}: "
            'retention = { delivered = "30d", no_op = "30d", cancelled = "30d", dead = "90d" }'
        )
    _note_pending_migrations(session, pending_migrations)
    if created and not changed_services:
        _suggest_first_steps(session)


def _declared_services(app: Redrive) -> DeclaredServices | None:
    services = AppInternals(app).services
    return None if services is None else DeclaredServices(app.ledger, services, app.address_policy, app.name)


def _apply_services(session: CliSession, *, force: bool) -> list[str]:
    """Apply the ``[services]`` table, warn of any part that is not in effect, and return the changes."""
    services = _declared_services(session.app())
    if services is None:
        if force:
            raise InvalidInput("--force-services requires a [services] table in redrive.toml", param="force_services")
        return []
    changes = services.apply(force=force, actor=session.settings.actor)
    for change in changes:
        session.out.note(f"applied the configuration of service {change}")
    for finding in services.check():
        if finding.state != "ok":
            session.out.warn(f"{finding.value}; {finding.advice}")
    return changes


def _suggest_first_steps(session: CliSession) -> None:
    app_option = "" if session.settings.app else " --app MODULE:ATTR"
    app_text = " with the import path of your Redrive object" if app_option else ""
    for line in (
        f"to run jobs, declare a task with @app.task, and start a worker{app_text}:",
        f"  redrive up{app_option}",
        "to send webhooks:",
        "  redrive destination add orders https://example.com/hooks --generate-secret orders.secret",
        "  redrive publish order.paid '{\"order\": 1}' --event-id order-1",
        "  redrive up",
        "to delete expired rows, add a [cleanup.NAME] policy to the configuration file, and run:",
        "  redrive sweep install",
    ):
        session.out.note(line)


@command("ledger migrate", changes=True)
def migrate(
    session: CliSession,
    sql: ShowSql = False,
    finish: Finish = False,
    force: Force = False,
    allow_published: AllowPublished = False,
    for_subscriber: ForSubscriber = False,
) -> None:
    """Upgrade the ledger's schema to this version of redrive.

    Idempotent, and safe while workers and the application run. If it is interrupted, run it again. Migrations that
    remove something are postponed: once every process is upgraded, run the command again with --finish.

    To upgrade from 1.0.0rc1 or earlier, first stop every process that uses the ledger. That upgrade needs no --finish.

    Example: redrive ledger migrate --sql
    """
    if force and not finish:
        raise InvalidInput("--force requires --finish", param="force")
    if for_subscriber and not sql:
        raise InvalidInput("--for-subscriber requires --sql", param="for_subscriber")
    app = session.app()
    if sql:
        text = opening.migration_script(
            app.url, app.environment, finish, force, allow_published=allow_published, for_subscriber=for_subscriber
        )
        if session.out.is_table:
            session.out.raw(text)
            session.out.note("-- nothing is pending" if not text else "-- nothing was changed")
        else:
            session.out.document({"pending": bool(text), "sql": text})
        return
    opening.pending_migrations(app.url)  # Fail if the ledger is missing, instead of creating it.
    if current_dry_run() is not None:
        _describe_migrations(app.url, app.environment, finish=finish, force=force, allow_published=allow_published)
    applied = opening.create(
        app.url, app.environment, finish=finish, force=force, allow_published=allow_published, progress=session.out.note
    )
    if app.name != DEFAULT_APPLICATION:
        declare_application(AppInternals(app), app.ledger)
    applied_labels = [migration.label for migration in applied]
    pending_migrations = opening.pending_migrations(app.url).held
    if not session.out.is_table:
        session.out.document(
            {
                "ledger": opening.redact_url(app.url),
                "environment": app.environment,
                "steps": applied_labels,
                "pending": [migration.label for migration in pending_migrations],
            }
        )
        return
    if applied_labels:
        session.out.line(f"applied {plural(len(applied_labels), 'migration')}: {', '.join(applied_labels)}")
    else:
        session.out.line(
            "nothing was changed" if pending_migrations else "the ledger is up to date; nothing was changed"
        )
    _note_pending_migrations(session, pending_migrations)


def _is_new_project(session: CliSession) -> bool:
    """Return whether the project has neither a configuration file nor any retention setting."""
    has_retention = AppInternals(session.app()).has_explicit_retention or session.settings.default_retention is not None
    return not (has_retention or has_config_file(session.settings) or Path(FILE).exists())


def _describe_init(session: CliSession, options: InitOptions, *, allow_published: bool) -> None:
    """End a dry run of ``init``, which must not create the file or the schema."""
    app = session.app()
    if opening.check_creation(app.url, app.environment, allow_published=allow_published):
        if options.should_record(created=False):
            describe_change(f"write {options.file}")
        if AppInternals(app).services is not None:
            describe_change("apply any changes to the declared services")
        _describe_migrations(app.url, app.environment, allow_published=allow_published)
    changes = [f"create ledger {opening.path(app.url) or opening.redact_url(app.url)} for {app.environment!r}"]
    if _is_new_project(session):
        changes.append(f"write {FILE}")
    elif options.should_record(created=True):
        changes.append(f"write {options.file}")
    stop_if_dry_run(*changes, created=True)


def _describe_migrations(
    url: str, environment: str, *, finish: bool = False, force: bool = False, allow_published: bool
) -> None:
    """End a dry run with the migrations that would be applied to an existing ledger."""
    # Check the environment, the running workers and the publications.
    opening.migration_script(url, environment, finish, force, allow_published=allow_published)
    pending = opening.pending_migrations(url)
    labels = [migration.label for migration in (*pending.todo, *(pending.held if finish else ()))]
    stop_if_dry_run(*(f"apply migration {label}" for label in labels), steps=labels)


def _note_pending_migrations(session: CliSession, migrations: Sequence[SchemaMigration]) -> None:
    if migrations:
        session.out.note(f"breaking migrations are pending: {', '.join(migration.label for migration in migrations)}")
        session.out.note(f"once every worker runs redrive {__version__}, run: redrive ledger migrate --finish")


@command("check", settings=("retention", "mechanism"))
def check(session: CliSession, test_alert: TestAlert = False) -> int:
    """Check the installation, and its readiness for production.

    Checks the ledger's connection, schema, settings, size, clock and privileges, and the configured queues. Unless the
    environment is development or test, also reports the items of the production checklist that it can see.

    Suggests a fix for each problem and changes nothing. Exits with 1 if a check fails, but not for a warning.

    Example: redrive check --environment production
    """
    if test_alert:
        return send_test_alert(session)
    has_consumers = any(queue.consume for queue in (session.settings.queues or {}).values())
    app = session.app(handlers=has_consumers or isinstance(session.settings.alerts, str))
    try:
        retention = app.retention
    except RedriveError:  # the default depends on the ledger, whose problem the checks report
        retention = session.settings.default_retention
    findings = [*_check_ledger(session)]
    has_schema = any(finding.check == "schema" and finding.state != "failed" for finding in findings)
    periods = retention
    if has_schema:
        with contextlib.suppress(RedriveError):  # the failed checks explain why the ledger cannot be read
            periods = read_retention(app.ledger, retention)
    findings += [check_retention(periods), _check_ca_certificates()]
    findings += check_binding(session)
    if all(finding.state != "failed" for finding in findings):
        if session.selected_tenant is None:
            findings += check_storage(app.ledger, retention)
            findings += check_pools(app.ledger)
        if not AppInternals(app).signing.keys and check_keys(app.ledger, AppInternals(app).signing.keys):
            session.import_app()  # secrets are stored, and the application may have their keys
            app = session.app()
        findings += [*check_expiry(app.ledger), *check_keys(app.ledger, AppInternals(app).signing.keys)]
    else:
        session.out.note("size and secrets were not checked; fix the failures and run redrive check again")
    if has_schema:
        with contextlib.suppress(RedriveError):  # the failed checks above explain why the ledger cannot be read
            if services := _declared_services(app):
                findings += services.check()
    if has_schema and session.selected_tenant is None:
        with contextlib.suppress(RedriveError):  # the failed checks above explain why the ledger cannot be read
            findings += check_periods(retention, read_periods(app.ledger))
            findings += [*check_templates(session), *check_overrides(session)]
            findings += check_limits(session)
            findings += check_handlers(app.ledger, lambda: _handler_names(session))
            findings += check_sensitive_schedules(app.ledger)
    findings += check_alerts(session, has_schema=has_schema)
    if app.mechanism != DATABASE:
        findings.append(asyncio.run(broker.check(app.mechanism, app.environment)))
    if app.queues:
        handlers = AppInternals(app).job_handlers if session.settings.app else None
        findings += health.check(app.queues.values(), handlers, ledger=app.ledger if has_schema else None)
    findings += _check_proxy(session)
    is_development = app.environment in NOT_PRODUCTION
    if has_schema and session.selected_tenant is None and not is_development:
        with contextlib.suppress(RedriveError):  # the failed checks above explain why the ledger cannot be read
            findings += check_production(session, periods)
    if has_schema and session.selected_tenant is None:
        with contextlib.suppress(RedriveError):  # other checks report a failed import or an unreadable ledger
            findings += _check_collisions(session)
    is_healthy = all(check_result.state != "failed" for check_result in findings)
    if not session.out.is_table:
        results = [check_result._asdict() for check_result in findings]
        session.out.document({"ok": is_healthy, "checks": results})
        return 0 if is_healthy else 1
    _print_findings(session, findings)
    if is_healthy and is_development:
        session.out.note(f"this is a {app.environment} ledger; before you go live, follow {CHECKLIST}")
    return 0 if is_healthy else 1


def _print_findings(session: CliSession, findings: Sequence[CheckResult]) -> None:
    """Print the table of checks. Advice of several lines follows the table, so that the lines can be pasted."""
    rows, lines_below = [], []
    for finding in findings:
        advice = offer_other_ledger(finding.advice or "")
        if "\n" in advice:
            lines_below += ["", *f"{finding.check}: {advice}".split("\n")]
            advice = "see below"
        rows.append((finding.check, session.out.format_state(finding.state), finding.value, advice))
    session.out.table(("CHECK", "STATE", "VALUE", "WHAT TO DO"), rows, max_width=_MAX_CHECK_WIDTH)
    for line in lines_below:
        session.out.line(line)


def _check_ledger(session: CliSession) -> list[CheckResult]:
    """Run the ledger's own checks. Omit the warning about Alembic if the application hides the tables from it."""
    app = session.app()
    findings = list(opening.run_checks(app.url, app.environment))
    others = [finding for finding in findings if finding.check != "alembic"]
    if others != findings and session.settings.app is not None:
        with contextlib.suppress(RedriveError):  # the check of the handlers reports a failed import
            is_hidden = session.load_app(session.settings.app)._is_hidden_from_alembic
            if is_hidden is not None and is_hidden():
                return others
    return findings


def _check_collisions(session: CliSession) -> list[CheckResult]:
    """Report a declaration for which this application's workers would be refused. May reopen the application."""
    now = session.app().ledger.estimate()
    if not session.app().ledger.read_sync(lambda tx: list_deployments(tx, now)):
        return []
    session.import_app()
    app = AppInternals(session.app(handlers=True))
    own = describe_deployment(app)
    try:
        app.ledger.read_sync(lambda tx: refuse_collisions(tx, now, own, app.known_schedules))
    except ConfigError as exc:
        return [check_from_error("applications", exc)]
    return []


def _handler_names(session: CliSession) -> tuple[str, ...] | None:
    """Return the handlers of the configured application, or None if there is none or it cannot be imported."""
    try:
        return None if session.settings.app is None else session.load_app(session.settings.app).handlers
    except RedriveError as exc:
        session.out.note(f"waiting jobs were compared with the running workers only: {exc.message}")
        return None


def _check_ca_certificates() -> CheckResult:
    """Check that CA certificates are available for HTTPS webhooks."""
    if has_authorities():
        return ok("certificate authorities", "found")
    return warning(
        "certificate authorities",
        "none: HTTPS webhooks are deferred unless their destination has its own CA file",
        "install ca-certificates (on macOS run Python's Install Certificates.command), or name a file in SSL_CERT_FILE",
    )


def _check_proxy(session: CliSession) -> list[CheckResult]:
    """Report the default proxy, or a proxy variable that requests ignore. May reopen the application."""
    if variable := proxy_variable():
        load_proxy(session)
    try:
        proxy = AppInternals(session.app()).signing.proxy.choose()
    except RedriveError as exc:
        return [warning("proxy", exc.message, exc.hint or "set the proxy's URL wherever workers run")]
    if proxy is not None:
        return [ok("proxy", f"{proxy}; services and alert receivers at private addresses are reached directly")]
    if variable is None:
        return []
    advice = f'to send them through that proxy, set proxy = "env:{variable}" in redrive.toml'
    return [warning("proxy", f"none: webhooks and alerts ignore {variable}", advice)]


@command("config", settings=[name for name in setting_options() if name not in COMMON_SETTINGS])
def config(session: CliSession) -> None:
    """Show every setting with its value and source.

    The password in the ledger URL is hidden.

    Example: redrive config --profile production
    """
    settings, worker = session.settings, session.settings.worker()
    if settings.app is not None and session.api_client is None:
        worker = session.app().worker_settings
        settings = session.settings.with_worker(worker, f"app {settings.app}")
    if worker.drain_s != settings.drain:
        settings = settings.with_value("drain", worker.drain_s, "the longest timeout in services")
    items = [
        (name, opening.redact_url(value) if name == "ledger" else value, origin)
        for name, value, origin in settings.items()
    ]
    if not session.out.is_table:
        settings_json = {name: {"value": _to_json_value(value), "origin": origin} for name, value, origin in items}
        session.out.document({"profile": session.profile, "settings": settings_json})
        return
    thread_slots = worker._for_threads().slots
    remark = "" if thread_slots == worker.slots else f"; {thread_slots} with handlers that are not async"
    rows = [
        (name, _format_setting(name, value), origin + (remark if name == "slots" else ""))
        for name, value, origin in items
    ]
    session.out.table(("SETTING", "VALUE", "FROM"), rows)


def _to_json_value(value: Any) -> Any:
    return list(value) if isinstance(value, tuple) else value


def _format_setting(name: str, value: Any) -> str:
    if value is None or value == ():
        return "-"
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, tuple):
        return ", ".join(map(str, value))
    if isinstance(value, float):
        return f"{value:g}" if name == "retry_share" else f"{value:g} s"
    return str(value)


@command("config version")
def version(session: CliSession) -> None:
    """Show the versions of redrive, Python and the database driver.

    Also warns if the SQLite version has a known defect.

    Example: redrive config version
    """
    try:
        uses_postgres = opening.is_postgres(session.settings.ledger)
    except RedriveError:  # Print the version even if the configuration is invalid.
        uses_postgres = False
    psycopg, libpq = _driver_versions()

    versions = {
        "redrive": __version__,
        "python": platform.python_version(),
        "sqlite": sqlite3.sqlite_version,
        "sqlite_defect": wal_defect(),
        "psycopg": psycopg,
        "libpq": libpq,
    }
    if not session.out.is_table:
        session.out.document(versions)
        return
    driver_text = f"SQLite {versions['sqlite']}"
    if uses_postgres:
        driver_text = "no psycopg" if psycopg is None else f"psycopg {psycopg}, libpq {libpq}"
    session.out.line(f"redrive {__version__} (Python {versions['python']}, {driver_text})")
    if versions["sqlite_defect"] is not None and not uses_postgres:
        session.out.note(str(versions["sqlite_defect"]))


def _driver_versions() -> tuple[str | None, str | None]:
    """Return the versions of psycopg and libpq, or (None, None) if psycopg is not installed."""
    try:
        import psycopg
    except ImportError:
        return None, None
    libpq_version = psycopg.pq.version()
    return psycopg.__version__, f"{libpq_version // 10_000}.{libpq_version % 10_000}"

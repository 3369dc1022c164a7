"""``up``, ``worker`` and ``worker relay``: run and list workers."""

import contextlib
import json
import os
import sys
from collections.abc import Callable, Iterable
from typing import Annotated, Any, Final

import typer

from redrive.cli.command import command
from redrive.cli.output import format_ago, format_time, format_utc, plural
from redrive.cli.session import CliSession
from redrive.config.settings import ENDPOINT_ADDRESS_SETTINGS, flag_name
from redrive.domain.values import duration_us
from redrive.errors import InvalidInput, NotFound
from redrive.ledger import opening
from redrive.ledger.statements import sql
from redrive.worker.queues.url import DATABASE, redacted
lazy from redrive.app import Redrive
lazy from redrive.cli.app_logs import application_logs
lazy from redrive.cli.binding_check import check_binding, warn_if_unbound
lazy from redrive.cli.console import serve_sites
lazy from redrive.cli.launcher import loaded_apps
lazy from redrive.runtime.backlog import BurstResult, due_elsewhere, is_idle
lazy from redrive.runtime.backlog import next_due as query_next_due
lazy from redrive.runtime.dedicated_relay import run
lazy from redrive.runtime.internals import AppInternals
lazy from redrive.runtime.isolation import BURST_IDLE_S, mark_as_child
lazy from redrive.runtime.open_files import describe_slots
lazy from redrive.runtime.parent_check import check_parent, child_environment
lazy from redrive.runtime.probe_server import serve_probes
lazy from redrive.runtime.reloader import run_with_reload
lazy from redrive.runtime.selection import select_handlers, unknown_pool_warnings
lazy from redrive.runtime.supervisor import Supervisor, stop_with_parent
lazy from redrive.runtime.template_process import is_template
lazy from redrive.webhooks.model import count_destinations
lazy from redrive.worker.error_details import package_of
lazy from redrive.worker.queues.broker import TicketBroker

_HANDLER_SETTINGS: Final = ("handler", "exclude_handler", "pool")
_WORKER_SETTINGS: Final = (
    "app_version",
    "mechanism",
    "slots",
    "webhook_slots",
    "prefetch",
    "lease",
    "reap",
    "poll",
    "drain",
    "threads",
    "solo_children",
    "max_jobs",
    "max_memory",
    "retry_share",
    "max_payload",
    "allowed_private",
    "allowed_ports",
    "allow_http",
    *ENDPOINT_ADDRESS_SETTINGS,
    "retention",
    "log_format",
    *_HANDLER_SETTINGS,
)
_SERVER_SETTINGS: Final = ("console", "public_url", "portal", "portal_url", "trusted_proxies", "probe")
_MAX_LISTED_HANDLERS = 8

UntilIdle = Annotated[
    bool, typer.Option("--until-idle", help="Exit when no work remains, after waiting for scheduled retries")
]
Burst = Annotated[bool, typer.Option("--burst", help="Exit when no delivery is due now, and print the next due time")]
Linger = Annotated[
    str | None,
    typer.Option(
        "--linger", help="With --burst, how long to wait for new work before exiting (default: 0s)", metavar="TIME"
    ),
]
Reload = Annotated[
    bool, typer.Option("--reload", help="Restart when a Python or configuration file changes; for development")
]
ReloaderPipe = Annotated[int | None, typer.Option("--reloader-pipe", hidden=True)]
Solo = Annotated[bool, typer.Option("--solo", hidden=True)]
ParentPipe = Annotated[int | None, typer.Option("--parent-pipe", hidden=True)]
ProbePipe = Annotated[int | None, typer.Option("--probe-pipe", hidden=True)]


@command("up", settings=(*_WORKER_SETTINGS, *_SERVER_SETTINGS))
def up(
    session: CliSession, until_idle: UntilIdle = False, reload: Reload = False, reloader_pipe: ReloaderPipe = None
) -> int:
    """Run a worker and the web console in one process.

    Logs unsuccessful attempts to stderr and prints a summary on exit. Ctrl-C shuts down gracefully.
    With --portal, it also serves the customer portal at a separate address.

    Example: redrive up --app shop.tasks:app
    """
    session.out.set_log_format(session.settings.log_format)
    if reload:
        return _reload(session, "up", exits_when_idle=until_idle)
    _drain_on_parent_exit(session, reloader_pipe)
    if reloader_pipe is not None:
        _check_parent(session)
    with session.out.log_failed_attempts(), _serve_probes(session) as probe_fd:
        sites = contextlib.nullcontext() if until_idle else serve_sites(session)
        return _run_worker(session, "up", until_idle, server_context=sites, probe_fd=probe_fd)


@command("worker", settings=(*_WORKER_SETTINGS, "processes", "probe"))
def worker(
    session: CliSession,
    until_idle: UntilIdle = False,
    burst: Burst = False,
    linger: Linger = None,
    parent_pipe: ParentPipe = None,
    solo: Solo = False,
    reload: Reload = False,
    reloader_pipe: ReloaderPipe = None,
    probe_pipe: ProbePipe = None,
) -> int:
    """Run workers, or list the running ones.

    SIGTERM or Ctrl-C starts a graceful shutdown, in which running attempts get the --drain time to finish. Only a
    second Ctrl-C (SIGINT) exits immediately, and unfinished attempts are then recovered when their leases expire.

    With --burst, the worker exits with 0 once nothing has been due or running for the --linger time. With --until-idle,
    it also waits for retries, which can take days under the default policies.

    Example: redrive worker --app shop.tasks:app --processes 4
    """
    if until_idle and burst:
        raise InvalidInput("--until-idle cannot be combined with --burst", param="burst")
    if linger is not None and not burst:
        raise InvalidInput("--linger requires --burst", param="linger", hint="add --burst, or remove --linger")
    session.out.set_log_format(session.settings.log_format)
    linger_s = None if not burst else duration_us("0" if linger is None else linger, "linger") / 1e6
    if reload:
        return _reload(session, "worker", exits_when_idle=until_idle or burst)
    _drain_on_parent_exit(session, reloader_pipe if parent_pipe is None else parent_pipe)
    if parent_pipe is not None:
        if solo:
            mark_as_child()
        _check_parent(session)
        isolation_pipe = parent_pipe if solo else None
        return _run_worker(
            session, "worker", until_idle, linger_s, announce=False, isolation_pipe=isolation_pipe, probe_fd=probe_pipe
        )
    if reloader_pipe is not None:
        _check_parent(session)
    if session.settings.processes == 1 and not session.app(handlers=True).worker_settings._recycles:
        with _serve_probes(session) as probe_fd:
            return _run_worker(session, "worker", until_idle, linger_s, probe_fd=probe_fd)
    return _supervise(session, until_idle, linger_s)


@command(
    "worker relay",
    settings=("mechanism", "slots", "lease", "reap", "retention", "log_format", *_HANDLER_SETTINGS, "probe"),
)
def relay(session: CliSession) -> None:
    """Signal due work to a broker, so that workers can scale to zero.

    Keeps one ticket in the mechanism's queue for each worker that is needed. Also runs schedules, replays and lease
    recovery, but no deliveries. Use the same application and settings as the workers. You do not need this command
    while at least one worker runs permanently.

    Example: redrive worker relay --app shop.tasks:app --mechanism redis://localhost:6379/0
    """
    session.out.set_log_format(session.settings.log_format)
    app = session.app(handlers=True)
    session.out.note(
        f"redrive worker relay: {app.ledger.where} ({app.environment}), mechanism {redacted(app.mechanism)}"
    )
    with _application_logs(session, app), _serve_probes(session) as probe_fd:
        run(AppInternals(app), probe_fd)


def _serve_probes(
    session: CliSession, pids: Callable[[], list[int]] = lambda: [os.getpid()]
) -> contextlib.AbstractContextManager[int | None]:
    """Return a context that serves the probes of ``pids()``, if configured, and gives the pipe for their reports."""
    if session.settings.probe is None:
        return contextlib.nullcontext()
    session.app(handlers=True)  # an application may fork or patch threading when it is imported
    return serve_probes(session.settings.probe, pids)


def _drain_on_parent_exit(session: CliSession, pipe: int | None) -> None:
    """Drain when the parent closes ``pipe``. The drain time is read lazily, after the application is imported."""
    if pipe is not None and not is_template():  # a template must not start a thread
        stop_with_parent(pipe, lambda: session.drain_s)


def _check_parent(session: CliSession) -> None:
    """In a child process, load the application and raise unless it has the parent's databases."""
    check_parent(AppInternals(session.app(handlers=True)))


def _reload(session: CliSession, name: str, *, exits_when_idle: bool) -> int:
    if exits_when_idle:
        raise InvalidInput("--reload cannot be combined with --until-idle or --burst", param="reload")
    arguments = _command_line(session, name)
    config = session.config or os.environ.get("REDRIVE_CONFIG")
    app = loaded_apps.get(session.flags.get("app", ""))
    environment = {} if app is None else child_environment(AppInternals(app))
    return run_with_reload(
        lambda fd: [*arguments, "--reloader-pipe", str(fd)], config, session.out.print_stderr, environment
    )


def _application_logs(session: CliSession, app: Redrive) -> contextlib.AbstractContextManager[None]:
    """Return a context in which the logs of the application's and its handlers' packages join the worker's log."""
    app_package = (session.settings.app or "").partition(":")[0].partition(".")[0]
    return application_logs(
        session.out, [app_package, *(package_of(job.function) for job in AppInternals(app).job_handlers.values())]
    )


def _open_app(session: CliSession, *, announce: bool = True) -> Redrive:
    """Open the application's ledger now, to fail before the startup message and not in every child process."""
    app = session.app(handlers=True)
    if announce:
        warn_if_unbound(session)
    try:
        _ = app.ledger
    except NotFound:
        if (
            session.settings.app
            and AppInternals(app).has_default_ledger
            and session.out.is_table
            and not check_binding(session)
        ):
            session.out.note("if a factory or lifespan calls bind(), point --app at a module that binds on import")
        raise
    if announce:
        for warning in unknown_pool_warnings(AppInternals(app)):
            session.out.warn(warning)
    return app


def _run_worker(
    session: CliSession,
    command_name: str,
    until_idle: bool,
    linger_s: float | None = None,
    *,
    announce: bool = True,
    isolation_pipe: int | None = None,
    server_context: contextlib.AbstractContextManager[None] | None = None,
    probe_fd: int | None = None,
) -> int:
    """Run a worker in this process until it exits. ``isolation_pipe`` is set only in an isolated child."""
    app = _open_app(session, announce=announce)
    session.export_selection()
    if announce:
        session.out.note(f"redrive {command_name}: {_startup_summary(session, app)}")
    from redrive.runtime.runner import run

    # The command with which this worker starts child processes for deliveries that must run in isolation.
    command = None
    if isolation_pipe is None:
        command = [*child_arguments(session, False, None if linger_s is None else BURST_IDLE_S), "--solo"]
    with _application_logs(session, app), server_context or contextlib.nullcontext():
        burst_result = run(
            AppInternals(app),
            until_idle=until_idle,
            burst=linger_s is not None,
            linger=linger_s or 0.0,
            solo=isolation_pipe,
            solo_command=command,
            owned=True,  # the process runs only this worker, so it may exit despite leftover threads
            probe_fd=probe_fd,
        )
    if announce:
        session.out.note(_exit_reason(app, burst_result, until_idle))
        if linger_s is not None:
            _print_burst_result(session, burst_result)
    return 0


def _print_burst_result(session: CliSession, burst_result: BurstResult | None) -> None:
    """Print what is still pending when ``worker --burst`` exits, and when the next delivery is due.

    ``burst_result`` is None if the worker was interrupted.
    """
    if not session.out.is_table:
        empty_result = dict.fromkeys(("next_due_at", "next_due_us", "due_elsewhere", "kept_back"))
        document = empty_result if burst_result is None else burst_result.as_dict()
        session.out.raw(json.dumps({"spent": burst_result is not None, **document}))
    elif burst_result is not None:
        idle_text = (
            "no pending deliveries for this worker's handlers"
            if burst_result.due_elsewhere.count
            else "no pending deliveries"
        )
        throttled_text = ""
        if burst_result.kept_back.count:
            throttled_text, idle_text = (
                f"{burst_result.kept_back} due but paused or throttled; ",
                "nothing is scheduled for later",
            )
        session.out.line(throttled_text + next_due(burst_result.next_due_at, burst_result.next_due_us, idle_text))


def _exit_reason(app: Redrive, burst_result: BurstResult | None, until_idle: bool) -> str:
    """Describe why the worker exited, and any due deliveries that are blocked or need another worker."""
    if burst_result is None and not (until_idle and is_idle(AppInternals(app))):
        return "drained and stopped"
    if burst_result is not None and burst_result.kept_back.count:
        return f"nothing can start: {burst_result.kept_back} due but paused or throttled (see redrive why)"
    other_due = due_elsewhere(AppInternals(app)) if burst_result is None else burst_result.due_elsewhere
    if other_due.count:
        return f"nothing that this worker executes is {'left to do' if until_idle else 'due'} ({other_due} due for " + (
            "other pools or handlers: redrive status)"
            if app.worker_settings.pools
            else "handlers that it does not have: redrive worker versions)"
        )
    idle_text = "nothing is left to do" if until_idle else "nothing is due"
    live_replays = app.ledger.peek_sync(lambda tx: tx.rows(sql("replay_live")))
    running_replay = next((replay_id for replay_id, state in live_replays if state == "releasing"), None)
    if running_replay is not None:
        return f"{idle_text}, but a replay is still running: redrive replay watch {running_replay}"
    if until_idle and app.ledger.peek_sync(lambda tx: tx.rows(sql("count_dead_letters"), (1,))[0][0]):
        return f"{idle_text}, but dead letters remain; to see why they failed, run: redrive failures"
    return idle_text


def next_due(at: int | None, us: int | None, nothing: str = "no pending deliveries") -> str:
    """Format ``next due at 10:07:31Z, in 3 min``, adding the date if it is not today.

    ``at`` is the due time in Unix microseconds, and ``us`` is the time from now until then.
    """
    if at is None or us is None:
        return nothing
    now = at - us
    day, clock = format_utc(at).split(" ")
    time_text = clock if day == format_utc(now).split(" ")[0] else f"{day} {clock}"
    return f"next due at {time_text}, {format_ago(at, now)}"


def _startup_summary(session: CliSession, app: Redrive) -> str:
    names = list(select_handlers(AppInternals(app)))
    handlers = ", ".join(names)
    if len(names) > _MAX_LISTED_HANDLERS and session.settings.log_format == "text" and session.out.verbosity < 1:
        handlers = f"{', '.join(names[:3])} and {len(names) - 3:,} more (-v lists them)"
    settings = app.worker_settings
    destination_count, disabled_count = app.ledger.read_sync(count_destinations)
    destinations_text = plural(destination_count, "destination") + (
        f" ({disabled_count} disabled)" if disabled_count else ""
    )
    pools = f"pools {', '.join(settings.pools)}, " if settings.pools else ""
    broker = "" if app.mechanism == DATABASE else f", mechanism {redacted(app.mechanism)}"
    return (
        f"{opening.redact_url(app.url)} ({app.environment}), {pools}handlers {handlers}, {destinations_text}, "
        f"{plural(settings.slots, 'slot')}{describe_slots(settings)}, {'prefetch, ' * settings.prefetch}"
        f"lease {settings.lease_s:g} s{broker}; Ctrl-C drains"
    )


def _supervise(session: CliSession, until_idle: bool, linger_s: float | None) -> int:
    """Run and supervise the configured number of worker processes, and return the exit code."""
    app = _open_app(session)
    if app.mechanism != DATABASE:
        TicketBroker(app.mechanism, app.environment)  # fail now for a missing client library
    count = session.settings.processes
    session.out.note(f"redrive worker: {count} process{'es, each' * (count > 1)}: {_startup_summary(session, app)}")
    drain_s, environment = app.worker_settings.drain_s, child_environment(AppInternals(app))
    app.close()
    arguments = child_arguments(session, until_idle, linger_s)
    supervisor: Supervisor | None = None
    with _serve_probes(session, lambda: [] if supervisor is None else supervisor.pids()) as probe_fd:
        if probe_fd is not None:
            arguments += ["--probe-pipe", str(probe_fd)]
        supervisor = Supervisor(
            lambda fd: [*arguments, "--parent-pipe", str(fd)],
            count,
            drain_s=drain_s,
            until_idle=until_idle or linger_s is not None,
            report=session.out.print_stderr,
            pass_fds=() if probe_fd is None else (probe_fd,),
            environment=environment,
        )
        status = supervisor.run()
    if linger_s is not None and status == 0:
        _print_burst_result(session, None if supervisor.was_stopped else query_next_due(AppInternals(app)))
    return status


def child_arguments(session: CliSession, until_idle: bool, linger_s: float | None = None) -> list[str]:
    """Build the command line of a single child worker with the same settings."""
    mode = ["--until-idle"] if until_idle else []
    if linger_s is not None:
        mode += ["--burst", "--linger", f"{linger_s:.6f}"]
    return _command_line(session, "worker", "--processes", "1", mode=mode, omit=("processes", *_SERVER_SETTINGS))


def _command_line(session: CliSession, *words: str, mode: Iterable[str] = (), omit: tuple[str, ...] = ()) -> list[str]:
    """Build a command line with this session's settings, except those in ``omit``, and the ``mode`` options."""
    if not sys.executable:
        raise InvalidInput("cannot start worker processes because sys.executable is not set", param="processes")
    # -P keeps a module in the working directory from shadowing the redrive package.
    arguments = [sys.executable, "-P", "-m", "redrive", *words]
    for name, value in session.flags.items():
        if name in omit:
            continue
        if isinstance(value, bool):
            arguments.append(flag_name(name) if value else "--no-" + name.replace("_", "-"))
            continue
        for item in value if isinstance(value, list | tuple) else [value]:
            arguments += [flag_name(name), str(item)]
    if session.config is not None:
        arguments += ["--config", session.config]
    if session.profile is not None:
        arguments += ["--profile", session.profile]
    arguments += mode
    verbosity = session.out.verbosity
    arguments += ["-q"] if verbosity < 0 else ["-v"] * verbosity
    return [os.fspath(argument) for argument in arguments]


@command("worker list")
def list_(session: CliSession) -> None:
    """List the workers that have not shut down.

    A worker is silent after three missed heartbeats, and stale after two minutes without one.

    Example: redrive worker list -o json
    """
    workers = session.operations.workers()
    if not session.out.is_table:
        session.out.records(worker.as_dict() for worker in workers)
        return
    if not workers:
        session.out.note("no worker is running; start one: redrive worker")
        return
    now = session.now()
    rows: list[tuple[Any, ...]] = [
        (
            worker.name,
            "stale" if worker.stale else "silent" if worker.silent else "running",
            f"{worker.host}:{worker.pid}",
            worker.version + (f", app {worker.app_version}" if worker.app_version else ""),
            format_payload_versions(worker.routes) + _format_pools(worker.pools),
            format_time(worker.started_at, now),
            format_time(worker.seen_at, now),
            f"{worker.leases:,}",
            f"{worker.slots:,}" + (f" + {worker.webhook_slots:,} for webhooks" if worker.webhook_slots else ""),
        )
        for worker in workers
    ]
    headers = ("WORKER", "STATE", "WHERE", "VERSION", "HANDLERS", "STARTED", "SEEN", "LEASES", "SLOTS")
    session.out.table(headers, rows, right=("LEASES",))


def _format_pools(pools: tuple[str, ...]) -> str:
    return f" in {'pool' if len(pools) == 1 else 'pools'} {', '.join(pools)}" if pools else ""


def format_payload_versions(routes: Iterable[tuple[str, int]]) -> str:
    """Format each handler's payload versions: ``job v1 v2, webhook v1``."""
    by_handler: dict[str, list[int]] = {}
    for handler, version in routes:
        by_handler.setdefault(handler, []).append(version)
    return ", ".join(
        f"{name} {' '.join(f'v{number}' for number in sorted(by_handler[name]))}" for name in sorted(by_handler)
    )

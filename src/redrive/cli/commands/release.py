"""``replay start`` and the commands for a running replay: run a replay plan at a controlled rate."""

import contextlib
import signal
import threading
import time
from collections.abc import Iterator
from typing import Annotated, Any, Final

import typer

from redrive.cli.command import EXIT_INTERRUPTED, Reason, UnusedYes, command
from redrive.cli.commands.replay_output import (
    ReplayId,
    Wait,
    format_replay,
    is_interactive,
    print_approval_steps,
    print_replay_change,
    replay_exit_code,
    replay_json,
    show_report,
)
from redrive.cli.operation_options import operation_command
from redrive.cli.output import plural
from redrive.cli.session import CliSession
from redrive.cli.values import read_seconds
from redrive.domain.limits import Rate
from redrive.errors import InvalidInput
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.operations.replays.releases import Releases
from redrive.process.dry_run import current_dry_run, describe_change, stop_if_dry_run

_CHECK_S: Final = 2.0
"""Seconds between checks for blocked destinations and missing workers while watching."""
OptionalReplayId = Annotated[str | None, typer.Argument(help="Replay ID (rdr_...); omit with --all", metavar="[ID]")]


@command("replay start", settings=("actor", "tenant"), changes=True)
def start(session: CliSession, replay_id: ReplayId, yes: UnusedYes = False) -> None:
    """Start a planned replay.

    Returns immediately. Running workers, or redrive replay watch, requeue the deliveries at the planned rate.

    Example: redrive replay start rdr_01j9x6m2q8r4t7v0w3y5z8b1cd
    """
    view = session.backend().releases.start(replay_id, actor=session.actor, attended=is_interactive())
    print_replay_change(session, view)
    session.out.note(f"see: redrive replay watch {view.id}")


@command("replay watch", settings=("tenant",), changes=True)
def watch(session: CliSession, replay_id: ReplayId, wait: Wait = "1m") -> int:
    """Show a replay's progress and keep it advancing until it finishes.

    Ctrl-C stops watching without halting the replay. Exits with 5 if deliveries failed again or were not sent, or if
    the replay halted automatically. Exits with 8 if it has not finished.

    Example: redrive replay watch rdr_01j9x6m2q8r4t7v0w3y5z8b1cd
    """
    wait_s = read_seconds(wait, "wait")
    if current_dry_run() is not None:
        view = session.backend().plans.show(replay_id)
        changes = [f"requeue {plural(view.progress.remaining, 'delivery')}"] if view.state == "releasing" else []
        stop_if_dry_run(*changes)
    view, stopped = watch_and_report(session, replay_id, wait_s)
    return EXIT_INTERRUPTED if stopped else replay_exit_code(view)


def follow_replay(session: CliSession, view: ReplayView, wait_s: float) -> int:
    """Watch a replay that the command has just created, or explain how to get it approved. Return the exit code."""
    if not view.awaits_approval:
        view, stopped = watch_and_report(session, view.id, wait_s, halt=True)
        return EXIT_INTERRUPTED if stopped else replay_exit_code(view)
    if session.out.is_table:
        session.out.line(format_replay(view, session.now()), style="bold")
        print_approval_steps(session, view)
    else:
        session.out.document(replay_json(session, view))
    return 8  # the replay has not finished


def watch_and_report(
    session: CliSession, replay_id: str, wait_s: float, *, halt: bool = False
) -> tuple[ReplayView, bool]:
    """Watch a replay and print its report. Ctrl-C halts the replay if ``halt`` is true.

    Returns the replay and whether Ctrl-C was pressed.
    """
    releases = session.backend().releases
    warned_obstacles, check_at = set[str](), 0.0

    def on_progress(view: ReplayView) -> None:
        nonlocal warned_obstacles, check_at
        if session.out.is_table and time.monotonic() >= check_at:
            texts = {obstacle.id or obstacle.text: obstacle.text for obstacle in releases.obstacles(view.id)}
            for key in sorted(texts.keys() - warned_obstacles):
                session.out.warn(texts[key])
            warned_obstacles, check_at = set(texts), time.monotonic() + _CHECK_S
        progress(view.released + view.skipped, view.selected)

    with _interruptible() as stop:
        with session.out.progress("replaying") as progress:
            view = releases.watch(replay_id, stop=stop, wait_s=wait_s, seen=on_progress)
        if stop.is_set() and halt and view.state == "releasing":
            view = releases.halt(replay_id, reason="interrupted at the command line", actor=session.actor)
    show_report(session, view)
    return view, stop.is_set()


@command("replay halt", settings=("actor", "tenant"), changes=True)
def halt(
    session: CliSession,
    reason: Reason,
    replay_id: OptionalReplayId = None,
    every: Annotated[bool, typer.Option("--all", help="Halt all running replays")] = False,
) -> None:
    """Halt one replay or all replays, so that no more deliveries start.

    Deliveries that were already attempted keep retrying. To stop those too, use redrive pause.

    Example: redrive replay halt --all --reason 'receiver overloaded'
    """
    if (replay_id is None) is not every:
        raise InvalidInput(
            "pass either one replay ID or --all", param="id", hint="list replay IDs with: redrive replay list"
        )
    releases = session.backend().releases
    if replay_id is not None:
        print_halted(session, releases.halt(replay_id, reason=reason, actor=session.actor))
        return
    describe_change("halt all running replays")
    halted_ids = releases.halt_all(reason=reason, actor=session.actor)
    if not session.out.is_table:
        session.out.document({"halted": halted_ids})
        return
    session.out.print_stderr(
        f"halted {plural(len(halted_ids), 'replay')}" + (f": {', '.join(halted_ids)}" if halted_ids else "")
    )
    for halted_id in halted_ids:
        _warn_of_stopped_sequences(session, halted_id)


def print_halted(session: CliSession, view: ReplayView) -> None:
    """Report that a replay was halted."""
    print_replay_change(
        session, view, f"halted: {view.progress.remaining:,} of {plural(view.selected, 'delivery')} not sent"
    )
    if view.progress.in_flight:
        session.out.note(
            f"{view.progress.in_flight:,} had already started and will keep retrying; redrive pause stops them too"
        )
    _warn_of_stopped_sequences(session, view.id)


def _warn_of_stopped_sequences(session: CliSession, replay_id: str) -> None:
    for obstacle in session.backend().releases.obstacles(replay_id) if session.out.is_table else ():
        session.out.warn(obstacle.text)


@operation_command("replay resume", Releases.resume, without=("attended",), settings=("tenant",))
def resume(session: CliSession, options: dict[str, Any], replay_id: ReplayId) -> None:
    """Resume a halted replay.

    It skips the deliveries that failed again. To keep their order, recover those first, with recover --redrive ID.

    Example: redrive replay resume rdr_01j9x6m2q8r4t7v0w3y5z8b1cd --reason 'receiver fixed'
    """
    if "rate" in options:
        options["rate"] = Rate.parse(options["rate"])
    view = session.backend().releases.resume(replay_id, actor=session.actor, attended=is_interactive(), **options)
    print_resumed(session, view)


def print_resumed(session: CliSession, view: ReplayView) -> None:
    """Report that a replay was resumed."""
    print_replay_change(session, view)
    if view.failed and session.out.is_table:
        session.out.note(
            f"it skips the deliveries that failed again; list any that remain: redrive dead list --redrive {view.id}"
        )


@command("replay set-rate", settings=("actor", "tenant"), changes=True)
def set_rate(
    session: CliSession,
    replay_id: ReplayId,
    rate: Annotated[str, typer.Argument(help="New replay rate, such as 4/s or 100/min")],
    reason: Reason,
) -> None:
    """Change a replay's rate, up to the planned rate.

    Example: redrive replay set-rate rdr_01j9x6m2q8r4t7v0w3y5z8b1cd 2/s --reason overload
    """
    view = session.backend().releases.set_rate(replay_id, Rate.parse(rate), reason=reason, actor=session.actor)
    print_replay_change(session, view)


@command("replay end", settings=("actor", "tenant"), changes=True)
def end(session: CliSession, replay_id: ReplayId, reason: Reason) -> None:
    """End a replay permanently. Unsent deliveries remain dead letters and can join another plan.

    Example: redrive replay end rdr_01j9x6m2q8r4t7v0w3y5z8b1cd --reason superseded
    """
    view = session.backend().releases.end(replay_id, reason=reason, actor=session.actor)
    print_replay_change(session, view)


@command("replay report", settings=("tenant",))
def report(session: CliSession, replay_id: ReplayId) -> int:
    """Show a replay's results and failure reasons.

    Exits with 0 if everything was delivered, 8 if the replay has not finished, and 5 if deliveries failed again or were
    not sent, or if the replay halted automatically.

    Example: redrive replay report rdr_01j9x6m2q8r4t7v0w3y5z8b1cd
    """
    view = session.backend().plans.show(replay_id)
    show_report(session, view)
    return replay_exit_code(view)


@contextlib.contextmanager
def _interruptible() -> Iterator[threading.Event]:
    """Yield an event that Ctrl-C sets, so that the command stops between transactions and prints its report."""
    stop = threading.Event()
    previous_handler = signal.signal(signal.SIGINT, lambda *_: stop.set())
    try:
        yield stop
    finally:
        signal.signal(signal.SIGINT, previous_handler)

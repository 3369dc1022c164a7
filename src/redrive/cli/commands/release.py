"""``release``: run a replay plan at a controlled rate."""

from __future__ import annotations

import contextlib
import signal
import threading
from collections.abc import Iterator
from typing import Annotated

import typer

from redrive.cli.command import INTERRUPTED, Reason, check_reason, command
from redrive.cli.commands.redrive_output import Redrive, Wait, attended, document, sentence, show_report, status_of
from redrive.cli.output import plural
from redrive.cli.session import Session
from redrive.cli.values import read_seconds
from redrive.domain.gates import Rate
from redrive.errors import Forbidden, InvalidInput
from redrive.ledger.tables.redrives import RedriveView

group = typer.Typer(help="Start, watch, halt or resume a planned replay.", no_args_is_help=True)
Some = Annotated[str | None, typer.Argument(help="Replay ID (rdr_...); omit with --all", metavar="[ID]")]


def start(session: Session, redrive: Redrive) -> int | None:
    """Start a planned replay.

    Returns immediately. Running workers, or redrive release watch, requeue the deliveries at the planned rate.
    """
    view = session.backend().releases.start(redrive, actor=session.actor, attended=attended())
    session.out.tell(f"{sentence(view, session.now())}; see: redrive release watch {view.id}")
    return 0


def watch(session: Session, redrive: Redrive, wait: Wait = "1m") -> int | None:
    """Show a replay's progress and keep it advancing until it finishes.

    Ctrl-C stops watching without halting the replay. Exits with 5 if deliveries failed again or were not sent, or if
    the replay halted automatically. Exits with 8 if it has not finished.
    """
    view, stopped = watched(session, redrive, read_seconds(wait, "wait"))
    return INTERRUPTED if stopped else status_of(view)


def watched(session: Session, redrive: str, wait_s: float, *, halt: bool = False) -> tuple[RedriveView, bool]:
    """Watch a replay and print its report. Ctrl-C halts the replay if ``halt`` is true.

    Returns the replay and whether Ctrl-C was pressed.
    """
    releases = session.backend().releases
    with _interruptible() as stop:
        _warn_if_no_worker(session, redrive)
        with session.out.progress("replaying") as progress:
            view = releases.watch(
                redrive, stop=stop, wait_s=wait_s, seen=lambda now: progress(now.released + now.skipped, now.selected)
            )
        if stop.is_set() and halt and view.state == "releasing":
            view = releases.halt(redrive, reason="interrupted at the command line", actor=session.actor)
    if session.out.is_table:
        show_report(session, view)
    else:
        session.out.document(document(session, view))
    return view, stop.is_set()


def _warn_if_no_worker(session: Session, redrive: str) -> None:
    with contextlib.suppress(Forbidden):  # A restricted token cannot list workers.
        idle = all(worker.silent for worker in session.operations.workers())
        if idle and session.backend().plans.show(redrive).state == "releasing":
            session.out.warn("no worker is running to send this replay; start one: redrive worker")


def halt(
    session: Session,
    reason: Reason,
    redrive: Some = None,
    every: Annotated[bool, typer.Option("--all", help="Halt all running replays")] = False,
) -> int | None:
    """Halt one replay or all replays, so that no more deliveries start.

    Deliveries that were already attempted keep retrying. To stop those too, use redrive pause.

    Example: redrive release halt --all --reason 'receiver overloaded'
    """
    check_reason(reason)
    if (redrive is None) is not every:
        raise InvalidInput(
            "pass either one replay ID or --all", param="id", hint="list replay IDs with: redrive plan list"
        )
    releases = session.backend().releases
    if redrive is not None:
        view = releases.halt(redrive, reason=reason, actor=session.actor)
        session.out.tell(f"halted: {view.progress.to_go:,} of {plural(view.selected, 'delivery')} not sent")
        if view.progress.under_way:
            session.out.note(
                f"{view.progress.under_way:,} had already started and will keep retrying; redrive pause stops them too"
            )
        return 0
    halted = releases.halt_all(reason=reason, actor=session.actor)
    session.out.tell(f"halted {plural(len(halted), 'replay')}" + (f": {', '.join(halted)}" if halted else ""))
    return 0


def resume(
    session: Session,
    redrive: Redrive,
    reason: Reason,
    rate: Annotated[
        str | None, typer.Option("--rate", help="New replay rate, such as 4/s (default: unchanged)", metavar="RATE")
    ] = None,
) -> int | None:
    """Resume a halted replay."""
    check_reason(reason)
    pace = None if rate is None else Rate.parse(rate)
    view = session.backend().releases.resume(
        redrive, reason=reason, actor=session.actor, rate=pace, attended=attended()
    )
    session.out.tell(sentence(view, session.now()))
    return 0


def set_rate(
    session: Session,
    redrive: Redrive,
    rate: Annotated[str, typer.Argument(help="New replay rate, such as 4/s or 100/min")],
    reason: Reason,
) -> int | None:
    """Change a replay's rate, up to the planned rate."""
    check_reason(reason)
    view = session.backend().releases.set_rate(redrive, Rate.parse(rate), reason=reason, actor=session.actor)
    session.out.tell(sentence(view, session.now()))
    return 0


def end(session: Session, redrive: Redrive, reason: Reason) -> int | None:
    """End a replay permanently. Unsent deliveries remain dead letters and can join another plan."""
    check_reason(reason)
    view = session.backend().releases.end(redrive, reason=reason, actor=session.actor)
    session.out.tell(sentence(view, session.now()))
    return 0


def report(session: Session, redrive: Redrive) -> int | None:
    """Show a replay's results and failure reasons.

    Exits with 0 if everything was delivered, 8 if the replay has not finished, and 5 if deliveries failed again or were
    not sent, or if the replay halted automatically.
    """
    view = session.backend().plans.show(redrive)
    if session.out.is_table:
        show_report(session, view)
    else:
        session.out.document(document(session, view))
    return status_of(view)


@contextlib.contextmanager
def _interruptible() -> Iterator[threading.Event]:
    """Yield an event that Ctrl-C sets, so that the command stops between transactions and prints its report."""
    stop = threading.Event()
    before = signal.signal(signal.SIGINT, lambda *_: stop.set())
    try:
        yield stop
    finally:
        signal.signal(signal.SIGINT, before)


command(group, "start", settings=("actor",))(start)
command(group, "watch")(watch)
command(group, "halt", settings=("actor",))(halt)
command(group, "resume", settings=("actor",))(resume)
command(group, "set-rate", settings=("actor",))(set_rate)
command(group, "end", settings=("actor",))(end)
command(group, "report")(report)

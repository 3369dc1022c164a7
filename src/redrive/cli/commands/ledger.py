"""``ledger``: move a SQLite ledger to PostgreSQL, or encrypt its secrets with a new key."""

from contextlib import closing
from typing import Annotated

import typer

from redrive.cli.command import OptionalReason, Reason, Yes, command
from redrive.cli.commands.verify import print_report
from redrive.cli.output import plural
from redrive.cli.session import CliSession
from redrive.ledger import opening
lazy from redrive.ledger.integrity.verify import verify
lazy from redrive.ledger.transfer import source
lazy from redrive.ledger.transfer.copy import copy_ledger

Target = Annotated[str, typer.Option("--to", help="URL of a new or empty PostgreSQL ledger", metavar="URL")]
LedgerOnly = Annotated[
    bool, typer.Option("--ledger-only", help="Proceed even if the file has other tables, which stay in SQLite")
]


def _source_ledger(session: CliSession) -> tuple[str, str]:
    """Return the SQLite ledger's URL and environment. ``--ledger`` applies even if the application uses another."""
    settings = session.settings
    if not session.flags.get("ledger") or settings.app is None:
        app = session.app()
        return app.url, app.environment
    has_environment = settings.is_set("environment")
    return settings.ledger, settings.environment if has_environment else session.load_app(settings.app).environment


@command("ledger copy", settings=("actor",), changes=True)
def copy(session: CliSession, to: Target, ledger_only: LedgerOnly = False, reason: OptionalReason = None) -> int:
    """Copy a SQLite ledger to PostgreSQL, and verify the copy.

    Stop all workers and producers first. The SQLite ledger becomes read-only, so that no work is lost or run twice. If
    the command is interrupted, run it again.

    Example: redrive ledger copy --to postgresql://redrive@db.example.com/shop
    """
    (url, environment), output = _source_ledger(session), session.out
    with output.progress("copying rows") as progress:
        copy_result = copy_ledger(
            url, to, environment, actor=session.actor, reason=reason, ledger_only=ledger_only, progress=progress
        )
    if output.is_table:
        summary = f"copied {plural(sum(copy_result.rows.values()), 'row')}" if copy_result.rows else "already copied"
        output.line(f"{summary} to {copy_result.target}; the SQLite ledger is now read-only")
    with closing(opening.open_ledger(to, environment)) as ledger, output.progress("verifying") as progress:
        report = verify(ledger, progress)
    session.status = 0 if report.ok else 1
    if not output.is_table:
        output.document({**copy_result.as_dict(), "verify": report.as_dict(), "ok": report.ok})
        return session.status
    print_report(output, report)
    if report.ok:
        output.note(
            "next, unless this was a trial: change the ledger URL of your workers and producers, and start them"
        )
    else:
        output.note(
            "to check the SQLite ledger, run: redrive ledger verify; "
            "to return to it, run: redrive ledger reopen --reason TEXT"
        )
    return session.status


@command("ledger reopen", settings=("actor",), changes=True)
def reopen(session: CliSession, reason: Reason, yes: Yes = False) -> None:
    """Make a copied SQLite ledger writable again.

    Stop using the PostgreSQL copy first. Nothing is copied back: work enqueued on PostgreSQL stays there, and
    deliveries that have finished since the copy run again.

    Example: redrive ledger reopen --reason "move postponed"
    """
    url, environment = _source_ledger(session)
    session.out.confirm("reopen the SQLite ledger? Deliveries that finished on PostgreSQL will run again.", yes=yes)
    reopened = source.reopen(url, environment, actor=session.actor, reason=reason)
    session.out.result(
        ("the ledger is writable again" if reopened else "the ledger is already writable"), {"reopened": reopened}
    )


@command("ledger rekey", settings=("actor",), ledger_wide=True, changes=True)
def rekey(session: CliSession, reason: OptionalReason = None) -> int:
    """Encrypt all stored secrets and sensitive jobs and events with the first key in secret_keys.

    First append the new key in every process. When all have it, move it to the front and run this command. After it
    succeeds, remove the old key. It is safe to run while workers are sending, and to repeat. Exits with 1 if no
    configured key can decrypt some secrets.

    Example: redrive ledger rekey --reason "yearly rotation"
    """
    app, output = session.app(handlers=session.settings.secret_keys is None), session.out
    result = app.destinations.rekey(actor=session.actor, reason=reason)
    session.status = 1 if result.unreadable else 0
    if not output.is_table:
        output.document({**result.as_dict(), "ok": not result.unreadable})
        return session.status
    output.line(f"encrypted {plural(result.encrypted, 'secret')} with key {result.key_id}")
    if result.unreadable:
        output.line(f"{plural(result.unreadable, 'secret')} cannot be decrypted with any of secret_keys", style="red")
        output.note(
            "add the missing key to secret_keys and run this command again; if the key is lost, rotate the affected "
            "endpoints' secrets, set their headers again, and cancel the affected sensitive deliveries"
        )
    else:
        output.note("all stored secrets use this key; once every process has it first, you can remove the others")
    return session.status

"""``ledger adopt``, ``ledger declare-original`` and ``ledger rename-environment``."""

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from redrive.cli.command import Yes
from redrive.cli.operation_options import operation_command
from redrive.cli.output import Output, plural
from redrive.cli.session import CliSession
from redrive.operations.adoption.entry import AdoptionMixin
from redrive.process.dry_run import describe_change
lazy from redrive.operations.adoption.records import EnvironmentChange

_FROM: Final = {"from_environment": "--from"}
_RECORDS: Final = {
    "deliveries": ("unfinished deliveries", "cancel"),
    "batches": ("open batches", "cancel without callbacks"),
    "replays": ("replays and plans", "end"),
    "schedules": ("run-time schedules", "pause"),
    "destinations": ("destinations and endpoints", "remove"),
    "tokens": ("tokens, links and sessions", "revoke"),
    "sweeps": ("unfinished sweeps", "cancel"),
    "after_delete_jobs": ("after_delete jobs in the outbox", "drop"),
    "archives": ("archived batches with after_delete jobs", "drop the jobs"),
}
"""The label of each kind of record, and what an adoption does with it."""


@operation_command("ledger adopt", AdoptionMixin.adopt_ledger, flags=_FROM, ledger_wide=True)
def adopt(session: CliSession, options: dict[str, Any], yes: Yes = False) -> None:
    """Give a copied ledger the configured environment, and stop its inherited work. Without --reason, only previews.

    Run this on a restored dump or a copied file, with the copy's own configuration. It cancels unfinished work, removes
    webhook destinations, pauses run-time schedules and revokes tokens. History stays. This cannot be undone. If the
    command is interrupted, run it again.

    Example: redrive ledger adopt --from production --environment staging --reason "weekly refresh"
    """
    change = session.app(handlers=True).adopt_ledger
    question = "adopt ledger {}, and permanently cancel its work and remove its destinations?"
    _preview_and_change(session, change, options, question, yes=yes, keeps_work=False)


@operation_command("ledger declare-original", AdoptionMixin.declare_original, ledger_wide=True)
def declare_original(session: CliSession, options: dict[str, Any], yes: Yes = False) -> None:
    """Let workers run on a restored or moved ledger, and keep its work. Without --reason, only previews.

    Run this after a restore, a major upgrade of PostgreSQL or a move, once nothing uses the old database. Deliveries
    that finished after the backup run again, so first place any later legal holds. If the original is still in use,
    run: redrive ledger adopt

    Example: redrive ledger declare-original --reason "restored last night's backup"
    """
    question = "declare ledger {} the original? If the old database is still in use, its work will run twice."
    _preview_and_change(session, session.app().declare_original, options, question, yes=yes, keeps_work=True)


@operation_command("ledger rename-environment", AdoptionMixin.rename_environment, flags=_FROM, ledger_wide=True)
def rename_environment(session: CliSession, options: dict[str, Any], yes: Yes = False) -> None:
    """Give the ledger the configured environment, and keep its work. Without --reason, only previews.

    Stop the workers first. Never use this on a copy, which would repeat the original's jobs and webhooks. For a copy,
    run: redrive ledger adopt

    Example: redrive ledger rename-environment --from development --environment production --reason "first release"
    """
    change = session.app().rename_environment
    question = "rename the environment of ledger {}? If this is a copy, its work will run twice."
    _preview_and_change(session, change, options, question, yes=yes, keeps_work=True)


def _preview_and_change(
    session: CliSession,
    change: Callable[..., EnvironmentChange],
    options: dict[str, Any],
    question: str,
    *,
    yes: bool,
    keeps_work: bool,
) -> None:
    output, reason = session.out, options.pop("reason", None)
    change = partial(change, **options, progress=output.note, actor=session.actor)
    preview = change()
    if preview.state == "unchanged":
        _print_change(output, preview, keeps_work=keeps_work)
        return
    if reason is None or (output.is_table and not yes):
        _print_change(output, preview, keeps_work=keeps_work)
    if reason is None:
        output.note("preview only; pass --reason to make this change")
        return
    describe_change(preview=preview.as_dict())
    output.confirm(question.format(preview.ledger), yes=yes)
    _print_change(output, change(reason=reason), keeps_work=keeps_work)


def _print_change(output: Output, change: EnvironmentChange, *, keeps_work: bool) -> None:
    if not output.is_table:
        output.document(change.as_dict())
        return
    if change.state == "unchanged":
        output.line(f"ledger {change.ledger} already is the original")
        return
    rows = [
        [label, f"{change.counts[kind]:,}", "keep" if keeps_work else action]
        for kind, (label, action) in _RECORDS.items()
        if change.counts.get(kind)
    ]
    if rows:
        output.table(["RECORDS", "COUNT", "ACTION"], rows, right=["COUNT"])
    if change.swept_databases:
        output.line(f"the sweeps and archives are in {', '.join(change.swept_databases)}")
    if change.queues:
        output.line(
            f"warning: adoption does not change the configured queues: {', '.join(change.queues)}. Before you start a "
            f"worker, check that none has the address that {change.previous_environment!r} uses, or this copy will "
            "take its messages and dead letters, and send to its consumers"
        )
    if change.previous_environment != change.environment:
        done = f"now belongs to environment {change.environment!r}"
        planned = f"would move from environment {change.previous_environment!r} to {change.environment!r}"
    elif keeps_work:
        done, planned = "is now the original", "would become the original, and workers would run its work"
    else:
        done, planned = "is now independent of its original", "would become independent of its original"
    if change.state == "preview" and change.migrations:
        output.line(f"would apply {plural(change.migrations, 'migration')}; the ledger's records cannot be counted yet")
    output.line(f"ledger {change.ledger} {done if change.state == 'done' else planned}", style="bold")

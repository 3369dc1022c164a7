"""``delivery retry``: move the next attempt of waiting deliveries forward."""

from contextlib import suppress
from functools import partial
from typing import Annotated, Any

import typer

from redrive.cli.bulk import Ids, confirm_and_apply, select
from redrive.cli.command import Yes, command
from redrive.cli.filters import LIST_FILTERS, common_filter
from redrive.cli.session import CliSession
from redrive.domain.recovery import RecoveryOption
from redrive.errors import InvalidInput
from redrive.ledger.queries.criteria import PARAMETERS, DeadLetterFilter

Reason = Annotated[
    str | None, typer.Option("--reason", help="Explanation for the audit log; omit for a preview", metavar="TEXT")
]
RetryRate = Annotated[
    str | None, typer.Option("--rate", help="Rate at which the deliveries become due (default: 10/s)", metavar="RATE")
]


def register(app: typer.Typer) -> None:
    """Register this module's command."""
    command(app, "delivery retry", settings=("actor",), options=LIST_FILTERS, changes=True)(retry)


def retry(
    session: CliSession,
    options: dict[str, Any],
    deliveries: Ids = None,
    reason: Reason = None,
    rate: RetryRate = None,
    yes: Yes = False,
) -> int | None:
    """Retry waiting deliveries now, instead of after their backoff.

    Shows a preview and asks for confirmation. No extra attempt is granted, and limits still apply. An open circuit
    breaker sends its trial delivery immediately. To also replay dead letters, use redrive recover.

    Exits with 5 if it skipped deliveries that are paused, held, dead-lettered or waiting for a Retry-After delay.

    Example: redrive delivery retry --destination orders --reason 'receiver fixed'
    """
    bulk, selection = session.backend().bulk, select(session, options, deliveries)
    preview = bulk.preview_retry(selection, rate=rate, actor=session.actor)
    apply = partial(bulk.retry, selection, rate=rate, actor=session.actor, seen=preview)
    exit_code = confirm_and_apply(session, preview, apply, reason, yes=yes)
    if session.out.is_table and not deliveries:
        _suggest_recover(session, options)
    return exit_code


def _suggest_recover(session: CliSession, options: dict[str, Any]) -> None:
    """Print the equivalent ``recover`` command if dead letters match, because a retry does not send them."""
    filter_args = " ".join(
        parameter.option(options[parameter.field]) for parameter in PARAMETERS if options[parameter.field] is not None
    )
    with suppress(InvalidInput):  # a token for several tenants can search only one at a time
        filters = DeadLetterFilter(**common_filter(session, options))
        for newest in session.operations.dead_letters(filters, limit=1).items if filter_args else ():
            option = RecoveryOption.in_command(session.insight.explain(newest.delivery).command)
            check = "check that a second run is safe, then " if option is RecoveryOption.ALLOW_IN_DOUBT else ""
            session.out.note(
                f"matching dead letters are not retried; to include them, {check}run: "
                f"redrive recover {filter_args}{option or RecoveryOption.INCLUDE_RETRYABLE}"
            )

"""``delivery retry``: move the next attempt of waiting deliveries forward."""

from contextlib import suppress
from typing import Any

from redrive.cli.bulk import Ids, confirm_and_apply, dead_letter_filter, read_ids, selection_options
from redrive.cli.command import ReasonOrPreview, Yes, command
from redrive.cli.operation_options import operation_options
from redrive.cli.session import CliSession
from redrive.domain.recovery import RecoveryOption
from redrive.domain.selectors import OMITTED
from redrive.errors import InvalidInput
from redrive.ledger.queries.criteria import PARAMETERS
from redrive.operations.retry.entry import RetryOptions


@command("delivery retry", settings=("actor",), options=operation_options(RetryOptions), changes=True)
def retry(
    session: CliSession,
    options: dict[str, Any],
    deliveries: Ids = None,
    reason: ReasonOrPreview = None,
    yes: Yes = False,
) -> int:
    """Retry waiting deliveries now, instead of after their backoff.

    Shows a preview and asks for confirmation. No extra attempt is granted, and limits still apply. An open circuit
    breaker sends its trial delivery immediately. To also replay dead letters, use redrive recover.

    Exits with 5 if it skipped deliveries that are paused, held, dead-lettered or waiting for a Retry-After delay.

    Example: redrive delivery retry --destination orders --reason 'receiver fixed'
    """
    backend, ids, keywords = session.backend(), read_ids(deliveries) or OMITTED, selection_options(session, options)
    preview = backend.preview_retry(ids, **keywords)
    exit_code = confirm_and_apply(
        session, preview, lambda reason: backend.retry(ids, reason=reason, seen=preview, **keywords), reason, yes=yes
    )
    if session.out.is_table and not deliveries:
        _suggest_recover(session, options)
    return exit_code


def _suggest_recover(session: CliSession, options: dict[str, Any]) -> None:
    """Print the equivalent ``recover`` command if dead letters match, because a retry does not send them."""
    filter_args = " ".join(
        parameter.option(options[parameter.name]) for parameter in PARAMETERS if parameter.name in options
    )
    with suppress(InvalidInput):  # a token for several tenants can search only one at a time
        filters = dead_letter_filter(session, options)
        for newest in session.operations.dead_letters(filters, limit=1).items if filter_args else ():
            option = RecoveryOption.in_command(session.insight.explain(newest.delivery).command)
            check = "check that a second run is safe, then " if option is RecoveryOption.ALLOW_IN_DOUBT else ""
            session.out.note(
                f"matching dead letters are not retried; to include them, {check}run: "
                f"redrive recover {filter_args}{option or RecoveryOption.INCLUDE_RETRYABLE}"
            )

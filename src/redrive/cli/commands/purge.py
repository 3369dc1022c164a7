"""``ledger purge``: apply ledger retention on demand."""

from typing import Annotated

import typer

from redrive.cli.command import OptionalReason, command
from redrive.cli.output import plural
from redrive.cli.session import CliSession
from redrive.errors import InvalidInput
from redrive.ledger.limits import scope_names
from redrive.ledger.maintenance.shared_retention import check_periods, read_periods
from redrive.ledger.tables.retention import FINAL_STATES, PurgeCounts, RetentionRules, longest_periods
lazy from redrive.runtime.deployment import describe_deployment
lazy from redrive.runtime.internals import AppInternals

DryRun = Annotated[
    bool, typer.Option("--dry-run", help="Count the deliveries that would be deleted, without deleting them")
]
Limit = Annotated[
    int | None,
    typer.Option("--limit", min=1, help="Delete at most N deliveries and N expired deduplication records", metavar="N"),
]


@command("ledger purge", settings=("retention", "actor"))
def purge(session: CliSession, dry_run: DryRun = False, limit: Limit = None, reason: OptionalReason = None) -> None:
    """Delete finished deliveries past their retention period.

    Uses the retention setting, which workers also apply about once an hour. Safe while workers run. Open dead letters
    are never deleted. A deleted delivery with a key leaves a tombstone, so that the key is still deduplicated.
    Longer periods of running workers and other applications apply instead, unless you pass --retention.

    Example: redrive ledger purge --retention delivered=90d --dry-run
    """
    # The application may define its own retention rules.
    rules = session.app(handlers=not session.settings.is_set("retention")).retention
    if rules is None or rules.shortest is None:
        if dry_run:
            document = {**PurgeCounts(dry_run=True).as_dict(), "rules": None}
            session.out.result("nothing would be deleted: retention is not set", document)
            return
        raise InvalidInput(
            "nothing to delete: retention is not set",
            param="retention",
            hint='for example, in redrive.toml: [retention] with delivered = "90d"',
        )
    if not dry_run:
        session.refuse_other_tenants("purge", lambda: session.app().ledger.read_sync(scope_names.list_tenants))
    if session.settings.origin("retention") != "flag --retention":
        rules = _with_other_applications(session, rules)
    result = session.app().operations.purge(rules, actor=session.actor, limit=limit, dry_run=dry_run, reason=reason)
    summary = f"{'would delete' if dry_run else 'deleted'} {_summary(result)}"
    session.out.result(summary, {**result.as_dict(), "rules": rules.as_dict()})
    if result.more:
        session.out.note("stopped at the limit; more remain to be deleted")


def _with_other_applications(session: CliSession, rules: RetentionRules) -> RetentionRules:
    """Lengthen ``rules`` to the periods of running workers, and of other applications that share the ledger."""
    if longest_periods(rules, read_periods(session.app().ledger)) == rules:
        return rules
    session.import_app()  # the longer periods may be this application's earlier ones
    others = read_periods(
        session.app().ledger, describe_deployment(AppInternals(session.app()))._replace(retention=rules)
    )
    for finding in check_periods(rules, others):
        session.out.note(f"warning: {finding.value}; to override them, pass --retention")
    return longest_periods(rules, others)


def _summary(result: PurgeCounts) -> str:
    state_counts = [
        f"{getattr(result, state.label):,} {state.label}" for state in FINAL_STATES if getattr(result, state.label)
    ]
    text = plural(result.deliveries, "delivery") + (f" ({', '.join(state_counts)})" if state_counts else "")
    if result.events:
        text += f", the payload of {plural(result.events, 'event')}"
    for count, noun in (
        (result.workers, "worker record"),
        (result.replays, "replay"),
        (result.pauses, "pause"),
        (result.removed_endpoints, "removed endpoint"),
    ):
        if count:
            text += f", {plural(count, noun)}"
    tombstones = result.identities_forgotten + result.events_forgotten
    return text + (f", and {plural(tombstones, 'tombstone')}" if tombstones else "")

"""``destination``: manage webhook destinations."""

from __future__ import annotations

import shlex
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from redrive.cli.command import Reason, WhyNot, Yes, check_reason, command
from redrive.cli.destination_setup import check_address, new_secret, warn_of_files, warn_of_token
from redrive.cli.explain import pause_text
from redrive.cli.options import ADD, OPTIONS, described
from redrive.cli.output import Cell, plural, when
from redrive.cli.session import CliSession
from redrive.cli.values import complete_destination
from redrive.domain.gates import Gate, GateKind
from redrive.domain.handlers import WEBHOOK
from redrive.domain.units import duration_text
from redrive.domain.values import duration_us
from redrive.errors import Forbidden, InvalidInput
from redrive.ledger.records import span
from redrive.webhooks.observation import TransportFailure
from redrive.webhooks.settings import DestinationSettings
from redrive.webhooks.url import parse_url

if TYPE_CHECKING:
    from redrive.ledger.records import PauseView
    from redrive.webhooks.destinations import Destination
    from redrive.webhooks.probe import ProbeResult

group = typer.Typer(help="Add, test and manage webhook destinations.", no_args_is_help=True)
Name = Annotated[
    str, typer.Argument(help="Destination name or ID (dst_...)", metavar="NAME", autocompletion=complete_destination)
]
_SETTINGS = ("tenant", "actor", "allowed_private", "allowed_ports")


def add(
    session: CliSession,
    options: dict[str, Any],
    name: Annotated[str, typer.Argument(help="Destination name, unique within the tenant", metavar="NAME")],
    url: Annotated[str, typer.Argument(help="URL that receives the webhooks", metavar="URL")],
    reason: WhyNot = None,
) -> int | None:
    """Register a webhook destination.

    Pass secrets as references (env:NAME or file:/path). A literal secret is rejected and never printed.

    Example: redrive destination add orders https://example.com/hooks --generate-secret orders.secret
    """
    app = session.backend()
    settings = described(DestinationSettings(url), options)
    check_address(session, settings)
    with new_secret(session, options.get("generate_secret")) as ref:
        if ref is not None:
            settings = described(settings, {"secrets": [ref, *(options.get("secrets") or [])]})
        made = app.destinations.add(name, settings, tenant=session.tenant, actor=session.actor, reason=reason)
    _print(session, made, f"added {made.name} ({made.destination_id})")
    warn_of_token(session, url)
    warn_of_files(session, made.settings)
    _secret_note(session, options)
    if not settings.secrets:
        session.out.note("its requests are not signed: add --secret env:NAME or --generate-secret FILE to sign them")
    session.out.note(f"try it: redrive destination test {_arguments(made)}")
    return 0


def change(
    session: CliSession,
    options: dict[str, Any],
    name: Name,
    clear: Annotated[
        list[str] | None, typer.Option("--clear", help="Setting to reset to its default, such as headers; repeatable")
    ] = None,
    reason: WhyNot = None,
) -> int | None:
    """Change a destination's settings.

    Omitted options keep their current values, and a repeatable option replaces the whole list. Existing deliveries keep
    their original retry policy.

    Example: redrive destination change orders --max-attempts 10 --total-timeout 20s
    """
    registry = session.backend().destinations
    current = registry.get(name)
    if not clear and not any(value not in (None, []) for value in options.values()):
        raise InvalidInput("nothing to change", hint="see: redrive destination change --help")
    settings = described(current.settings, options, clear)
    check_address(session, settings)
    with new_secret(session, options.get("generate_secret")) as ref:
        if ref is not None:
            settings = described(settings, {"secrets": [ref]})
        made = registry.update(
            current.destination_id, settings, actor=session.actor, reason=reason, current=current.settings
        )
    _print(session, made, f"changed {made.name}")
    if made.settings.url != current.settings.url:
        warn_of_token(session, made.settings.url)
    if made.settings.tls() != current.settings.tls():
        warn_of_files(session, made.settings)
    _secret_note(session, options)
    return 0


def list_(
    session: CliSession,
    removed: Annotated[bool, typer.Option("--removed", help="List the removed destinations instead")] = False,
) -> int | None:
    """List the tenant's destinations, or those of all tenants with --all-tenants."""
    every = session.all_tenants
    found = session.backend().destinations.list(tenant=None if every else session.tenant, removed=removed)
    board = session.operations.pausing.active_pauses()
    paused = {item.destination_id for item in found if board.over(WEBHOOK, item.destination_id, item.tenant)}
    if not session.out.is_table:
        session.out.records({**item.as_dict(), "paused": item.destination_id in paused} for item in found)
        return 0
    if not found:
        session.out.note("no destinations; add one with: redrive destination add NAME URL")
        return 0
    head = ["NAME", "STATE", "WHERE", "EVENTS", "ATTEMPTS", "DUPLICATES"] + (["TENANT"] if every else [])
    rows: list[list[Cell]] = []
    for item in found:
        policy = item.settings.policy
        row: list[Cell] = [
            item.name,
            session.out.mark(
                "disabled" if not item.enabled else "paused" if item.destination_id in paused else "enabled",
                "removed" if item.removed else None,
            ),
            parse_url(item.settings.url).origin,
            "-" if item.removed else ", ".join(item.settings.event_types) or "*",
            f"{policy.max_attempts} in {span(policy.max_age)}",
            f"{item.receiver_duplicates:,}",
        ]
        rows.append([*row, item.tenant] if every else row)
    session.out.table(head, rows)
    return 0


def show(session: CliSession, name: Name) -> int | None:
    """Show a destination's settings. The URL path is hidden because it may contain a token."""
    found = session.backend().destinations.get(name)
    if not session.out.is_table:
        pauses = [pause.as_dict() for pause in _paused(session, found)]
        closed = _closed(session, found)
        session.out.document({**found.as_dict(), "paused": bool(pauses), "pauses": pauses, "closed": closed})
        return 0
    settings, policy = found.settings, found.settings.policy
    state = session.out.mark("enabled" if found.enabled else "disabled")
    if found.disabled_at is not None and not found.enabled:
        word = "removed" if found.removed else "disabled"
        state = session.out.mark("disabled", f"{word} {when(found.disabled_at, session.now())}: {found.disabled_why}")
    limits = settings.timeouts
    facts: list[tuple[str, Cell]] = [
        ("name", found.name),
        ("id", found.destination_id),
        ("tenant", found.tenant + (f" / {settings.scope}" if settings.scope else "")),
        ("state", state),
        *(
            ("paused", pause_text(pause, {found.destination_id: found.name}, session.now()))
            for pause in _paused(session, found)
        ),
        *(("blocked", text) for text in _closed(session, found)),
        ("url", parse_url(settings.url).origin + "/..."),
        ("events", "-" if found.removed else ", ".join(settings.event_types) or "* (all)"),
        ("signed with", _secrets(found, session.now())),
        ("headers", "\n".join(f"{key}: {value}" for key, value in settings.headers) or "-"),
        ("attempts", f"{policy.max_attempts}, within {span(policy.max_age)}"),
        (
            "backoff",
            f"{span(policy.base)} x {policy.factor:g} up to {span(policy.cap)}, {policy.jitter} jitter"
            + (f", at least {span(policy.floor)}" if policy.floor else ""),
        ),
        ("if unknown", str(policy.on_unknown) + (f" with {settings.confirm}" if settings.confirm else "")),
        (
            "timeouts",
            f"dns {limits.dns:g} s, connect {limits.connect:g} s, tls {limits.tls:g} s, "
            f"first byte {limits.first_byte:g} s, total {limits.total:g} s",
        ),
        ("success statuses", settings.acknowledge + "".join(f", {a} is {b}" for a, b in settings.overrides)),
        ("duplicates", f"{found.receiver_duplicates:,} reported by the receiver"),
        ("added", when(found.created_at, session.now())),
    ]
    extra = {
        "CA file": settings.ca_file,
        "client cert": settings.client_cert_file,
        "proxy": settings.proxy,
        "duplicate status": None if settings.duplicate_status is None else str(settings.duplicate_status),
    }
    session.out.facts([*facts, *((key, value) for key, value in extra.items() if value)])
    return 0


def _closed(session: CliSession, found: Destination) -> list[str]:
    """Describe the blocks and open circuit breakers on a destination or its credential scope."""
    own = (
        Gate(GateKind.DESTINATION, found.destination_id),
        Gate(GateKind.CREDENTIAL, found.settings.credential_scope or ""),
    )
    try:
        over = [view for view in session.backend().limits.list() if view.gate in own]
    except Forbidden:  # the API token is restricted to some tenants
        return []
    return [text for text in session.backend().insight.describe_blocks(over, session.now()) if text]


def _paused(session: CliSession, found: Destination) -> list[PauseView]:
    return session.operations.pausing.active_pauses().over(WEBHOOK, found.destination_id, found.tenant)


def probe(session: CliSession, name: Name, reason: WhyNot = None) -> int | None:
    """Send a test event of type redrive.test to a destination.

    Exits with 1 if the event is not delivered. The test creates no delivery, is not retried and never disables the
    destination. Its result is recorded in the audit log.

    Example: redrive destination test orders
    """
    registry = session.backend().destinations
    found = registry.get(name)
    tried = registry.test(found.destination_id, tenant=found.tenant, actor=session.actor, reason=reason)
    if not session.out.is_table:
        session.out.document({"destination": found.name, **tried.as_dict()})
        return 0 if tried.delivered else 1
    session.out.line(_verdict(found.name, tried), style="green" if tried.delivered else "red")
    if not found.enabled:
        session.out.note(f"{found.name} is disabled: deliveries for it are held")
    return 0 if tried.delivered else 1


def _verdict(name: str, tried: ProbeResult) -> str:
    seen, outcome, took = tried.observation, tried.outcome, span(tried.duration_us)
    meaning = f"{outcome.kind.value} ({outcome.category.value})"
    if isinstance(seen, TransportFailure):
        detail = f" ({seen.detail})" if seen.detail else ""
        sent = "the request was sent, and may have been received" if seen.sent else "nothing was sent"
        where = f"{seen.fault.value} in phase {seen.phase.value}{detail}"
        return f"not delivered: {where} after {took}; {sent}. Outcome: {meaning}"
    verdict = f"status {outcome.status} in {took}"
    if tried.delivered:
        return f"delivered: {name} responded with {verdict}"
    return f"not delivered: {verdict}, which means {meaning} for {name}"


def enable(session: CliSession, name: Name, reason: WhyNot = None) -> int | None:
    """Enable a destination and release its held deliveries."""
    registry = session.backend().destinations
    found = registry.get(name)
    with session.out.progress("releasing") as progress:
        count = registry.enable(
            found.destination_id, tenant=found.tenant, actor=session.actor, progress=progress, reason=reason
        )
    if session.out.is_table:
        session.out.line(f"{found.name} is enabled; {plural(count, 'delivery')} released")
    else:
        session.out.document({"destination_id": found.destination_id, "enabled": True, "released": count})
    return 0


def disable(session: CliSession, name: Name, reason: Reason, yes: Yes = False) -> int | None:
    """Disable a destination and hold its pending deliveries.

    Held deliveries use no attempts, but still expire at their maximum age.
    """
    registry = session.backend().destinations
    found = registry.get(name)
    check_reason(reason)
    session.out.confirm(f"disable {found.name} and hold its pending deliveries?", yes=yes)
    with session.out.progress("holding") as progress:
        count = registry.disable(
            found.destination_id, reason=reason, tenant=found.tenant, actor=session.actor, progress=progress
        )
    if session.out.is_table:
        session.out.line(f"{found.name} is disabled; {plural(count, 'delivery')} held")
        undo = f"redrive destination enable {_arguments(found)}"
        session.out.note(f"held deliveries can still expire. Undo with: {undo}")
    else:
        session.out.document({"destination_id": found.destination_id, "enabled": False, "held": count})
    return 0


def remove(
    session: CliSession,
    name: Name,
    reason: Annotated[
        str | None, typer.Option("--reason", help="Explanation for the audit log; omit for a preview", metavar="TEXT")
    ] = None,
    yes: Yes = False,
) -> int | None:
    """Remove a destination permanently and cancel its pending deliveries.

    The destination stops receiving events. Its history is kept, and its name can be reused. Without --reason, this is
    only a preview.

    Example: redrive destination remove orders --reason 'customer left'
    """
    registry, out = session.backend().destinations, session.out
    found = registry.get(name)
    affected = registry.preview_removal(found.destination_id, actor=session.actor)
    if out.is_table:
        out.line(
            f"removing {found.name} of tenant {found.tenant} cancels {affected.waiting:,} waiting and "
            f"{affected.running:,} running deliveries"
        )
    if reason is not None:
        check_reason(reason)
        out.confirm(f"remove {found.name} permanently?", yes=yes)
        affected = registry.remove(found.destination_id, reason=reason, actor=session.actor)
    if not out.is_table:
        out.document({**affected.as_dict(), "tenant": found.tenant, "removed": found.removed or reason is not None})
    elif reason is None:
        out.note("preview only; pass --reason to remove the destination")
    else:
        out.line(f"{found.name} is removed; {plural(affected.waiting, 'delivery')} cancelled")
        out.note(f"its history is kept: redrive delivery list --destination {found.destination_id}")
    if affected.running:
        out.note("requests that are in flight may still succeed")
    if affected.dead_letters:
        out.note(
            f"{plural(affected.dead_letters, 'dead letter')} cannot be replayed after removal; to close them: "
            f"redrive dead discard --destination {found.destination_id} --reason ..."
        )
    return 0


def rotate_secret(
    session: CliSession,
    name: Name,
    secret: Annotated[
        str | None,
        typer.Option("--secret", help="Reference to the new signing secret: env:NAME or file:/path", metavar="REF"),
    ] = None,
    generate: Annotated[
        str | None,
        typer.Option("--generate-secret", help="Write a new signing secret to this file and use it", metavar="FILE"),
    ] = None,
    overlap: Annotated[
        str, typer.Option("--overlap", help="How long to keep signing with the old secrets too", metavar="TIME")
    ] = "24h",
    reason: WhyNot = None,
) -> int | None:
    """Rotate a destination's signing secret.

    During the overlap, requests are signed with both the old and new secrets, so that the receiver has time to switch.

    Example: redrive destination rotate-secret orders --secret env:ORDERS_SECRET_2
    """
    if (secret is None) is (generate is None):
        raise InvalidInput("pass exactly one of --secret and --generate-secret", param="secret")
    registry = session.backend().destinations
    overlap_us = duration_us(overlap, "overlap")
    found = registry.get(name)
    with new_secret(session, generate) as ref:
        made = registry.rotate_secret(
            found.destination_id,
            ref or str(secret),
            overlap_us=overlap_us,
            tenant=found.tenant,
            actor=session.actor,
            reason=reason,
        )
    expiry = f"the old secrets expire in {duration_text(overlap_us)}"
    _print(session, made, f"{made.name} signs with {made.settings.secrets[0].ref}; {expiry}")
    _secret_note(session, {"generate_secret": generate})
    return 0


def _arguments(found: Destination) -> str:
    """Format the arguments that identify a destination in a suggested command."""
    return f"{found.name} --tenant {shlex.quote(found.tenant)}"


def _print(session: CliSession, made: Destination, text: str) -> None:
    if session.out.is_table:
        session.out.line(text)
    else:
        session.out.document(made.as_dict())


def _secrets(found: Destination, now: int) -> str:
    shown = [
        secret.ref + ("" if secret.until is None else f" (until {when(secret.until, now)})")
        for secret in found.settings.secrets
        if secret.until is None or secret.until > now
    ]
    if found.settings.secrets and not shown:
        return "every secret has expired: deliveries are deferred until you run redrive destination rotate-secret"
    return "\n".join(shown) or "nothing: requests are not signed"


def _secret_note(session: CliSession, options: Mapping[str, Any]) -> None:
    if options.get("generate_secret"):
        file = Path(options["generate_secret"]).absolute()
        session.out.note(f"the signing secret is in {file} (mode 0600); the receiver needs it to verify signatures")


command(group, "add", settings=_SETTINGS, options=ADD)(add)
command(group, "change", settings=_SETTINGS, options=OPTIONS)(change)
command(group, "list", settings=("tenant",))(list_)
command(group, "show", settings=("tenant",))(show)
command(group, "test", settings=("tenant", "actor", "allowed_private", "allowed_ports"))(probe)
command(group, "enable", settings=("tenant", "actor"))(enable)
command(group, "disable", settings=("tenant", "actor"))(disable)
command(group, "remove", settings=("tenant", "actor"))(remove)
command(group, "rotate-secret", settings=("tenant", "actor"))(rotate_secret)

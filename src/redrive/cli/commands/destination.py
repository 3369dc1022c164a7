"""``destination``: manage webhook destinations."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Annotated, Any

import typer

from redrive.cli.command import OptionalReason, Reason, ReasonOrPreview, Yes, command
from redrive.cli.destination_setup import (
    check_address,
    load_proxy,
    load_signing,
    new_secret,
    warn_of_files,
    warn_of_token,
)
from redrive.cli.explain import pause_text
from redrive.cli.limit_scopes import load_pauses, print_outlook
from redrive.cli.operation_options import operation_options
from redrive.cli.options import ADD_OPTIONS, OPTIONS, settings_from_options
from redrive.cli.output import Cell, format_time, plural
from redrive.cli.session import CliSession
from redrive.cli.values import complete_destination
from redrive.config.settings import ENDPOINT_ADDRESS_SETTINGS
from redrive.domain.handlers import WEBHOOK
from redrive.domain.internal import destination_arguments
from redrive.domain.limits import Gate, GateKind
from redrive.domain.services import WRONG_SUCCESS_ADVICE, is_wrong_success
from redrive.domain.units import duration_text
from redrive.domain.values import duration_us
from redrive.errors import Forbidden, InvalidInput
from redrive.ledger.records import PauseView, format_span
from redrive.operations.pause.pausing import Pausing
from redrive.process.dry_run import describe_change
from redrive.webhooks.destinations import Destinations
from redrive.webhooks.observation import TransportFailure
from redrive.webhooks.settings import DestinationSettings
from redrive.webhooks.url import parse_url
lazy from redrive.webhooks.model import Destination
lazy from redrive.webhooks.probe import ProbeResult

Name = Annotated[
    str, typer.Argument(help="Destination name or ID (dst_...)", metavar="NAME", autocompletion=complete_destination)
]
_SETTINGS = ("tenant", "actor", "allowed_private", "allowed_ports")
_INTERNAL = operation_options(Destinations.add, without=("name", "settings", "tenant", "reason"))


@command("destination add", settings=_SETTINGS, options=ADD_OPTIONS | _INTERNAL, changes=True)
def add(
    session: CliSession,
    options: dict[str, Any],
    name: Annotated[str, typer.Argument(help="Destination name, unique within the tenant", metavar="NAME")],
    url: Annotated[str, typer.Argument(help="URL that receives the webhooks", metavar="URL")],
    reason: OptionalReason = None,
) -> None:
    """Register a webhook destination.

    Pass secrets as references (env:NAME or file:/path). A literal secret is rejected and never printed.

    Example: redrive destination add orders https://example.com/hooks --generate-secret orders.secret
    """
    internal = options.pop("internal", False)
    settings = settings_from_options(DestinationSettings(url), options)
    load_signing(session, settings)
    app = session.backend()
    check_address(session, settings)
    with new_secret(session, options.get("generate_secret")) as ref:
        if ref is not None:
            settings = settings_from_options(settings, {"secrets": [ref, *(options.get("secrets") or [])]})
        destination = app.destinations.add(
            name, settings, tenant=session.tenant, actor=session.actor, reason=reason, internal=internal
        )
    session.out.result(f"added {destination.name} ({destination.destination_id})", destination.as_dict())
    if internal:
        _warn_of_job_types(session, (), destination.settings.event_types)
    warn_of_token(session, url)
    warn_of_files(session, destination.settings)
    _print_secret_note(session, options)
    if not settings.secrets:
        session.out.note("its requests are not signed: add --secret env:NAME or --generate-secret FILE to sign them")
    session.out.note(f"try it: redrive destination test {_command_arguments(destination)}")


@command("destination change", settings=_SETTINGS, options=OPTIONS, changes=True)
def change(
    session: CliSession,
    options: dict[str, Any],
    name: Name,
    clear: Annotated[
        list[str] | None, typer.Option("--clear", help="Setting to reset to its default, such as headers; repeatable")
    ] = None,
    reason: OptionalReason = None,
) -> None:
    """Change a destination's settings.

    Omitted options keep their current values, and a repeatable option replaces the whole list. Existing deliveries keep
    their original retry policy.

    Example: redrive destination change orders --max-attempts 10 --total-timeout 20s
    """
    current = session.backend().destinations.get(name)
    if not clear and not any(value not in (None, []) for value in options.values()):
        raise InvalidInput("nothing to change", hint="see: redrive destination change --help")
    settings = settings_from_options(current.settings, options, clear)
    if settings.signatures != current.settings.signatures:
        load_signing(session, settings)
    if current.service is None:
        check_address(session, settings)
    with new_secret(session, options.get("generate_secret")) as ref:
        if ref is not None:
            settings = settings_from_options(settings, {"secrets": [ref]})
        updated = session.backend().destinations.update(
            current.destination_id, settings, actor=session.actor, reason=reason, current=current.settings
        )
    session.out.result(f"changed {updated.name}", updated.as_dict())
    subscribed = updated.settings.event_types
    if current.is_internal:
        _warn_of_job_types(session, current.settings.event_types, subscribed)
    elif subscribed and (
        dropped := [text for text in current.settings.event_types or ("*",) if text not in subscribed]
    ):
        session.out.warn(f"the subscriptions are now {', '.join(subscribed)}, and no longer list {', '.join(dropped)}")
    if updated.settings.url != current.settings.url:
        warn_of_token(session, updated.settings.url)
    if updated.settings._tls() != current.settings._tls():
        warn_of_files(session, updated.settings)
    _print_secret_note(session, options)


@command("destination list", settings=("tenant",), options=operation_options(Destinations.list, without=("tenant",)))
def list_(session: CliSession, options: dict[str, Any]) -> None:
    """List the tenant's destinations, or all destinations, including internal ones, with --all-tenants.

    Example: redrive destination list --tenant acme
    """
    all_tenants, tenant = session.all_tenants, session.settings.tenant
    destinations = session.backend().destinations.list(tenant=None if all_tenants else tenant, **options)
    active_pauses = load_pauses(session)
    paused_ids = {
        destination.destination_id
        for destination in destinations
        if active_pauses.for_delivery(WEBHOOK, destination.destination_id, destination.tenant)
    }
    if not session.out.is_table:
        session.out.records(
            {**destination.as_dict(), "paused": destination.destination_id in paused_ids}
            for destination in destinations
        )
        return
    if not destinations:
        session.out.note("no destinations; add one with: redrive destination add NAME URL")
        if not all_tenants:
            session.out.note(
                f"this list is for the tenant {tenant}; for internal ones and every tenant's, add --all-tenants"
            )
        return
    headers = ["NAME", "STATE", "WHERE", "EVENTS", "ATTEMPTS", "DUPLICATES"] + (["TENANT"] if all_tenants else [])
    rows: list[list[Cell]] = []
    for destination in destinations:
        policy = destination.settings.policy
        state = "paused" if destination.destination_id in paused_ids else "enabled"
        row: list[Cell] = [
            destination.name
            + " (customer-managed)" * destination.is_endpoint
            + " (internal)" * destination.is_internal,
            session.out.format_state(
                state if destination.enabled else "disabled", "removed" if destination.removed else None
            ),
            parse_url(destination.settings.url).origin,
            _describe_events(destination, "*"),
            f"{policy.max_attempts} in {format_span(policy.max_age)}",
            f"{destination.receiver_duplicates:,}",
        ]
        rows.append([*row, destination.tenant or "-"] if all_tenants else row)
    session.out.table(headers, rows)


def _warn_of_job_types(session: CliSession, previous: Sequence[str], subscribed: Sequence[str]) -> None:
    """Explain what a change to an internal destination's subscriptions means for tenants."""
    if added := [text for text in subscribed if text not in previous]:
        session.out.note(f"events of type {', '.join(added)} are jobs, which tenants' endpoints do not get")
    if dropped := [text for text in previous if text not in subscribed]:
        session.out.warn(
            f"without this subscription, jobs of type {', '.join(dropped)} run only if they name a destination; "
            "types that have been used stay private, but new ones can reach tenants' endpoints"
        )


def _describe_service(destination: Destination) -> list[tuple[str, str]]:
    service = destination.service
    if service is None:
        return []
    rules = "\n".join(
        f"{rule.pattern}: timeout {rule.timeout_s:g} s, {rule.policy.max_attempts} attempts" for rule in service.types
    )
    return [("declared", "in redrive.toml" if service.is_declared else "no longer"), ("job types", rules or "-")]


def _describe_events(destination: Destination, everything: str) -> str:
    if destination.removed:
        return "-"
    return ", ".join(destination.settings.event_types) or ("addressed only" if destination.is_internal else everything)


def show(session: CliSession, name: str) -> None:
    """Show a destination's settings. The URL path is hidden because it may contain a token."""
    destination = session.backend().destinations.get(name)
    if not session.out.is_table:
        pauses = [pause.as_dict() for pause in _active_pauses(session, destination)]
        blocks = _describe_blocks(session, destination)
        session.out.document({**destination.as_dict(), "paused": bool(pauses), "pauses": pauses, "closed": blocks})
        return
    settings, policy = destination.settings, destination.settings.policy
    state = session.out.format_state("enabled" if destination.enabled else "disabled")
    if destination.disabled_at is not None and not destination.enabled:
        label = "removed" if destination.removed else "disabled"
        state = session.out.format_state(
            "disabled", f"{label} {format_time(destination.disabled_at, session.now())}: {destination.disabled_why}"
        )
    timeouts = settings.timeouts
    facts: list[tuple[str, Cell]] = [
        ("name", destination.name),
        ("id", destination.destination_id),
        ("tenant", (destination.tenant or "all (internal)") + (f" / {settings.scope}" if settings.scope else "")),
        ("state", state),
        *([("managed by", "the customer")] if destination.is_endpoint else []),
        *(
            ("paused", pause_text(pause, {destination.destination_id: destination.name}, session.now()))
            for pause in _active_pauses(session, destination)
        ),
        *(("blocked", text) for text in _describe_blocks(session, destination)),
        ("url", parse_url(settings.url).origin + "/..."),
        ("events", _describe_events(destination, "* (all)")),
        ("signed with", _describe_secrets(destination, session.now())),
        ("signatures", ", ".join(settings.signatures)),
        ("headers", "\n".join(f"{key}: {value}" for key, value in settings.headers) or "-"),
        ("attempts", f"{policy.max_attempts}, within {format_span(policy.max_age)}"),
        (
            "backoff",
            f"{format_span(policy.base)} x {policy.factor:g} up to {format_span(policy.cap)}, {policy.jitter} jitter"
            + (f", at least {format_span(policy.floor)}" if policy.floor else ""),
        ),
        ("if unknown", str(policy.on_unknown) + (f" with {settings.confirm}" if settings.confirm else "")),
        (
            "timeouts",
            f"dns {timeouts.dns:g} s, connect {timeouts.connect:g} s, tls {timeouts.tls:g} s, "
            f"first byte {timeouts.first_byte:g} s, total {timeouts.total:g} s",
        ),
        (
            "success statuses",
            settings.acknowledge + "".join(f", {status} is {outcome}" for status, outcome in settings.overrides),
        ),
        *_describe_service(destination),
        ("duplicates", f"{destination.receiver_duplicates:,} reported by the receiver"),
        ("added", format_time(destination.created_at, session.now())),
    ]
    extra = {
        "channels": ", ".join(settings.channels),
        "job outcomes": "read from the response body" if settings.reports_outcomes else None,
        "CA file": settings.ca_file,
        "client cert": settings.client_cert_file,
        "proxy": settings.proxy,
        "duplicate status": None if settings.duplicate_status is None else str(settings.duplicate_status),
    }
    session.out.print_fields([*facts, *((key, value) for key, value in extra.items() if value)])


def _describe_blocks(session: CliSession, destination: Destination) -> list[str]:
    """Describe the blocks and open circuit breakers on a destination or its credential scope."""
    scopes = {("destination", destination.destination_id), ("credential", destination.settings.credential_scope)}
    try:
        return [scope.text for scope in session.backend().limits.list_blocked() if (scope.kind, scope.name) in scopes]
    except Forbidden:  # the API token is restricted to some tenants
        return []


def _active_pauses(session: CliSession, destination: Destination) -> list[PauseView]:
    return load_pauses(session).for_delivery(WEBHOOK, destination.destination_id, destination.tenant)


@command("destination test", settings=(*_SETTINGS, *ENDPOINT_ADDRESS_SETTINGS), changes=True)
def probe(session: CliSession, name: Name, reason: OptionalReason = None) -> int:
    """Send a test event of type redrive.test to a destination.

    Exits with 1 if the event is not delivered. The test creates no delivery, is not retried and never disables the
    destination. Its result is recorded in the audit log.

    Example: redrive destination test orders
    """
    destination = session.backend().destinations.get(name)
    load_signing(session, destination.settings)
    load_proxy(session)
    describe_change(destination=destination.name)
    result = session.backend().destinations.test(
        destination.destination_id, tenant=destination.tenant, actor=session.actor, reason=reason
    )
    if not session.out.is_table:
        session.out.document({"destination": destination.name, **result.as_dict()})
        return 0 if result.delivered else 1
    session.out.line(_describe_test_result(destination, result), style="green" if result.delivered else "red")
    if isinstance(result.observation, TransportFailure) and result.observation.hint:
        session.out.note(f"hint: {result.observation.hint}")
    if destination.is_internal and is_wrong_success(result.outcome.category, result.outcome.status):
        session.out.note(f"hint: {WRONG_SUCCESS_ADVICE}")
    if not destination.enabled:
        session.out.note(f"{destination.name} is disabled: deliveries for it are held")
    return 0 if result.delivered else 1


def _describe_test_result(destination: Destination, result: ProbeResult) -> str:
    name, settings = destination.name, destination.settings
    observation, outcome, duration = result.observation, result.outcome, format_span(result.duration_us)
    meaning = f"{outcome.kind.value} ({outcome.category.value})"
    if isinstance(observation, TransportFailure):
        detail = f" ({observation.detail})" if observation.detail else ""
        send_note = "the request was sent, and may have been received" if observation.sent else "nothing was sent"
        failure_text = f"{observation.fault.value} in phase {observation.phase.value}{detail}"
        return f"not delivered: {failure_text} after {duration}; {send_note}. Outcome: {meaning}"
    status_text = f"status {outcome.status} in {duration}"
    if result.delivered:
        return f"delivered: {name} responded with {status_text}"
    if is_wrong_success(outcome.category, outcome.status):
        return f"not delivered: {status_text}, but only {settings.acknowledge} is a success. Outcome: {meaning}"
    return f"not delivered: {status_text}, which means {meaning} for {name}"


@command("destination enable", settings=("tenant", "actor"), changes=True)
def enable(session: CliSession, name: Name, reason: OptionalReason = None) -> None:
    """Enable a destination and release its held deliveries.

    Example: redrive destination enable orders --reason 'receiver fixed'
    """
    destinations = session.backend().destinations
    destination = destinations.get(name)
    with session.out.progress("releasing") as progress:
        count = destinations.enable(
            destination.destination_id, tenant=destination.tenant, actor=session.actor, progress=progress, reason=reason
        )
    print_enabled(session, destination, count)
    if session.out.is_table and session.api_client is not None:
        session.out.note(f"pauses and limits still apply; to see them, run: redrive why {destination.destination_id}")
    elif session.out.is_table:
        pausing = Pausing(session.app().ledger)
        waiting = pausing.sample(Gate(GateKind.DESTINATION, destination.destination_id))
        print_outlook(session, pausing.outlook(waiting, actor=session.actor))


def print_enabled(session: CliSession, destination: Destination, count: int) -> None:
    """Report that a destination was enabled, which released ``count`` deliveries."""
    session.out.result(
        (f"{destination.name} is enabled; {plural(count, 'delivery')} released"),
        {"destination_id": destination.destination_id, "enabled": True, "released": count},
    )


@command("destination disable", settings=("tenant", "actor"), changes=True)
def disable(session: CliSession, name: Name, reason: Reason, yes: Yes = False) -> None:
    """Disable a destination and hold its pending deliveries.

    Held deliveries use no attempts, and expire only if the destination is a customer's endpoint.

    Example: redrive destination disable orders --reason 'customer asked'
    """
    destinations = session.backend().destinations
    destination = destinations.get(name)
    session.out.confirm(f"disable {destination.name} and hold its pending deliveries?", yes=yes)
    with session.out.progress("holding") as progress:
        count = destinations.disable(
            destination.destination_id, reason=reason, tenant=destination.tenant, actor=session.actor, progress=progress
        )
    session.out.result(
        f"{destination.name} is disabled; {plural(count, 'delivery')} held",
        {"destination_id": destination.destination_id, "enabled": False, "held": count},
    )
    session.out.note(f"undo with: redrive resume --destination {_command_arguments(destination)} --reason over --yes")


@command("destination remove", settings=("tenant", "actor"), changes=True)
def remove(
    session: CliSession,
    name: Name,
    reason: ReasonOrPreview = None,
    yes: Yes = False,
) -> None:
    """Remove a destination permanently and cancel its pending deliveries.

    The destination stops receiving events. Its history is kept, and its name can be reused. Without --reason, this is
    only a preview.

    Example: redrive destination remove orders --reason 'customer left'
    """
    destinations, output = session.backend().destinations, session.out
    destination = destinations.get(name)
    affected = destinations.preview_removal(destination.destination_id, actor=session.actor)
    owner = "all tenants" if destination.is_internal else f"tenant {destination.tenant}"
    if destination.is_internal and not destination.removed:
        _warn_of_job_types(session, destination.settings.event_types, ())
    if output.is_table:
        output.line(
            f"removing {destination.name} of {owner} cancels {affected.waiting:,} waiting and "
            f"{affected.running:,} running deliveries"
        )
    if reason is not None:
        describe_change(preview=affected.as_dict())
        output.confirm(f"remove {destination.name} permanently?", yes=yes)
        affected = destinations.remove(destination.destination_id, reason=reason, actor=session.actor)
    if not output.is_table:
        output.document(
            {**affected.as_dict(), "tenant": destination.tenant, "removed": destination.removed or reason is not None}
        )
    elif reason is None:
        output.note("preview only; pass --reason to remove the destination")
    else:
        output.line(f"{destination.name} is removed; {plural(affected.waiting, 'delivery')} cancelled")
        output.note(f"its history is kept: redrive delivery list --destination {destination.destination_id}")
    if affected.running:
        output.note("requests that are in flight may still succeed")
    if affected.dead_letters:
        output.note(
            f"{plural(affected.dead_letters, 'dead letter')} cannot be replayed after removal; to close them: "
            f"redrive cancel --dead --destination {destination.destination_id} --reason ..."
        )


@command("destination rotate-secret", settings=("tenant", "actor"), changes=True)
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
    reason: OptionalReason = None,
) -> None:
    """Rotate a destination's signing secret.

    During the overlap, requests are signed with both the old and new secrets, so that the receiver has time to switch.

    Example: redrive destination rotate-secret orders --secret env:ORDERS_SECRET_2
    """
    if (secret is None) is (generate is None):
        raise InvalidInput("pass exactly one of --secret and --generate-secret", param="secret")
    destinations = session.backend().destinations
    overlap_us = duration_us(overlap, "overlap")
    destination = destinations.get(name)
    with new_secret(session, generate) as ref:
        updated = destinations.rotate_secret(
            destination.destination_id,
            ref or str(secret),
            overlap_us=overlap_us,
            tenant=destination.tenant,
            actor=session.actor,
            reason=reason,
        )
    expiry = f"the old secrets expire in {duration_text(overlap_us)}"
    session.out.result(f"{updated.name} signs with {updated.settings.secrets[0].ref}; {expiry}", updated.as_dict())
    _print_secret_note(session, {"generate_secret": generate})


@command("destination release-type", settings=("actor",), ledger_wide=True, changes=True)
def release_type(
    session: CliSession,
    event_type: Annotated[str, typer.Argument(help="Event type, such as report.ready", metavar="TYPE")],
    reason: Reason,
    yes: Yes = False,
) -> None:
    """Let customers receive an event type that has been used only for jobs.

    Events that name an internal destination still go only there. Requires an admin of all tenants.

    Example: redrive destination release-type report.ready --reason 'now a customer event'
    """
    session.out.confirm(f"send future {event_type} events to every subscribed customer?", yes=yes)
    released = session.backend().destinations.release_type(event_type, reason=reason, actor=session.actor)
    session.out.result(
        (f"released {event_type}" + ("" if released.was_private else ", which was not private")), released.as_dict()
    )


def _command_arguments(destination: Destination) -> str:
    """Format the arguments that identify a destination in a suggested command."""
    return destination_arguments(destination.name, destination.tenant)


def _describe_secrets(destination: Destination, now: int) -> str:
    active_secrets = [
        secret.ref + ("" if secret.until is None else f" (until {format_time(secret.until, now)})")
        for secret in destination.settings.secrets
        if secret.until is None or secret.until > now
    ]
    if destination.settings.secrets and not active_secrets:
        return (
            "every secret has expired: deliveries are deferred until you run "
            f"redrive destination rotate-secret {_command_arguments(destination)} --generate-secret FILE"
        )
    return "\n".join(active_secrets) or "nothing: requests are not signed"


def _print_secret_note(session: CliSession, options: Mapping[str, Any]) -> None:
    if options.get("generate_secret"):
        file = Path(options["generate_secret"]).absolute()
        session.out.note(f"the signing secret is in {file} (mode 0600); the receiver needs it to verify signatures")

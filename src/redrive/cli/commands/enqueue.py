"""``enqueue`` and ``publish``: submit jobs and events, which are durable once the command returns."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Annotated, Any, Final

import typer

from redrive.cli.command import command
from redrive.cli.operation_options import operation_options
from redrive.cli.options import POLICY_OPTIONS, with_options
from redrive.cli.output import format_time, plural
from redrive.cli.session import CliSession
from redrive.cli.values import complete_handler, looks_like_json, read_event, read_payload
from redrive.domain.identity import UNIQUE
from redrive.domain.instants import read_expires
from redrive.domain.key_json import read_key
from redrive.domain.payload import canonical_json, parse_json_bytes
from redrive.domain.policy import JOBS, Policy
from redrive.domain.text import strip_bom
from redrive.domain.values import duration_us
from redrive.errors import InvalidInput, PayloadInvalid, RedriveError, UnknownHandler
from redrive.jobs.producer.producer import Producer
from redrive.jobs.producer.results import Job
from redrive.jobs.producer.submit import SubmitMixin
from redrive.process.dry_run import stop_if_dry_run
lazy from redrive.runtime.internals import AppInternals
lazy from redrive.webhooks.publish import is_json_type

_JOB_OPTIONS: Final = operation_options(
    SubmitMixin.enqueue,
    without=("handler", "payload", "key", "tenant", "policy", "connection", "allow_unknown", "metadata"),
    as_text=("if_pending", "on_dead"),
)
_EVENT_OPTIONS: Final = operation_options(
    SubmitMixin.publish,
    without=("event_type", "payload", "event_id", "tenant", "occurred_at", "connection"),
    flags={"version": "--payload-version", "channels": "--channel"},
    as_text=("on_dead",),
)
_HANDLER = typer.Argument(
    help="Name of the handler that runs the job", metavar="HANDLER", autocompletion=complete_handler
)


@command("enqueue", settings=("tenant", "max_payload", "actor"), options=_JOB_OPTIONS | POLICY_OPTIONS, changes=True)
def enqueue(
    session: CliSession,
    options: dict[str, Any],
    handler: Annotated[str, _HANDLER],
    payload: Annotated[str, typer.Argument(help="Job payload: JSON, @FILE, or - for stdin", metavar="JSON")] = "null",
    key: Annotated[
        list[str] | None,
        typer.Option("--key", help="Idempotency key, such as an order ID; repeat for a composite key", metavar="TEXT"),
    ] = None,
    key_json: Annotated[
        str | None,
        typer.Option(
            "--key-json",
            help="Idempotency key as JSON, for keys with parts that are booleans, null, bytes or lists",
            metavar="JSON",
        ),
    ] = None,
    unique: Annotated[
        bool, typer.Option("--unique", help="Always create a new job (the default without a key)")
    ] = False,
    allow_unknown: Annotated[
        bool,
        typer.Option(
            "--allow-unknown",
            help="Allow a handler defined in another application, with the retry policy that its workers registered",
        ),
    ] = False,
    default_policy: Annotated[
        bool, typer.Option("--default-policy", help="Use the default retry policy for jobs instead of the handler's")
    ] = False,
    metadata: Annotated[
        str | None,
        typer.Option("--metadata", help="JSON object of up to 4 KiB for middleware and the handler", metavar="JSON"),
    ] = None,
) -> None:
    """Enqueue a job.

    Without a key, each call creates a new job. Repeating a key with the same payload returns the original delivery, and
    with a different payload is an error. The job uses its handler's retry policy, overridden by any retry options.

    Example: redrive enqueue send_receipt '{"order": 42}' --key order-42 --app shop.tasks:app
    """
    identity = _read_job_key(key, key_json, unique=unique)
    app = session.backend(handlers=not allow_unknown)
    max_bytes = app.max_payload_bytes
    body = AppInternals(app).rejections.count_error(
        lambda: parse_json_bytes(strip_bom(read_payload(payload, max_bytes)), unique_keys=True)
    )
    policy_options = {name: options.pop(name) for name in POLICY_OPTIONS}
    policy = with_options(_default_policy(app, handler, allow_unknown) if default_policy else Policy(), policy_options)
    if "expires" in options:
        options["expires"] = read_expires(options["expires"])
    if metadata is not None:
        options["metadata"] = _parse_metadata(metadata)
    try:
        job = app.enqueue(
            handler, body, key=identity, tenant=session.tenant, policy=policy, allow_unknown=allow_unknown, **options
        )
    except UnknownHandler as exc:
        raise UnknownHandler(
            f"unknown handler {handler!r}",
            param="handler",
            hint=_handler_hint(session, list(AppInternals(app).job_handlers)),
        ) from exc
    except InvalidInput as exc:
        if exc.param == "policy" and handler not in AppInternals(app).job_handlers:
            exc.hint = "check the name, start a worker that has this handler, or pass --default-policy"
        raise
    changes = [f"enqueue a {handler} job for tenant {session.tenant}"] if job.created else []
    changes += [f"cancel {job.replaced}, which the new job replaces"] if job.replaced else []
    if not changes:
        changes.append(f"return the existing job {job.delivery_id}")
    stop_if_dry_run(*changes, delivery=job.delivery_id, created=job.created)
    _print_job(session, job)


def _read_job_key(key: list[str] | None, key_json: str | None, *, unique: bool) -> Any:
    """Return the idempotency key that ``--key``, ``--key-json`` or ``--unique`` specifies."""
    if sum((bool(key), key_json is not None, unique)) > 1:
        raise InvalidInput(
            "pass at most one of --key, --key-json and --unique",
            param="key",
            hint="an idempotency key prevents duplicate jobs; --unique always creates a new job",
        )
    if not key:
        return UNIQUE if key_json is None else _parse_json_key(key_json, "key_json")
    return key[0] if len(key) == 1 else tuple(key)


def _default_policy(app: object, handler: str, allow_unknown: bool) -> Policy:
    """Return the default retry policy for jobs, which keeps the handler's rule for unknown outcomes if it has one."""
    is_registered = not allow_unknown or (isinstance(app, Producer) and app._registered_policy(handler) is not None)
    return replace(Policy().overlay(JOBS), on_unknown=None) if is_registered else JOBS


def _print_job(session: CliSession, job: Job) -> None:
    """Report whether the job is new, and how to track it."""
    exceeded_limits = _exceeded_limits(session, [job.delivery_id]) if job.created else []
    if not session.out.is_table:
        document = {"delivery": job.delivery_id, "created": job.created, "over_ceiling": exceeded_limits}
        extra = {"state": None if job.created else job.state_at_enqueue, "replaced": job.replaced}
        session.out.document(document | {name: value for name, value in extra.items() if value})
        return
    if job.created:
        session.out.line(f"{job.delivery_id} accepted{_over_limit_suffix(exceeded_limits)}")
    else:
        session.out.line(f"{job.delivery_id} already exists with the same payload; nothing was added")
    if job.replaced:
        session.out.note(f"it replaces {job.replaced}")
    elif job.state_at_enqueue and not job.created:
        session.out.note(f"the existing job is {job.state_at_enqueue}")
    session.out.note(f"track it with: redrive show {job.delivery_id}")


def _parse_metadata(text: str) -> Any:
    try:
        return parse_json_bytes(text.encode("utf-8", "surrogateescape"), unique_keys=True)
    except PayloadInvalid:
        hint = """for example --metadata '{"request_id": "r-1"}'"""
        raise InvalidInput("--metadata must be a JSON object", param="metadata", hint=hint) from None


def _exceeded_limits(session: CliSession, deliveries: Sequence[str]) -> list[str] | None:
    """Return the scopes whose queue depth limit these accepted deliveries exceeded.

    Returns None if the lookup fails, for example with a producer-only role. The deliveries are still accepted.
    """
    if session.api_client is not None:  # the API does not report them
        return []
    try:
        return session.operations._exceeded_limits(deliveries)
    except RedriveError:
        return None


def _over_limit_suffix(limit_scopes: list[str] | None) -> str:
    """Format a suffix that names the exceeded queue depth limits, if any."""
    return f" over the queue depth limit of {' and '.join(limit_scopes)}" if limit_scopes else ""


def _handler_hint(session: CliSession, handlers: list[str]) -> str:
    if session.settings.app is None:
        return "load your application with --app MODULE:ATTR, or pass --allow-unknown"
    handler_names = ", ".join(sorted(handlers)) or "none"
    return f"{session.settings.app} has: {handler_names}. For another application's handler, pass --allow-unknown"


def _parse_json_key(text: str, param: str) -> Any:
    try:
        return read_key(parse_json_bytes(text.encode("utf-8", "surrogateescape")), param)
    except PayloadInvalid as exc:
        message = exc.message.replace("the payload", f"--{param.replace('_', '-')}", 1)
        raise InvalidInput(message, param=param) from None


def _as_published(session: CliSession, key: Any, body: bytes, content_type: str) -> bytes:
    """Return the bytes already published under this event ID if they are equivalent JSON, otherwise ``body``.

    This keeps differences in whitespace or key order from causing a conflict.
    """
    if session.api_client is not None or not is_json_type(content_type):  # the API cannot look up an event's payload
        return body
    try:
        stored_event = session.operations._event_payload(session.tenant, key)
        if stored_event is not None and stored_event[0] == content_type:
            stored_json, new_json = (canonical_json(parse_json_bytes(payload)) for payload in (stored_event[1], body))
            return stored_event[1] if stored_json == new_json else body
    except RedriveError:
        pass  # Publishing reports any problem with the payload or the ledger.
    return body


@command("publish", settings=("tenant", "max_payload", "actor", "check_schemas"), options=_EVENT_OPTIONS, changes=True)
def publish(
    session: CliSession,
    options: dict[str, Any],
    event_type: Annotated[str, typer.Argument(help="Event type, such as order.paid", metavar="EVENT_TYPE")],
    payload: Annotated[
        str,
        typer.Argument(help="Event payload, sent without reformatting: text, @FILE, or - for stdin", metavar="PAYLOAD"),
    ] = "{}",
    event_id: Annotated[
        str | None,
        typer.Option("--event-id", help="Your ID for the event, used as its idempotency key", metavar="TEXT"),
    ] = None,
    event_id_json: Annotated[
        str | None,
        typer.Option(
            "--event-id-json",
            help='Event ID as JSON, for IDs with several parts, such as ["paid", 5]',
            metavar="JSON",
        ),
    ] = None,
    unique: Annotated[bool, typer.Option("--unique", help="Skip deduplication and always create a new event")] = False,
) -> None:
    """Publish an event to subscribed webhook destinations.

    Creates one delivery for each of the tenant's destinations that subscribes to the event type. Repeating an event ID
    returns the original deliveries, even if subscriptions have changed.

    Example: redrive publish order.paid '{"order": 42}' --event-id order-42
    """
    if sum((event_id is not None, event_id_json is not None, unique)) != 1:
        raise InvalidInput(
            "pass exactly one of --event-id, --event-id-json and --unique",
            param="event_id",
            hint="an event ID prevents duplicate events; --unique always creates a new event",
        )
    identity: Any = UNIQUE
    if event_id_json is not None:
        identity = _parse_json_key(event_id_json, "event_id_json")
    elif event_id is not None:
        identity = event_id
    app, content_type = session.backend(), options.get("content_type", "application/json")
    body = AppInternals(app).rejections.count_error(lambda: read_event(payload, app.max_payload_bytes, content_type))
    if identity is not UNIQUE:
        body = _as_published(session, identity, body, content_type)
    try:
        publication = app.publish(event_type, body, event_id=identity, tenant=session.tenant, **options)
    except RedriveError as exc:
        is_not_json = content_type == "application/json" and not looks_like_json(body)
        if exc.code == "payload_invalid" and exc.hint is None and is_not_json:
            exc.hint = "if the payload is not JSON, pass its media type, such as --content-type text/plain"
        raise
    stop_if_dry_run(
        f"publish {event_type} to {plural(len(publication.deliveries), 'destination')}"
        if publication.created
        else f"return the existing event {publication.event_id}",
        event=publication.event_id,
        created=publication.created,
        deliveries=list(publication.deliveries),
    )
    exceeded_limits = _exceeded_limits(session, publication.deliveries) if publication.created else []
    if not session.out.is_table:
        document = {
            "event": publication.event_id,
            "created": publication.created,
            "deliveries": list(publication.deliveries),
        }
        warning = {"warning": publication.warning} if publication.warning else {}
        session.out.document({**document, "over_ceiling": exceeded_limits, **warning})
        return
    if publication.created:
        limit_note = f", accepted{_over_limit_suffix(exceeded_limits)}" if exceeded_limits else ""
        session.out.line(
            f"{publication.event_id} published: {plural(len(publication.deliveries), 'delivery')}{limit_note}"
        )
    else:
        # Duplicates are counted per delivery, so an event with three destinations counts three times.
        duplicate_note = (
            f" ({plural(len(publication.deliveries), 'delivery')} deduplicated)" if publication.deliveries else ""
        )
        session.out.line(
            f"{publication.event_id} was published before, with the same payload; nothing was added{duplicate_note}"
        )
    for delivery in publication.deliveries:
        session.out.line(f"  {delivery}")
    if publication.warning:
        session.out.note(publication.warning)
    elif not publication.deliveries and (destination := options.get("destination")):
        session.out.note(f"the event was not sent to {destination} when it was first published. See: redrive status")
    elif not publication.deliveries:
        session.out.note(
            f"no destination of tenant {session.tenant!r} subscribed to {event_type} when it was published, so "
            "nothing is sent. See: redrive destination list"
        )
    else:
        if "delay" in options and publication.created:  # a bare number is in seconds, which some users do not expect
            now = session.now()
            session.out.note(f"it is due {format_time(now + duration_us(options['delay'], 'delay'), now)}")
        session.out.note(f"track it with: redrive show {publication.deliveries[0]}")

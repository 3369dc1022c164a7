"""``enqueue`` and ``publish``: submit jobs and events, which are durable once the command returns."""

from __future__ import annotations

import json
import shlex
from collections.abc import Callable, Sequence
from typing import Annotated, Any

import typer

from redrive.cli.command import command
from redrive.cli.options import POLICY, with_options
from redrive.cli.output import plural
from redrive.cli.session import Session
from redrive.cli.values import complete_handler, looks_like_json, read_event, read_instant, read_payload
from redrive.domain.identity import UNIQUE
from redrive.domain.identity import delivery_id as delivery_identity
from redrive.domain.identity import event_id as event_identity
from redrive.domain.key_json import read_key
from redrive.domain.payload import canonical_json, parse_json_bytes
from redrive.domain.policy import JOBS, Policy
from redrive.domain.text import as_utf8
from redrive.errors import InvalidInput, PayloadInvalid, RedriveError, UnknownHandler

Scope = Annotated[str | None, typer.Option("--scope", help="A finer owner inside the tenant", metavar="NAME")]
_HANDLER = typer.Argument(help="The handler's name", metavar="HANDLER", autocompletion=complete_handler)


def register(app: typer.Typer) -> None:
    """Add the commands to the root."""
    command(app, "enqueue", settings=("tenant", "max_payload", "actor"), options=POLICY)(enqueue)
    command(app, "publish", settings=("tenant", "max_payload", "actor", "check_schemas"))(publish)


def enqueue(
    session: Session,
    options: dict[str, Any],
    handler: Annotated[str, _HANDLER],
    payload: Annotated[str, typer.Argument(help="JSON, @FILE, or - for stdin", metavar="JSON")] = "null",
    key: Annotated[
        list[str] | None,
        typer.Option("--key", help="The work's own identity; repeat it for a key of several parts", metavar="TEXT"),
    ] = None,
    key_json: Annotated[
        str | None, typer.Option("--key-json", help="As --key, with JSON's types: 5 is not '5'", metavar="JSON")
    ] = None,
    unique: Annotated[bool, typer.Option("--unique", help="It has none: every call is new work")] = False,
    scope: Scope = None,
    destination: Annotated[
        str, typer.Option("--destination", help="What must be protected from us", metavar="NAME")
    ] = "",
    delay: Annotated[str | None, typer.Option("--delay", help="Not before this long, for example 15m")] = None,
    at: Annotated[str | None, typer.Option("--at", help="Not before this time, for example 2026-08-21T02:00Z")] = None,
    priority: Annotated[
        int, typer.Option("--priority", help="0 (first) to 3, among the work of one handler; handlers take turns")
    ] = 2,
    allow_unknown: Annotated[
        bool, typer.Option("--allow-unknown", help="Another application has the handler; say how it is retried too")
    ] = False,
    default_policy: Annotated[
        bool, typer.Option("--default-policy", help="Retry as the default of jobs says, not as the handler does")
    ] = False,
) -> int | None:
    """Enqueue a job.

    Repeating a key with the same payload returns the original delivery. Repeating it with a different payload is an
    error. The job uses its handler's retry policy, overridden by any retry options that you pass.

    Example: redrive enqueue send_receipt '{"order": 42}' --key order-42 --app shop.tasks:app
    """
    given = [bool(key), key_json is not None, unique]
    if sum(given) != 1:
        raise InvalidInput(
            "say what the work is: give one of --key, --key-json and --unique",
            param="key",
            hint="with a key, enqueuing the same work twice is one delivery; --unique makes each call new work",
        )
    identity: Any = UNIQUE
    if key:
        identity = key[0] if len(key) == 1 else tuple(key)
        _refuse_look_alike(session, identity, "key", lambda one: delivery_identity(handler, session.tenant, one))
    elif key_json is not None:
        identity = _key_of(key_json, "key_json")
    app = session.app(handlers=not allow_unknown)
    limit = app.max_payload_bytes
    body = app.rejections.count_error(lambda: parse_json_bytes(as_utf8(read_payload(payload, limit)), unique_keys=True))
    own = app.job_handlers.get(handler)
    policy: Policy | None = JOBS if default_policy else None
    if any(value is not None for value in options.values()):
        policy = with_options(own.policy if policy is None and own is not None else JOBS, options)
    try:
        job = app.enqueue(
            handler,
            body,
            key=identity,
            tenant=session.tenant,
            scope=scope,
            destination=destination,
            delay=delay,
            at=None if at is None else read_instant(at, "at"),
            priority=priority,
            policy=policy,
            allow_unknown=allow_unknown,
        )
    except UnknownHandler as exc:
        raise UnknownHandler(
            f"there is no handler {handler!r} here",
            param="handler",
            hint=_handler_hint(session, list(app.job_handlers)),
        ) from exc
    except InvalidInput as exc:
        if exc.param == "policy" and policy is None:
            exc.hint = "say how it is retried, for example --max-attempts 5 --unknown hold, or give --default-policy"
        raise
    over = _ceilings(session, [job.delivery_id]) if job.created else []
    if not session.out.is_table:
        session.out.document({"delivery": job.delivery_id, "created": job.created, "over_ceiling": over})
        return 0
    if job.created:
        session.out.line(f"{job.delivery_id} accepted{_over(over)}")
    else:
        session.out.line(f"{job.delivery_id} is there already, with the same payload; nothing was added")
    session.out.note(f"see what becomes of it: redrive delivery timeline {job.delivery_id}")
    return 0


def _ceilings(session: Session, deliveries: Sequence[str]) -> list[str] | None:
    """Return the scopes whose queue depth limit these accepted deliveries exceeded.

    Returns None if the lookup fails, for example with a producer-only role. The deliveries are still accepted.
    """
    try:
        return session.operations.flagged(deliveries)
    except RedriveError:
        return None


def _over(gates: list[str] | None) -> str:
    """Format a suffix that names the exceeded queue depth limits, if any."""
    return f" over the ceiling of {' and '.join(gates)}" if gates else ""


def _handler_hint(session: Session, handlers: list[str]) -> str:
    if session.settings.app is None:
        return "name the application that has it with --app MODULE:ATTR, or give --allow-unknown and a policy"
    known = ", ".join(sorted(handlers)) or "none"
    return f"{session.settings.app} has: {known}. If another application executes it, give --allow-unknown and a policy"


def _key_of(text: str, param: str) -> Any:
    try:
        return read_key(parse_json_bytes(text.encode("utf-8", "surrogateescape")), param)
    except PayloadInvalid as exc:
        said = exc.message.replace("the payload", f"--{param.replace('_', '-')}", 1)
        raise InvalidInput(said, param=param) from None


def _refuse_look_alike(session: Session, key: Any, param: str, identities: Callable[[Any], bytes]) -> None:
    """Reject a string key that looks like a stored key of another type, since it would not be deduplicated."""
    try:
        found = session.operations.look_alike(key, identities, event=param == "event_id")
    except RedriveError:
        return  # The ledger is unreadable or the role is producer-only. Submitting reports any real problem.
    if found is None:
        return
    flag = f"--{param.replace('_', '-')}"
    raise InvalidInput(
        f"{flag} is the text {_json_of(key)}, and the ledger has {_json_of(found)}: that is other work, which would be "
        "done again",
        param=param,
        hint=f"for what is there, give {flag}-json {shlex.quote(_json_of(found))}; for the text, "
        f"{flag}-json {shlex.quote(_json_of(key))}",
    )


def _as_published(session: Session, key: Any, body: bytes, content_type: str) -> bytes:
    """Return the bytes already published under this event ID if they are equivalent JSON, otherwise ``body``.

    This keeps differences in whitespace or key order from causing a conflict.
    """
    from redrive.webhooks.publish import is_json_type

    try:
        before = session.operations.event_payload(session.tenant, key) if is_json_type(content_type) else None
        if before is not None and before[0] == content_type:
            known, given = (canonical_json(parse_json_bytes(one)) for one in (before[1], body))
            return before[1] if known == given else body
    except RedriveError:
        pass  # Publishing reports any problem with the payload or the ledger.
    return body


def _json_of(key: Any) -> str:
    return json.dumps(key, default=lambda part: {"uuid": str(part)}, ensure_ascii=False)


def publish(
    session: Session,
    event_type: Annotated[str, typer.Argument(help="For example order.paid", metavar="EVENT_TYPE")],
    payload: Annotated[
        str, typer.Argument(help="The payload, @FILE, or - for stdin; sent byte for byte", metavar="PAYLOAD")
    ] = "{}",
    event_id: Annotated[
        str | None, typer.Option("--event-id", help="The event's own ID at its producer", metavar="TEXT")
    ] = None,
    event_id_json: Annotated[
        str | None,
        typer.Option("--event-id-json", help="As --event-id, with JSON's types: 5 is not '5'", metavar="JSON"),
    ] = None,
    unique: Annotated[bool, typer.Option("--unique", help="It has none: every call is a new event")] = False,
    scope: Scope = None,
    content_type: Annotated[str, typer.Option("--content-type", help="What the payload is")] = "application/json",
) -> int | None:
    """Publish an event to subscribed webhook destinations.

    Creates one delivery for each of the tenant's destinations that subscribes to the event type. Repeating an event ID
    returns the original deliveries, even if subscriptions have changed.

    Example: redrive publish order.paid '{"order": 42}' --event-id order-42
    """
    if sum((event_id is not None, event_id_json is not None, unique)) != 1:
        raise InvalidInput(
            "say which event it is: give one of --event-id, --event-id-json and --unique",
            param="event_id",
            hint="with an ID, publishing the same event twice is one event; --unique makes each call a new one",
        )
    identity: Any = UNIQUE
    if event_id_json is not None:
        identity = _key_of(event_id_json, "event_id_json")
    elif event_id is not None:
        identity = event_id
        _refuse_look_alike(session, identity, "event_id", lambda one: event_identity(session.tenant, one))
    app = session.app()
    body = app.rejections.count_error(lambda: read_event(payload, app.max_payload_bytes, content_type))
    if identity is not UNIQUE:
        body = _as_published(session, identity, body, content_type)
    try:
        done = app.publish(
            event_type,
            body,
            event_id=identity,
            tenant=session.tenant,
            scope=scope,
            content_type=content_type,
        )
    except RedriveError as exc:
        plain = content_type == "application/json" and not looks_like_json(body)
        if exc.code == "payload_invalid" and exc.hint is None and plain:
            exc.hint = "for a payload that is not JSON say what it is, for example --content-type text/plain"
        raise
    over = _ceilings(session, done.deliveries) if done.created else []
    if not session.out.is_table:
        shown = {"event": done.event_id, "created": done.created, "deliveries": list(done.deliveries)}
        session.out.document({**shown, "over_ceiling": over})
        return 0
    if done.created:
        accepted = f", accepted{_over(over)}" if over else ""
        session.out.line(f"{done.event_id} published: {plural(len(done.deliveries), 'delivery')}{accepted}")
    else:
        # Duplicates are counted per delivery, so an event with three destinations counts three times.
        again = f" ({plural(len(done.deliveries), 'delivery')} repeated)" if done.deliveries else ""
        session.out.line(f"{done.event_id} was published before, with the same payload; nothing was added{again}")
    for delivery in done.deliveries:
        session.out.line(f"  {delivery}")
    if not done.deliveries:
        session.out.note(
            f"no destination of tenant {session.tenant!r} subscribed to {event_type} when it was published, so "
            "nothing is sent. See: redrive destination list"
        )
    else:
        session.out.note(f"see what becomes of it: redrive delivery timeline {done.deliveries[0]}")
    return 0

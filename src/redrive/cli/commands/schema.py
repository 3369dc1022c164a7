"""``schema``: manage the JSON Schemas that event payloads must satisfy."""

from __future__ import annotations

import json
from typing import Annotated

import typer

from redrive.cli.command import WhyNot, command
from redrive.cli.session import CliSession
from redrive.cli.values import read_payload
from redrive.domain.spelling import did_you_mean
from redrive.domain.text import as_utf8
from redrive.errors import InvalidInput, NotFound

group = typer.Typer(help="Manage the JSON Schemas that validate event payloads.", no_args_is_help=True)
EventType = Annotated[str, typer.Argument(help="Event type, such as order.paid", metavar="EVENT_TYPE")]


def set_(
    session: CliSession,
    event_type: EventType,
    schema: Annotated[str, typer.Argument(help="JSON Schema (2020-12), @FILE, or - for stdin", metavar="SCHEMA")],
    reason: WhyNot = None,
) -> int | None:
    """Set or replace the JSON Schema of an event type.

    A delivery whose payload fails validation is dead-lettered as payload_invalid instead of being sent.

    Example: redrive destination schema set order.paid @order-paid.schema.json
    """
    from redrive.webhooks.schemas import MAX_SCHEMA_BYTES

    body = as_utf8(read_payload(schema, MAX_SCHEMA_BYTES, "schema", None))
    try:
        text = body.decode("utf-8")
    except UnicodeDecodeError:
        raise InvalidInput("the schema is not UTF-8", param="schema") from None
    session.backend().destinations.set_schema(event_type, text, actor=session.actor, reason=reason)
    if session.out.is_table:
        session.out.line(f"payloads of {event_type} must satisfy the schema from now on")
    else:
        session.out.document({"event_type": event_type, "schema": json.loads(text)})
    return 0


def list_(session: CliSession) -> int | None:
    """List the event types that have a schema."""
    schemas = session.backend().destinations.schemas()
    if not session.out.is_table:
        session.out.records({"event_type": name, "schema": schemas[name]} for name in sorted(schemas))
        return 0
    if not schemas:
        session.out.note("no event type has a schema: payloads are sent as they are published")
        return 0
    rows = [(name, json.dumps(schemas[name])[:200]) for name in sorted(schemas)]
    session.out.table(("EVENT TYPE", "SCHEMA"), rows)
    return 0


def remove(session: CliSession, event_type: EventType, reason: WhyNot = None) -> int | None:
    """Remove an event type's schema: its payloads are no longer checked."""
    destinations = session.backend().destinations
    schemas = destinations.schemas()
    if event_type not in schemas:
        hint = did_you_mean(event_type, schemas, "see: redrive destination schema list")
        raise NotFound(f"event type {event_type!r} has no schema", param="event_type", hint=hint)
    destinations.set_schema(event_type, None, actor=session.actor, reason=reason)
    if session.out.is_table:
        session.out.line(f"payloads of {event_type} are no longer checked")
    else:
        session.out.document({"event_type": event_type, "schema": None})
    return 0


command(group, "set", settings=("actor",), changes=True)(set_)
command(group, "list")(list_)
command(group, "remove", settings=("actor",), changes=True)(remove)

"""``destination schema``: manage the JSON Schemas that event payloads must satisfy."""

import json
from itertools import starmap
from typing import Annotated, Any

import typer

from redrive.cli.command import OptionalReason, command
from redrive.cli.session import CliSession
from redrive.cli.values import read_payload
from redrive.domain.payload import MAX_SCHEMA_BYTES
from redrive.domain.spelling import did_you_mean
from redrive.domain.text import decode_text
from redrive.errors import NotFound
from redrive.webhooks.schemas import schema_name

EventType = Annotated[str, typer.Argument(help="Event type, such as order.paid", metavar="EVENT_TYPE")]
SchemaVersion = Annotated[
    int | None,
    typer.Option(
        "--payload-version",
        help="The only event version that the schema applies to (default: every version without its own schema)",
        metavar="N",
    ),
]


@command("destination schema set", settings=("actor",), changes=True)
def set_(
    session: CliSession,
    event_type: EventType,
    schema: Annotated[str, typer.Argument(help="JSON Schema, @FILE, or - for stdin", metavar="SCHEMA")],
    reason: OptionalReason = None,
    version: SchemaVersion = None,
) -> None:
    """Set or replace the JSON Schema of an event type, or of one of its versions.

    A delivery whose payload fails validation is dead-lettered as payload_invalid instead of being sent.

    Example: redrive destination schema set order.paid @order-paid.schema.json
    """
    text = decode_text(read_payload(schema, MAX_SCHEMA_BYTES, "schema", None), "the schema", "schema")
    session.backend().destinations.set_schema(event_type, text, actor=session.actor, reason=reason, version=version)
    session.out.result(
        (f"payloads of {schema_name(event_type, version)} must satisfy the schema from now on"),
        _record(event_type, version, json.loads(text)),
    )


@command("destination schema list")
def list_(session: CliSession) -> None:
    """List the event types and versions that have a schema.

    Example: redrive destination schema list
    """
    destinations = session.backend().destinations
    records = [{"event_type": name, "schema": schema} for name, schema in destinations.schemas().items()]
    records += [_record(*key, schema) for key, schema in destinations.version_schemas().items()]
    records.sort(key=lambda record: (record["event_type"], record.get("version", 0)))
    if not session.out.is_table:
        session.out.records(records)
        return
    if not records:
        session.out.note("no event type has a schema: payloads are sent as they are published")
        return
    rows = [
        (schema_name(record["event_type"], record.get("version")), json.dumps(record["schema"])[:200])
        for record in records
    ]
    session.out.table(("EVENT TYPE", "SCHEMA"), rows)


@command("destination schema remove", settings=("actor",), changes=True)
def remove(
    session: CliSession, event_type: EventType, reason: OptionalReason = None, version: SchemaVersion = None
) -> None:
    """Remove the schema of an event type, or of one of its versions.

    Example: redrive destination schema remove order.paid --reason retired
    """
    destinations, name = session.backend().destinations, schema_name(event_type, version)
    names = (
        list(destinations.schemas()) if version is None else list(starmap(schema_name, destinations.version_schemas()))
    )
    if name not in names:
        hint = did_you_mean(name, names, "see: redrive destination schema list")
        raise NotFound(f"event type {name!r} has no schema", param="event_type", hint=hint)
    destinations.set_schema(event_type, None, actor=session.actor, reason=reason, version=version)
    session.out.result(
        (f"payloads of {name} are no longer checked" + ("" if version is None else " separately")),
        _record(event_type, version, None),
    )


def _record(event_type: str, version: int | None, schema: object) -> dict[str, Any]:
    return {"event_type": event_type, "schema": schema} | ({} if version is None else {"version": version})

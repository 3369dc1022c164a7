"""``queue``: create the configured queues on their brokers."""

import asyncio
import json
from typing import Annotated

import typer

from redrive.brokers.adapters import open_broker
from redrive.brokers.definitions import available_url, definitions, iam_policy
from redrive.brokers.settings import QueueSettings
from redrive.brokers.stream_groups import set_up
from redrive.cli.command import command
from redrive.cli.session import CliSession
from redrive.errors import InvalidInput, NotFound
from redrive.process.dry_run import stop_if_dry_run

Name = Annotated[str, typer.Argument(help="Name of the queue in the configuration", metavar="NAME")]
Definitions = Annotated[
    bool,
    typer.Option(
        "--definitions",
        help="Print RabbitMQ definitions, a CloudFormation template or Redis commands, and create nothing",
    ),
]
Iam = Annotated[bool, typer.Option("--iam", help="Print the IAM policy for an SQS queue, and create nothing")]
Vhost = Annotated[
    str | None,
    typer.Option("--vhost", help="RabbitMQ virtual host for --definitions (default: from url, or /)", metavar="NAME"),
]


@command("queue setup", changes=True)
def setup(
    session: CliSession, name: Name, show_definitions: Definitions = False, iam: Iam = False, vhost: Vhost = None
) -> None:
    """Create a queue and its dead-letter queue on the broker.

    Idempotent: only the missing parts are created.

    Example: redrive queue setup orders
    """
    if show_definitions and iam:
        raise InvalidInput("--definitions and --iam cannot be used together", param="iam")
    queue, output = _find_queue(session, name), session.out
    if vhost is not None and not (show_definitions and queue.kind == "rabbitmq"):
        raise InvalidInput("--vhost requires --definitions and a RabbitMQ queue", param="vhost")
    if show_definitions or iam:
        document = iam_policy(queue) if iam else definitions(queue, vhost=vhost)
        if (iam or (queue.kind == "rabbitmq" and vhost is None)) and available_url(queue) is None:
            assumption = "the policy covers any account" if iam else "the virtual host is /; change it with --vhost"
            output.warn(f"the url of queue {name} is not available here, so {assumption}")
        if not output.is_table:
            output.document(document)
        elif "commands" not in document:
            output.raw(json.dumps(document, indent=2))
        elif document["commands"]:
            output.raw("\n".join(document["commands"]))
        else:
            output.note(f"queue {name} needs no setup")
        return
    created = asyncio.run(_create_on_broker(session, queue))
    stop_if_dry_run(*(f"create {part}" for part in created), queue=name)
    if not output.is_table:
        output.document({"queue": name, "created": created})
        return
    for part in created:
        output.line(f"created {part}")
    if not created:
        output.line(f"queue {name} is set up")


def _find_queue(session: CliSession, name: str) -> QueueSettings:
    """Find a queue in the configuration file, or else in the application."""
    queues = session.settings.queues or {}
    if name not in queues:
        queues = session.app(handlers=True).queues
    if name not in queues:
        hint = f"configured queues: {', '.join(queues)}" if queues else f"add [queues.{name}] to redrive.toml"
        raise NotFound(f"queue {name!r} is not configured", param="name", hint=hint)
    return queues[name]


async def _create_on_broker(session: CliSession, queue: QueueSettings) -> list[str]:
    broker = open_broker(queue)
    try:
        return await set_up(queue, broker, lambda: session.app().ledger)
    finally:
        await broker.close()

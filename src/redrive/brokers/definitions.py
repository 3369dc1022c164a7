"""Queue definitions and IAM policies for teams that provision brokers themselves. Nothing here contacts a broker."""

import shlex
from typing import Any
from urllib.parse import unquote, urlsplit

from redrive.brokers.settings import QueueSettings
from redrive.errors import InvalidInput
from redrive.webhooks.secrets import SecretUnavailable, looks_like_ref, parse_ref, resolve


def available_url(queue: QueueSettings) -> str | None:
    """Return the queue's URL, or None if it refers to a secret that this process cannot read."""
    if looks_like_ref(queue.url):
        try:
            resolve(parse_ref(queue.url, "url"))
        except SecretUnavailable:
            return None
    return queue.resolve_url()


def definitions(queue: QueueSettings, *, vhost: str | None = None) -> dict[str, Any]:
    """Return the equivalent of ``Broker.setup``: RabbitMQ definitions, a CloudFormation template or Redis commands.

    ``vhost`` is RabbitMQ's virtual host. It defaults to the one in the queue's URL, or to ``/`` if that is unavailable.
    """
    if queue.kind == "rabbitmq":
        return _rabbitmq_definitions(queue, vhost or unquote(urlsplit(available_url(queue) or "").path[1:]) or "/")
    if queue.kind == "sqs":
        return _cloudformation_template(queue)
    if queue.start not in (None, "beginning", "end"):
        raise InvalidInput(
            f"the start of queue {queue.name} is another group's position, which only the broker knows",
            param="definitions",
            hint=f"run: redrive queue setup {queue.name}",
        )
    create_command = shlex.join(
        ["XGROUP", "CREATE", queue.queue, queue.group, "$" if queue.start == "end" else "0", "MKSTREAM"]
    )
    return {"commands": [create_command] if queue.consume else []}


def iam_policy(queue: QueueSettings) -> dict[str, Any]:
    """Return the IAM policy for using an SQS queue as configured. It does not allow creating queues."""
    if queue.kind != "sqs":
        raise InvalidInput(f"IAM policies apply only to SQS, and {queue.name} is a {queue.kind} queue", param="iam")
    url = urlsplit(available_url(queue) or "")
    account = url.path.strip("/").partition("/")[0] or "*"
    host = (url.hostname or "").split(".")
    region = queue.region or (host[1] if host[0] == "sqs" and "amazonaws" in host else "*")
    partition = "aws-cn" if region.startswith("cn-") else "aws-us-gov" if region.startswith("us-gov-") else "aws"

    def allow(name: str, *, send: bool, receive: bool) -> dict[str, Any]:
        actions = ["sqs:GetQueueUrl", "sqs:GetQueueAttributes"]
        actions += ["sqs:SendMessage"] if send else []
        actions += ["sqs:ReceiveMessage", "sqs:DeleteMessage"] if receive else []
        return {"Effect": "Allow", "Action": actions, "Resource": f"arn:{partition}:sqs:{region}:{account}:{name}"}

    statements = [allow(queue.queue, send=True, receive=bool(queue.consume))]
    if queue.dead:
        statements.append(allow(queue.dead, send=bool(queue.consume), receive=True))
        statements[-1]["Action"] += ["sqs:ListDeadLetterSourceQueues", "sqs:ChangeMessageVisibility"]
        statements[-1]["Action"] += ["sqs:ListQueueTags", "sqs:TagQueue"]
    return {"Version": "2012-10-17", "Statement": statements}


def _rabbitmq_definitions(queue: QueueSettings, vhost: str) -> dict[str, Any]:
    common = {"vhost": vhost, "durable": True, "auto_delete": False, "arguments": {}}
    queues, exchanges, bindings = [], [], []
    if queue.dead:
        queues.append({"name": queue.dead, **common})
    if queue.queue:
        arguments = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue.dead} if queue.dead else {}
        queues.append({"name": queue.queue, **common, "arguments": arguments})
    if queue.exchange:
        exchanges.append({"name": queue.exchange, "type": "topic", "internal": False, **common})
    if queue.exchange and queue.queue:
        route = {"source": queue.exchange, "routing_key": queue.routing_key, "destination": queue.queue}
        bindings.append({**route, "destination_type": "queue", "vhost": vhost, "arguments": {}})
    return {"queues": queues, "exchanges": exchanges, "bindings": bindings}


def _cloudformation_template(queue: QueueSettings) -> dict[str, Any]:
    def resource(name: str, **properties: Any) -> dict[str, Any]:
        fifo = {"FifoQueue": True} if queue.is_fifo else {}
        return {"Type": "AWS::SQS::Queue", "Properties": {"QueueName": name, **fifo, **properties}}

    if queue.dead is None:
        return {"Resources": {"Queue": resource(queue.queue)}}
    policy = {"deadLetterTargetArn": {"Fn::GetAtt": ["DeadLetterQueue", "Arn"]}, "maxReceiveCount": 5}
    dead_queue = resource(queue.dead, MessageRetentionPeriod=14 * 86_400)
    return {"Resources": {"DeadLetterQueue": dead_queue, "Queue": resource(queue.queue, RedrivePolicy=policy)}}

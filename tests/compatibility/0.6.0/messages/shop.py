"""An application that publishes to an exchange, consumes a queue, and imports the dead letters of another service."""

import os

from redrive import Redrive, WorkerSettings

PREFIX = os.environ["QUEUE_PREFIX"]
BROKER = {"kind": "rabbitmq", "url": "env:RABBITMQ_URL"}


def queue(name, **options):
    return {**BROKER, "queue": f"{PREFIX}-{name}", "dead": f"{PREFIX}-{name}-dlq", **options}


queues = {
    "events": {**BROKER, "exchange": "amq.topic", "unroutable": "retry"},
    "inbox": queue("inbox", consume="receive", key="order", body="bytes", store_headers="always"),
    "orders": queue("orders", watch="1s", default_origin=True, store_error_message=True),
    "spare": queue("spare", watch="1s"),
}
app = Redrive(os.environ["REDRIVE_LEDGER"], queues=queues, worker=WorkerSettings(solo_children=0))


@app.handler("receive", store_result=True)
def receive(ctx, body):
    message = ctx.message
    return {
        "body": repr(body),
        "order": message.headers["order"],
        "properties": {name: message.properties[name] for name in ("content_type", "correlation_id")},
        "route": [message.exchange, message.routing_key.removeprefix(PREFIX), message.group, message.truncated],
    }

"""``fill`` creates the queues and dead letters, and sends a message. The other steps print the messages."""

import json
import os
import socket
import sys
import time
from pathlib import Path

import pika
from shop import PREFIX, app

from redrive.ledger.queries.criteria import DeliveryFilter


def wait_for(read):
    deadline = time.monotonic() + 60
    while not (value := read()):
        assert time.monotonic() < deadline
        time.sleep(0.05)
    return value


def fill():
    channel.confirm_delivery()
    for name in ("inbox", "orders", "spare"):
        channel.queue_declare(f"{PREFIX}-{name}-dlq", durable=True)
        channel.queue_declare(f"{PREFIX}-{name}-received", durable=True)
        arguments = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": f"{PREFIX}-{name}-dlq"}
        channel.queue_declare(f"{PREFIX}-{name}", durable=True, arguments=arguments)
    channel.queue_bind(f"{PREFIX}-inbox", "amq.topic", f"{PREFIX}.paid")
    spring = {"x-exception-message": "bad amount", "x-exception-stacktrace": "java.lang.IllegalStateException: bad"}
    for number in (1, 2, 3):
        properties = pika.BasicProperties("text/plain", headers=spring, message_id=f"m{number}", delivery_mode=2)
        channel.basic_publish("", f"{PREFIX}-orders-dlq", b"\xff order %d" % number, properties)
    properties = {"content_type": "application/xml", "correlation_id": "req-7"}
    app.send(
        "events", b"<order/>", key=1, routing_key=f"{PREFIX}.paid", headers={"order": "A-1"}, properties=properties
    )


def receive():
    """Act as the other service's consumer, and keep its messages for ``read``."""

    def keep(channel, method, properties, body):
        channel.basic_publish("", f"{method.consumer_tag}-received", body, properties)

    for name in ("orders", "spare"):
        channel.basic_consume(f"{PREFIX}-{name}", keep, auto_ack=True, consumer_tag=f"{PREFIX}-{name}")
    with socket.create_server(("127.0.0.1", int(os.environ["PORT"]))):  # tells the session to continue
        channel.start_consuming()


def consumed():
    (job,) = wait_for(lambda: app.operations.search(DeliveryFilter(handler="receive")).items)
    print(json.dumps({"key": job.key, "result": app.results.wait(job.id, 60)}))


def read():
    results = {"export": [json.loads(line) for line in Path("orders.jsonl").read_text().splitlines()]}
    for name, count in (("orders", 2), ("spare", 1)):
        messages = []
        for _, properties, body in channel.consume(f"{PREFIX}-{name}-received", auto_ack=True, inactivity_timeout=60):
            messages.append([repr(body), properties.content_type, properties.headers["redrive-id"][:4]])
            if len(messages) == count:
                break
        channel.cancel()
        results[name] = sorted(messages)
    print(json.dumps(results))


with app, pika.BlockingConnection(pika.URLParameters(os.environ["RABBITMQ_URL"])) as connection:
    channel = connection.channel()
    globals()[sys.argv[1]]()

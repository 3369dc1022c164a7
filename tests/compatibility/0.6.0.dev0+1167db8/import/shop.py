"""An application with a queue on each broker that has dead letters."""

import os

from redrive import Redrive, WorkerSettings

QUEUE = f"{os.environ['QUEUE_PREFIX']}-orders"
DEAD = f"{QUEUE}-dlq"
queues = {
    "orders": {"kind": "rabbitmq", "url": "env:RABBITMQ_URL", "dead": DEAD},
    "invoices": {"kind": "sqs", "url": "env:SQS_URL", "dead": DEAD},
    "mails": {"kind": "bullmq", "url": "env:REDIS_URL", "idempotent": True},
}
app = Redrive(
    os.environ["REDRIVE_LEDGER"],
    queues={name: {**table, "queue": QUEUE, "watch": "1s"} for name, table in queues.items()},
    worker=WorkerSettings(solo_children=0),
)

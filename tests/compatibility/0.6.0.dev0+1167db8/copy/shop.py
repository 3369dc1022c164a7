"""An application that moves to PostgreSQL with a result, a dead letter, an imported message and a waiting job."""

import os

from redrive import Permanent, Redrive, WorkerSettings

QUEUE = f"{os.environ['QUEUE_PREFIX']}-orders"
orders = {"kind": "rabbitmq", "url": "env:RABBITMQ_URL", "queue": QUEUE, "dead": f"{QUEUE}-dlq", "watch": "1s"}
LEDGER = os.environ["DATABASE" if os.path.exists("moved") else "REDRIVE_LEDGER"]
app = Redrive(LEDGER, queues={"orders": orders}, worker=WorkerSettings(slots=1, solo_children=0))


@app.task(name="double")
def double(number: int) -> int:
    if number < 0:
        raise Permanent("rejected")
    return number * 2

"""An application whose workers scale from zero through a Redis queue."""

import os

from redrive import Redrive, WorkerSettings

QUEUE = f"{os.environ['QUEUE_PREFIX']}.tickets"
app = Redrive(
    os.environ["REDRIVE_LEDGER"],
    mechanism=f"{os.environ['REDIS_URL']}?queue={QUEUE}",
    worker=WorkerSettings(solo_children=0),
)
app.handler("mail")(lambda ctx, payload: None)

"""An application whose workers run only while there is work. See docs/operate/scale.md."""

import asyncio
import os
from typing import Any

from redrive import Context, Redrive

app = Redrive(os.environ.get("REDRIVE_LEDGER", "sqlite:///redrive.db"))


@app.handler("receipt", timeout="15s")
async def receipt(ctx: Context, order: int) -> None:
    """Send an order's receipt."""
    print(f"sent the receipt for order {order}")


def lambda_handler(event: Any, context: Any) -> None:
    """Run due jobs on AWS Lambda, leaving time to drain before the function's timeout.

    The SQS trigger receives and deletes the ticket, so ``app`` needs no mechanism here.
    """

    async def burst() -> None:
        stop = asyncio.Event()
        seconds = context.get_remaining_time_in_millis() / 1000 - app.worker_settings.drain_s - 5
        asyncio.get_running_loop().call_later(seconds, stop.set)
        await app.work(burst=True, stop=stop)

    with app:  # closes the ledger connections before Lambda freezes the process
        asyncio.run(burst())

"""The application that ``redrive worker`` runs in the production traffic benchmark. It sets no worker option."""

from __future__ import annotations

import os
import time
from pathlib import Path

from benchmarks.saas.rig import announce_start, application
from benchmarks.support.worker_command import start_times
from redrive import Context

port, stored_secrets = int(os.environ.get("BENCH_PORT", "0")), bool(os.environ.get("BENCH_STORED_SECRETS"))
app = application(os.environ["BENCH_URL"], port, stored_secrets=stored_secrets)
started = start_times(Path.cwd())


async def record_start(context: Context, payload: dict[str, int]) -> None:
    started[payload["n"]] = time.monotonic()


def send_report(context: Context, payload: object) -> None:
    """Never runs. Registering a sync handler changes the worker's default slots."""


for number in range(int(os.environ.get("BENCH_HANDLERS", "0"))):
    app.handler(f"job_{number}")(record_start)
if os.environ.get("BENCH_SYNC_HANDLER"):
    app.handler("send_report")(send_report)
announce_start()

"""The applications for ``redrive worker``: ``app`` has async tasks, and the others have sync ones."""

import os
import socket
import time
from typing import Any

from benchmarks.saas.application import application, sensitive_application
from benchmarks.saas.conditions import DOMAIN
from benchmarks.saas.workers import load_options

options, sync_job, async_job = load_options()
system_lookup = socket.getaddrinfo


def stub_lookup(host: str | bytes | None, *args: Any, **kwargs: Any) -> Any:
    """Resolve every name to loopback. A customer's name blocks the thread first, as a DNS query would."""
    if DOMAIN in os.fsdecode(host or ""):
        time.sleep(options.lookup_s)
    return system_lookup(b"127.0.0.1", *args, **kwargs)


socket.getaddrinfo = stub_lookup
app, sync_app = application(options.url, options.receiver_port), application(options.url)
sensitive_app = sensitive_application(options.url)
for number in range(options.handlers):
    app.task(name=f"job_{number}")(async_job)
    sync_app.task(name=f"job_{number}")(sync_job)
    sensitive_app.task(name=f"job_{number}")(sync_job)

"""The application for the ``dramatiq`` command, with the default middleware and prefetch."""

import dramatiq
from dramatiq.brokers.redis import RedisBroker

from benchmarks.saas.workers import load_options

options, sync_job, _ = load_options()
dramatiq.set_broker(RedisBroker(url=options.url))
for number in range(options.handlers):
    dramatiq.actor(sync_job, actor_name=f"job_{number}")

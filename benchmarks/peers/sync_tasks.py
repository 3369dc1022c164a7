"""A sync task, run by each queue's own worker command, and timed from the first task to the last."""

from contextlib import ExitStack
from urllib.parse import urlsplit

from benchmarks.peers.sync_apps import APPS
from benchmarks.scenario import Context, Figures
from benchmarks.support.delay_proxy import delayed
from benchmarks.support.noop_jobs import enqueue_rate
from benchmarks.support.redis_server import VolatileRedis
from benchmarks.support.worker_command import running, start_times, wait_until

WORKERS = {
    "redrive": "redrive worker --app benchmarks.peers.sync_apps:redrive",
    "prefetch": "redrive worker --app benchmarks.peers.sync_apps:redrive --prefetch",
    "dramatiq": "dramatiq benchmarks.peers.sync_apps:dramatiq",
}
TASKS = 6_000


def measure(queue: str, delay_ms: int, context: Context) -> Figures:
    count = context.scaled(TASKS)
    started = start_times(context.folder, count)
    with ExitStack() as stack:
        if queue != "dramatiq":
            url = stack.enter_context(context.database())
            app, task = APPS["redrive"](url, context.folder)
            with app:
                app.init()
                enqueue_rate(app, map(task.spec, range(count)))
        else:
            url = stack.enter_context(VolatileRedis()).url
            _, enqueue = APPS[queue](url, context.folder)
            for number in range(count):
                enqueue(number)
        if delay_ms:
            port = urlsplit(url).port
            url = url.replace(f":{port}", f":{stack.enter_context(delayed(port, delay_ms / 1000))}")
        with running(WORKERS[queue], context.folder, url) as worker:
            wait_until(lambda: all(reversed(started)), worker)
    return {"rate": count / (max(started) - min(started))}

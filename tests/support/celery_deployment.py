"""Runs the Django project ``billing`` with Celery workers, on a broker and a database that a test can disrupt."""

import json
import os
import signal
import subprocess
import sys
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path

import redis
from celery import Celery
from kombu import Connection
from tests.support.cli_rig import environment
from tests.support.services.brokers import RabbitServer, RedisServer
from tests.support.services.proxy import Proxy
from tests.support.waiting import until

from redrive import Redrive
from redrive.contrib.celery.backup import BrokerBackup

TIMEOUT_S = 90
TASK_QUEUE = "celery"
REPORT_QUEUE = BrokerBackup(Celery("billing", set_as_current=False), "celery", Redrive()).queue_name


class CeleryRedis(RedisServer):
    def depth(self, queue: str) -> int:
        """Count a queue's messages, including unacknowledged ones."""
        with redis.Redis.from_url(self.url) as client:
            ready, unacknowledged = client.pipeline().llen(queue).hvals("unacked").execute()
        return int(ready) + [routing_key for *_, routing_key in map(json.loads, unacknowledged)].count(queue)

    def drop_connections(self) -> None:
        with redis.Redis.from_url(self.url) as client:
            client.client_kill_filter(_type="pubsub")
            client.client_kill_filter(_type="normal")

    def expire_leases(self) -> None:
        """Skip the wait for a stopped worker's messages: an hour for its tasks, and 10 seconds for its reports."""
        self.drop_connections()  # a dying process could still receive one
        with redis.Redis.from_url(self.url) as client, Connection(self.url) as connection:
            client.pexpire(f"{REPORT_QUEUE}.reader", 1, xx=True)
            for tag, entry in client.hgetall("unacked").items():
                *_, routing_key = json.loads(entry)
                if routing_key == TASK_QUEUE:
                    connection.default_channel.qos.restore_by_tag(tag)


class CeleryRabbit(RabbitServer):
    def depth(self, queue: str) -> int:
        """Count a queue's messages, including unacknowledged ones."""
        rows = self.control("list_queues", "name", "messages").splitlines()
        return int(dict(row.split() for row in rows).get(queue, 0))

    def drop_connections(self) -> None:
        self.control("close_all_connections", "test")

    def expire_leases(self) -> None:
        """Do nothing, because RabbitMQ requeues a connection's messages when it closes."""


class BillingDeployment(ExitStack):
    """The project's processes and logs in ``folder``. Only ``app`` can reach the database during an outage."""

    def __init__(self, folder: Path, database: str, broker: CeleryRedis | CeleryRabbit, pool: str) -> None:
        super().__init__()
        self.folder, self.broker, self.pool = folder, broker, pool
        self.task_ids: list[str] = []
        self.app = self.enter_context(Redrive(database))
        self._proxy = self.enter_context(Proxy.start(database))
        self._producer = self.enter_context(Celery(broker=broker.url, set_as_current=False))
        self._environment = environment(
            DJANGO_SETTINGS_MODULE="billing.settings",
            BILLING_DATABASE=self._proxy.url_of(database),
            BILLING_BROKER=broker.url,
            BILLING_POOL=pool,
            C_FORCE_ROOT="1",
        )
        for event in ("started", "failed", "charged"):
            (folder / event).touch()

    def _start(self, module: str, *arguments: str) -> subprocess.Popen[bytes]:
        with (self.folder / f"{module}.log").open("ab") as log:
            command = [sys.executable, "-u", "-m", module, *arguments]
            process = subprocess.Popen(
                command, cwd=self.folder, env=self._environment, stdout=log, stderr=log, start_new_session=True
            )
        self.callback(kill_group, process)
        return process

    def manage(self, *arguments: str) -> subprocess.Popen[bytes]:
        return self._start("django", *arguments)

    def start_worker(self) -> None:
        self.broker.expire_leases()
        options = ("--pool", self.pool, "--concurrency", "7", "--without-mingle", "--without-gossip")
        self.worker = self._start("celery", "-A", "billing", "worker", *options)

    def signal_worker(self, signal_number: int) -> None:
        """Send a signal, and wait until Celery announces the shutdown."""
        log = self.folder / "celery.log"
        offset = log.stat().st_size
        self.worker.send_signal(signal_number)
        until(lambda: b"\nworker: " in log.read_bytes()[offset:], TIMEOUT_S)

    def set_outage(self, is_down: bool) -> None:
        self._proxy.refuse(is_down)
        if is_down:
            self._proxy.cut_all()

    def send(self, task: str, label: str, *, held_runs: int = 0, succeed_on_run: int | None = None) -> str:
        """Send the task ``early`` or ``late``, and return its ID once it has started."""
        task_id = f"{label}-{task}-{len(self.task_ids)}"
        self.task_ids.append(task_id)
        for run in range(1, held_runs + 1):
            (self.folder / f"{task_id}.{run}.hold").touch()
        with self._producer.connection_for_write() as connection:
            self._producer.send_task(f"billing.{task}", (succeed_on_run,), task_id=task_id, connection=connection)
        self.wait_for("started", task_id)
        return task_id

    def release(self, run: int = 1) -> None:
        """Let every task's run with this number continue."""
        for hold in self.folder.glob(f"*.{run}.hold"):
            hold.unlink()

    def logged(self, event: str) -> Counter[str]:
        return Counter((self.folder / event).read_text().split())

    def wait_for(self, event: str, *task_ids: str, times: int = 1) -> None:
        until(lambda: all(self.logged(event)[task_id] >= times for task_id in task_ids), TIMEOUT_S)

    def wait_until_drained(self) -> None:
        for queue in (TASK_QUEUE, REPORT_QUEUE):
            eventually_equal(lambda queue=queue: self.broker.depth(queue), 0)

    def dead_letters(self) -> Counter[str]:
        """Count the open dead letters of each task."""
        return Counter(letter.key for letter in self.app.operations.dead_letters(limit=1000).items)


def kill_group(process: subprocess.Popen[bytes]) -> None:
    """Kill a process and its children, as a container runtime does."""
    if process.returncode is None:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def eventually_equal(measure: Callable[[], object], expected: object) -> None:
    with suppress(AssertionError):
        until(lambda: measure() == expected, TIMEOUT_S)
        return
    raise AssertionError(f"expected {expected}, got {measure()}")

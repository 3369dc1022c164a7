"""One Django project under gunicorn, Celery and a redrive worker, through a password change and a deploy."""

import itertools
import secrets
import shutil
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection, HTTPException
from pathlib import Path

import pytest
from tests.support.cli_rig import environment
from tests.support.services.postgres import PostgresServer
from tests.support.services.process import accepts, free_port
from tests.support.waiting import until

from redrive import AddressPolicy, DestinationSettings, Redrive, SigningSecret
from redrive.domain.limits import Rate
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.preview import Selection
from redrive.testing.inbox import SandboxReceiver

TIMEOUT_S = 120
CUSTOMERS = 4
MAX_ORDERS = 5000
SERVICES = ("redrive", "gunicorn", "celery")


class Deployment:
    """The processes of the project ``store``, and the evidence that they leave outside the ledger."""

    def __init__(self, folder: Path, server: PostgresServer, receiver: SandboxReceiver, broker: str) -> None:
        shutil.copytree(Path(__file__).with_name("store"), folder / "store")
        self.folder, self.server, self.receiver, self.port = folder, server, receiver, free_port()
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.statuses: dict[str, int | None] = {}
        """The response to each order, or None if there was none."""
        self.cleanup = ExitStack()
        self._environment = environment(
            DJANGO_SETTINGS_MODULE="store.settings",
            C_FORCE_ROOT="1",
            PYTHONUNBUFFERED="1",
            STORE_DATABASE_PORT=str(server.port),
            STORE_RECEIVER_PORT=str(receiver.port),
            STORE_BROKER=broker,
            STORE_QUEUE=f"q{secrets.token_hex(4)}",
            STORE_SECRET=receiver.secret,
        )

    def start(self, name: str, *arguments: str) -> subprocess.Popen[bytes]:
        with (self.folder / f"{name}.log").open("ab") as log:
            command = [sys.executable, "-m", *arguments]
            process = subprocess.Popen(command, cwd=self.folder, env=self._environment, stdout=log, stderr=log)
        self.processes[name] = process
        self.cleanup.callback(stop, process)
        return process

    def start_workers(self, pool: str) -> None:
        self.start("redrive", "django", "redrive", "worker")
        options = ("--pool", pool, "--concurrency", "4", "--without-mingle", "--without-gossip")
        self.start("celery", "celery", "-A", "store", "worker", *options)

    def set_password(self, password: str) -> None:
        (self.folder / "password.new").write_text(password)
        (self.folder / "password.new").rename(self.folder / "password")

    def get(self, path: str) -> int | None:
        try:
            with closing(HTTPConnection("127.0.0.1", self.port, timeout=TIMEOUT_S)) as connection:
                connection.request("GET", path)
                return connection.getresponse().status
        except OSError, HTTPException:
            return None

    @contextmanager
    def traffic(self) -> Iterator[ThreadPoolExecutor]:
        """Place orders from several threads during the block. The executor has one more thread for the caller."""
        numbers, is_over = itertools.count(), threading.Event()

        def place_orders() -> None:
            while not is_over.wait(0.1) and (number := next(numbers)) < MAX_ORDERS:
                self.statuses[str(number)] = self.get(f"/orders/{number}")

        with ThreadPoolExecutor(CUSTOMERS + 1) as executor:
            customers = [executor.submit(place_orders) for _ in range(CUSTOMERS)]
            try:
                yield executor
            finally:
                is_over.set()
                (self.folder / "released").touch()
        for customer in customers:
            customer.result()

    def read(self, name: str) -> str:
        path = self.folder / name
        return path.read_text() if path.exists() else ""

    def recorded(self, name: str) -> set[str]:
        return set(self.read(name).split())

    def answered(self, status: int) -> set[str]:
        return {order for order, response in self.statuses.copy().items() if response == status}

    def received(self, event_type: str) -> set[str]:
        bodies = [request.json() for request in list(self.receiver.requests) if request.signed]
        return {body["order"] for body in bodies if body["type"] == event_type}

    def wait_for_more(self, *measures: Callable[[], set[str]]) -> None:
        """Wait until each measure has ten more orders than it has now."""
        targets = [(measure, len(measure()) + 10) for measure in measures]

        def has_grown() -> bool:
            assert [name for name in SERVICES if self.processes[name].poll() is not None] == []
            return all(len(measure()) >= target for measure, target in targets)

        until(has_grown, TIMEOUT_S)


def stop(process: subprocess.Popen[bytes]) -> None:
    with process:
        process.terminate()
        try:
            process.wait(60)
        finally:
            process.kill()


@pytest.fixture
def deployment(tmp_path: Path, own_postgres: PostgresServer, redis_url: str) -> Iterator[Deployment]:
    with own_postgres.connect() as connection:
        connection.execute("CREATE ROLE store LOGIN")
        connection.execute("CREATE DATABASE store OWNER store")
    with own_postgres.connect("store") as connection:
        connection.execute("SET ROLE store; CREATE TABLE orders (id text PRIMARY KEY)")
    own_postgres.require_password("store", "first")
    with closing(SandboxReceiver()) as receiver:
        deployment = Deployment(tmp_path, own_postgres, receiver, redis_url)
        with deployment.cleanup:
            deployment.set_password("first")
            assert deployment.start("migrate", "django", "migrate").wait(TIMEOUT_S) == 0, deployment.read("migrate.log")
            yield deployment
    for log in tmp_path.glob("*.log"):
        print(log.name, log.read_text()[-3000:], sep="\n")  # shown if the test fails


@pytest.fixture
def app(deployment: Deployment, monkeypatch: pytest.MonkeyPatch) -> Iterator[Redrive]:
    """An operator's view of the ledger, in which the receiver is a destination."""
    receiver = deployment.receiver
    monkeypatch.setenv("STORE_SECRET", receiver.secret)
    local = AddressPolicy.build(allowed_private=["127.0.0.0/8"], allowed_ports=[receiver.port], allow_http=True)
    with Redrive(deployment.server.url("store"), address_policy=local) as app:
        settings = DestinationSettings(receiver.url, secrets=(SigningSecret("env:STORE_SECRET"),), allow_http=True)
        app.destinations.add("accounting", settings)
        yield app


@pytest.mark.full
@pytest.mark.promise("gevent", "postgres-credentials")
@pytest.mark.parametrize("preload", [False, True], ids=["plain", "preload"])
@pytest.mark.parametrize(
    ("worker_class", "pool"), [("sync", "prefork"), ("gevent", "gevent")], ids=["default", "gevent"]
)
def test_nothing_is_lost_through_a_password_change_and_two_sigterms(
    deployment: Deployment, app: Redrive, worker_class: str, pool: str, preload: bool
) -> None:
    folder, server = deployment.folder, deployment.server
    if preload and worker_class == "gevent":
        (folder / "gunicorn.conf.py").write_text("from gevent import monkey\n\nmonkey.patch_all()\n")
    options = ["--bind", f"127.0.0.1:{deployment.port}", "--workers", "2", "--worker-class", worker_class]
    options += ["--timeout", str(TIMEOUT_S), "--no-control-socket", *(["--preload"] if preload else [])]
    deployment.start("gunicorn", "gunicorn", *options, "django.core.wsgi:get_wsgi_application()")
    deployment.start_workers(pool)
    until(lambda: accepts(deployment.port), TIMEOUT_S)

    def declined() -> set[str]:
        return deployment.recorded("declined")

    effects = (declined, lambda: deployment.recorded("thanked"), lambda: deployment.received("order.placed"))
    with deployment.traffic() as executor:
        deployment.wait_for_more(*effects)
        with ThreadPoolExecutor(4) as operators:  # the console runs an event loop beside the other requests
            assert set(operators.map(deployment.get, ["/redrive/deliveries"] * 8)) == {200}
        assert set(deployment.statuses.copy().values()) == {200}

        server.require_password("store", "second")
        server.kill_sessions()
        deployment.wait_for_more(declined, lambda: deployment.answered(500))
        deployment.set_password("second")
        deployment.wait_for_more(*effects)

        slow_order = executor.submit(deployment.get, "/orders/slow")
        until(lambda: deployment.recorded("holding") == {"request", "job", "task"}, TIMEOUT_S)
        for name in SERVICES:
            deployment.processes[name].terminate()
        # Signals that arrive together would count as one.
        until(lambda: "Handling signal: term" in deployment.read("gunicorn.log"), TIMEOUT_S)
        until(lambda: "Warm shutdown" in deployment.read("celery.log"), TIMEOUT_S)
        for name in SERVICES:
            deployment.processes[name].terminate()
    assert [deployment.processes[name].wait(TIMEOUT_S) for name in SERVICES] == [0, 0, 0]
    assert slow_order.result() == 200
    assert "slow" in deployment.recorded("shipped") & declined()

    (folder / "fixed").touch()
    deployment.start_workers(pool)
    until(lambda: len(app.operations.dead_letters(limit=1000).items) >= len(declined()), TIMEOUT_S)
    selection = Selection(DeadLetterFilter(), allow_in_doubt=True)
    app.plans.create(selection, reason="fixed", pacing=Pacing(Rate.parse("200/s")), start=True)

    with server.connect("store") as connection:
        committed = {order for (order,) in connection.execute("SELECT id FROM orders")}
    confirmed = deployment.answered(200) | {"slow"}
    assert {order for order in confirmed if not order.endswith("7")} <= committed  # the view rolls the others back

    def missing() -> list[set[str]]:
        return [
            committed ^ deployment.recorded("shipped"),
            committed ^ deployment.received("order.placed"),
            confirmed - deployment.recorded("thanked"),
            confirmed - deployment.received("order.viewed"),
            declined() - deployment.recorded("charged"),
        ]

    try:
        until(lambda: not any(missing()), TIMEOUT_S)
    finally:
        assert missing() == [set()] * 5
    assert deployment.read("holding").split().count("job") == 1
    assert app.operations.verify().ok

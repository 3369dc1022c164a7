"""Three simultaneous failures under production traffic are reported within a minute, and recovered without duplicates.

The ledger is on PostgreSQL, with 10,000 tenants and destinations and 50 handlers. Policies, worker settings and alert
rules are the defaults. Run with ``-s`` to see the times.
"""

import html
import json
import random
import re
import subprocess
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final
from urllib.parse import parse_qsl, urlencode

import psycopg
import pytest
from starlette.testclient import TestClient
from tests.support.bulk_rig import submit
from tests.support.cli_rig import SECRET, call, command, environment
from tests.support.console_rig import SAME_ORIGIN
from tests.support.prometheus import ALERTS, query
from tests.support.recovery_rig import settled
from tests.support.services.needs import required
from tests.support.services.postgres import PostgresServer
from tests.support.services.process import free_port
from tests.support.waiting import until

from redrive import UNIQUE, AddressPolicy, DestinationSettings, Event, JobSpec, Redrive, SigningSecret
from redrive.console import Console
from redrive.domain.actor import Role
from redrive.domain.policy import JOBS
from redrive.health.failures.records import FailureGroup
from redrive.webhooks.saving import new_destination_id

pytestmark = [pytest.mark.full, pytest.mark.alone]

TENANTS: Final = 10_000
HANDLERS: Final = 50
RATE: Final = 100
"""Arrivals per second. Half are jobs, and half are webhooks."""
LIMIT_S: Final = 60
POLL_S = 0.5
"""Slow enough to leave the CPU to the traffic."""
BROKEN_HANDLER, OFFLINE_TENANT, STUCK_TENANT = "job_17", "tenant-4242", "tenant-7007"
SUBJECTS: Final = {"handler": BROKEN_HANDLER, "destination": OFFLINE_TENANT, "tenant": STUCK_TENANT}
"""The name by which a report identifies the failure of each kind."""
FIRING: Final = {
    "handler": f'alertname="RedriveHandlerFailing", handler="{BROKEN_HANDLER}"',
    "destination": f'alertname="RedriveDestinationFailing", tenant="{OFFLINE_TENANT}"',
    "tenant": f'alertname="RedriveTenantStuck", tenant="{STUCK_TENANT}"',
}
COPY_ROW: Final = """
    INSERT INTO redrive.{table} SELECT copy.* FROM redrive.{table} AS original, CAST(%s AS text) AS address,
    unnest(%s::text[], %s::text[]) AS new (id, tenant), jsonb_populate_record(
      original, jsonb_build_object('destination_id', new.id, 'tenant', new.tenant, 'url', address || new.tenant)
    ) AS copy
"""
APP: Final = f"""
import os
from redrive import AddressPolicy, Redrive

local = AddressPolicy.build(["127.0.0.0/8"], [int(os.environ["SHOP_PORT"])], True)
app = Redrive(os.environ["SHOP_LEDGER"], address_policy=local)
effects = os.open("effects", os.O_WRONLY | os.O_APPEND)


def register(name):
    @app.handler(name)
    async def job(ctx, payload):
        if name == {BROKEN_HANDLER!r} and os.path.exists("bug"):
            raise KeyError("currency")
        os.write(effects, b"%d\\n" % payload["n"])


for number in range({HANDLERS}):
    register(f"job_{{number}}")
"""
RECEIVER: Final = f"""
import http.server, json, os

effects = os.open("effects", os.O_WRONLY | os.O_APPEND)


class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        event = json.loads(self.rfile.read(int(self.headers["content-length"])))
        is_offline = self.path == "/{OFFLINE_TENANT}" and os.path.exists("outage")
        if not is_offline:
            os.write(effects, b"%d\\n" % event["n"])
        self.send_response(503 if is_offline else 200)
        self.send_header("content-length", "0")
        self.end_headers()

    def log_message(self, *arguments):
        pass


http.server.HTTPServer.request_queue_size = 2048
http.server.HTTPServer(("127.0.0.1", int(os.environ["SHOP_PORT"])), Handler).serve_forever()
"""
"""The receiver of every tenant's webhooks. It does not deduplicate."""


@dataclass
class Incident:
    """The observations of one run."""

    reported_s: dict[str, dict[str, float]] = field(default_factory=dict)
    """Seconds from the start of the failures to their first report, by observer and kind."""
    active: list[tuple[str, str]] = field(default_factory=list)
    """The kind and state of every active group, before the fixes."""
    recoveries: dict[str, dict[str, str]] = field(default_factory=dict)
    """The counts on the result page of each kind's recovery."""
    accepted: list[int] = field(default_factory=list)
    effects: Counter[int] = field(default_factory=Counter)
    remaining_groups: int | None = None
    final_status: int | None = None


def tenant_of(number: int) -> str:
    """Return an arrival's tenant. The two affected tenants each get 1% of the work, and the rest is spread over all."""
    return {0: STUCK_TENANT, 1: OFFLINE_TENANT}.get(number % 100, f"tenant-{number * 7919 % TENANTS}")


@contextmanager
def traffic(app: Redrive, accepted: list[int]) -> Iterator[None]:
    """Submit work at random times. Overdue arrivals are submitted together, so a busy CPU does not lower the rate."""
    stop = threading.Event()

    def produce() -> None:
        generator, due_at = random.Random(1), time.monotonic()
        while not stop.wait(max(0.0, due_at - time.monotonic())):
            numbers: list[int] = []
            while due_at <= time.monotonic():
                numbers.append(len(accepted) + len(numbers))
                due_at += generator.expovariate(RATE)
            if events := [Event("order.paid", {"n": n}, UNIQUE, tenant=tenant_of(n)) for n in numbers if n % 2]:
                app.publish_many(events)
            if jobs := [job(n, generator.randrange(HANDLERS)) for n in numbers if not n % 2]:
                app.enqueue_many(jobs, allow_unknown=True)
            accepted.extend(numbers)

    def job(number: int, handler: int) -> JobSpec:
        return JobSpec(f"job_{handler}", {"n": number}, key=UNIQUE, tenant=tenant_of(number), policy=JOBS)

    with ThreadPoolExecutor(1) as executor:
        producer = executor.submit(produce)
        try:
            yield
        finally:
            stop.set()
        producer.result()


def add_destinations(app: Redrive, url: str, port: int) -> None:
    """Give each tenant one destination. All but the first are copies made in SQL, which saves a minute."""
    address, secrets = f"http://127.0.0.1:{port}/", (SigningSecret("env:HOOK_SECRET"),)
    settings = DestinationSettings(f"{address}tenant-0", allow_http=True, secrets=secrets)
    app.destinations.add("main", settings, tenant="tenant-0")
    tenants = [f"tenant-{number}" for number in range(1, TENANTS)]
    ids = [new_destination_id() for _ in tenants]
    with psycopg.connect(url, autocommit=True) as conn:
        for table in ("destination", "subscription"):
            conn.execute(COPY_ROW.format(table=table), (address, ids, tenants))
        conn.execute("ANALYZE redrive.destination, redrive.subscription")


def start_processes(stack: ExitStack, folder: Path) -> str:
    """Start the receiver, a worker, the exporter and Prometheus, and return the address of Prometheus."""
    exporter, prometheus = (f"127.0.0.1:{free_port()}" for _ in range(2))
    scrape = {"job_name": "redrive", "scrape_interval": "15s", "static_configs": [{"targets": [exporter]}]}
    (folder / "prometheus.yml").write_text(json.dumps({"rule_files": [str(ALERTS)], "scrape_configs": [scrape]}))
    program = str(Path(required("promtool")).with_name("prometheus"))
    options = ["--config.file=prometheus.yml", "--storage.tsdb.path=data", f"--web.listen-address={prometheus}"]
    command_lines = {
        "receiver": [sys.executable, "-c", RECEIVER],
        "worker": command("worker", "--app", "shop:app"),
        "exporter": command("status", "metrics", "--listen", exporter),
        "prometheus": [program, *options],
    }
    for name, command_line in command_lines.items():
        log = stack.enter_context((folder / f"{name}.log").open("wb"))
        process = subprocess.Popen(command_line, cwd=folder, env=environment(), stdout=log, stderr=log)
        stack.callback(stack.enter_context(process).kill)
    return prometheus


def named_in(text: str) -> set[str]:
    """Return the kinds of the failures that a text names."""
    return {kind for kind, name in SUBJECTS.items() if re.search(rf"\b{name}\b", text)}


def time_reports(observe: Callable[[], set[str]], started_at: float) -> dict[str, float]:
    """Poll an observer until it has reported every kind of failure, or the limit is well past."""
    reported_s: dict[str, float] = {}
    while len(reported_s) < len(SUBJECTS) and time.monotonic() - started_at < LIMIT_S + 20:
        for kind in observe():
            reported_s.setdefault(kind, round(time.monotonic() - started_at, 1))
        time.sleep(1)
    return reported_s


def observers(app: Redrive, browser: TestClient, folder: Path, prometheus: str) -> dict[str, Callable[[], set[str]]]:
    """Return functions that each report the kinds of failure that one interface names."""

    def groups() -> set[str]:
        return named_in(" ".join(group.subject for group in app.failures.list().groups if group.state.is_active))

    def overview() -> set[str]:
        page = browser.get("/").text
        queries = re.findall(r'href="/(?:recover|tenants/unblock)\?([^"]*)"', page)
        links = [dict(parse_qsl(html.unescape(text))) for text in queries]
        return named_in(page) & {
            group.kind.value
            for group in app.failures.list().groups
            if group.state.is_active and {name: str(value) for name, value in group.filters.items()} in links
        }

    def status() -> set[str]:
        result = call("status", "--fail", cwd=folder)
        failures = [line for line in result.out.splitlines() if "flr_" in line]
        return named_in(" ".join(failures)) if result.code == 5 else set()

    def alerts() -> set[str]:
        firing = 'ALERTS{{alertstate="firing", {}}}'
        return {kind for kind, labels in FIRING.items() if query(prometheus, firing.format(labels))}

    return {"groups": groups, "overview": overview, "status": status, "prometheus": alerts}


def recover(browser: TestClient, group: FailureGroup) -> dict[str, str]:
    """Open a group's preview and confirm it. Return the parameters of the result page, which include its counts."""
    opened_at = time.monotonic()
    preview = settled(browser, browser.get(f"/recover?{urlencode(group.filters)}"))
    confirmed_at = time.monotonic()
    result = settled(browser, submit(browser, preview, reason="cause fixed"))
    assert (result.status_code, result.url.path) == (200, "/recover/result"), result.text
    print(f"{group.kind}: preview {confirmed_at - opened_at:.1f} s, POST {time.monotonic() - confirmed_at:.1f} s")
    return dict(result.url.params)


def run_incident(app: Redrive, folder: Path, prometheus: str) -> Incident:
    """Start the three failures, wait for their reports, fix the causes and recover in the console."""
    incident, browser = Incident(), TestClient(Console(app), headers=SAME_ORIGIN)
    browser.post("/sign-in", data={"token": app.tokens.create("ops", Role.OPERATOR)[0]}).raise_for_status()
    watchers = observers(app, browser, folder, prometheus)

    def effects() -> Counter[int]:
        return Counter(map(int, (folder / "effects").read_text().split()))

    until(lambda: query(prometheus, "redrive_workers") == [1], LIMIT_S, every_s=POLL_S)
    with traffic(app, incident.accepted):
        until(lambda: len(effects()) > 5 * RATE, LIMIT_S, every_s=POLL_S)
        assert [name for name, observe in watchers.items() if observe()] == []
        assert call("status", "--fail", cwd=folder).code == 0

        started_at, accepted_before = time.monotonic(), len(incident.accepted)
        (folder / "bug").touch()
        (folder / "outage").touch()
        app.pause(tenant=STUCK_TENANT, as_is=True, reason="data migration")
        with ThreadPoolExecutor(len(watchers)) as executor:
            times = executor.map(lambda observe: time_reports(observe, started_at), watchers.values())
            incident.reported_s = dict(zip(watchers, times, strict=True))
        rate = (len(incident.accepted) - accepted_before) / (time.monotonic() - started_at)
        print(f"\nseconds until reported, at {rate:.0f} arrivals per second: {incident.reported_s}")
        assert rate > 0.9 * RATE
        active = [group for group in app.failures.list().groups if group.state.is_active]
        incident.active = sorted((group.kind.value, group.state.value) for group in active)

        delayed = set(incident.accepted) - effects().keys()
        fixes: dict[str, Callable[[], None]] = {
            "handler": (folder / "bug").unlink,
            "destination": (folder / "outage").unlink,
            "tenant": lambda: None,  # the recovery itself ends the pause
        }
        fixed_at = time.monotonic()
        for group in active:
            fixes[group.kind]()
            incident.recoveries[group.kind.value] = recover(browser, group)
        until(lambda: delayed <= effects().keys(), LIMIT_S, every_s=POLL_S)
        print(f"{len(delayed)} delayed deliveries had run {time.monotonic() - fixed_at:.1f} s after the first fix")
        print(f"recoveries: {incident.recoveries}")

    def is_drained() -> bool:
        return app.operations.status().dispositions["delivered"].count >= len(incident.accepted)

    until(is_drained, LIMIT_S, every_s=POLL_S)
    incident.effects = effects()
    incident.remaining_groups = app.failures.list().total
    incident.final_status = call("status", "--fail", cwd=folder).code
    print(f"{len(incident.accepted):,} deliveries had {incident.effects.total():,} effects")
    return incident


@pytest.fixture(scope="module")
def incident(postgres: PostgresServer, tmp_path_factory: pytest.TempPathFactory) -> Incident:
    required("promtool")
    folder, database = tmp_path_factory.mktemp("three-failures"), postgres.create_database()
    with ExitStack() as stack:
        stack.callback(postgres.drop_database, database)
        url, port = postgres.url(database), free_port()
        patch = stack.enter_context(pytest.MonkeyPatch.context())
        for name, value in {"HOOK_SECRET": SECRET, "SHOP_LEDGER": url, "SHOP_PORT": str(port)}.items():
            patch.setenv(name, value)
        (folder / "redrive.toml").write_text(f'ledger = "{url}"\n')
        (folder / "shop.py").write_text(APP)
        (folder / "effects").touch()
        app = stack.enter_context(Redrive(url, address_policy=AddressPolicy.build(["127.0.0.0/8"], [port], True)))
        app.init()
        add_destinations(app, url, port)
        return run_incident(app, folder, start_processes(stack, folder))


def reported_in_time(incident: Incident, observer: str) -> set[str]:
    return {kind for kind, seconds in incident.reported_s[observer].items() if seconds <= LIMIT_S}


@pytest.mark.parametrize("observer", ["groups", "status", "prometheus"])
def test_each_failure_is_reported_within_a_minute(incident: Incident, observer: str) -> None:
    assert reported_in_time(incident, observer) == SUBJECTS.keys(), incident.reported_s[observer]


def test_overview_names_each_failure_and_links_to_its_recovery_within_a_minute(incident: Incident) -> None:
    assert reported_in_time(incident, "overview") == SUBJECTS.keys(), incident.reported_s["overview"]


def test_only_the_three_failures_are_active(incident: Incident) -> None:
    assert incident.active == [("destination", "failing"), ("handler", "failing"), ("tenant", "stuck")]


def test_one_confirmation_clears_each_failure_and_every_delivery_takes_effect_once(incident: Incident) -> None:
    assert int(incident.recoveries["handler"]["retried"]) > 0
    assert incident.recoveries["destination"].keys() & {"retried", "trials"}
    assert incident.recoveries["tenant"]["lifted"] == "1"
    assert incident.effects == Counter(incident.accepted)
    assert (incident.remaining_groups, incident.final_status) == (0, 0)

"""The Dockerfiles and compose.yaml, as far as they can be tested without a container engine."""

import re
import shlex
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlsplit

import httpx2
import pytest
import yaml
from tests.examples.containers import LocalContainer, ignored, instructions, interpolate
from tests.support.pages import ROOT
from tests.support.services.needs import required
from tests.support.services.postgres import PostgresServer
from tests.support.services.process import free_port
from tests.support.waiting import until

from redrive.worker.settings import MAX_DRAIN_S

pytestmark = pytest.mark.real_migrations

SERVICES = yaml.safe_load((ROOT / "compose.yaml").read_text())["services"]
SECTION = (ROOT / "docs/operate/deploy.md").read_text().partition("## Containers")[2]
GENERATE, _, ORDER, CREATE_TOKEN = re.findall(r"```sh\n(.*?)```", SECTION.replace("\\\n", ""), re.S)[0].splitlines()
EXIT_S = 6
"""The time that a worker may need to exit after its drain."""
PYTHON_TASKS = """
import os
from pathlib import Path
from redrive import Redrive

jobs = Redrive(os.environ["REDRIVE_LEDGER"])


@jobs.task
def touch(name: str) -> None:
    Path(name).touch()
"""


def generate_secrets(folder: Path) -> dict[str, str]:
    required("OpenSSL")
    subprocess.run(["sh", "-c", GENERATE], cwd=folder, check=True)
    return dict(line.split("=", 1) for line in (folder / ".env").read_text().splitlines())


def image_of(name: str) -> dict[str, str]:
    """Return the last arguments of each instruction in a service's Dockerfile."""
    build = SERVICES[name].get("build")
    return dict(instructions(ROOT / build["dockerfile"])) if build else {}


@pytest.mark.slow
def test_compose_file_matches_the_official_schema() -> None:
    command = [sys.executable, "-m", "check_jsonschema", "--builtin-schema", "compose-spec", "compose.yaml"]
    subprocess.run(command, cwd=ROOT, check=True)


@pytest.mark.parametrize("name", SERVICES)
def test_service_is_unprivileged_private_and_health_checked(name: str) -> None:
    service, image = SERVICES[name], image_of(name)
    assert (service.get("user") or image["USER"]).partition(":")[0] not in ("root", "0")
    assert service["read_only"]
    assert "/tmp" in service["tmpfs"]
    assert "healthcheck" in service or "HEALTHCHECK" in image
    assert all(port.startswith("127.0.0.1:") for port in service.get("ports", ()))


def test_servers_listen_where_other_containers_and_the_host_connect() -> None:
    """Running on loopback cannot show this."""
    redrive = SERVICES["redrive"]
    ((published, port),) = (mapping.rsplit(":", 1) for mapping in redrive["ports"])
    assert f"REDRIVE_CONSOLE=0.0.0.0:{port}" in image_of("redrive")["ENV"].split()
    assert redrive["environment"]["REDRIVE_PUBLIC_URL"] == f"http://{published}"
    jobs = urlsplit(redrive["environment"]["JOBS_URL"])
    assert {"HOST=0.0.0.0", f"PORT={jobs.port}"} <= set(image_of(jobs.hostname)["ENV"].split())


def test_worker_can_drain_before_it_is_killed_and_before_the_other_services_stop() -> None:
    redrive = SERVICES["redrive"]
    assert int(redrive["stop_grace_period"].removesuffix("s")) > MAX_DRAIN_S + EXIT_S
    assert redrive["depends_on"].keys() == SERVICES.keys() - {"redrive"}


def test_no_secret_has_a_default() -> None:
    for service in SERVICES.values():
        for name, value in service["environment"].items():
            assert urlsplit(value).password is None
            if re.search("PASSWORD|SECRET", name):
                assert re.fullmatch(r"\$\{\w+:\?.+\}", value)


def test_secrets_are_generated_once_and_stay_out_of_git_and_images(tmp_path: Path) -> None:
    assert generate_secrets(tmp_path) == generate_secrets(tmp_path)
    assert (tmp_path / ".env").stat().st_mode & 0o077 == 0
    assert ignored("", [".env", "jobs.secret"]) == {".env", "jobs.secret"}
    assert ".env" in (ROOT / ".gitignore").read_text().splitlines()


@pytest.fixture
def server(tmp_path: Path) -> Iterator[PostgresServer]:
    """Start PostgreSQL with the role, password and database that its image would create."""
    settings = SERVICES["postgres"]["environment"]
    role = settings["POSTGRES_USER"]
    with PostgresServer.start(durable=False, shared_buffers="32MB") as server:
        with server.connect() as connection:
            connection.execute(f"CREATE ROLE {role} LOGIN SUPERUSER")
        server.create_database(settings["POSTGRES_DB"])
        server.require_password(role, interpolate(settings["POSTGRES_PASSWORD"], generate_secrets(tmp_path)))
        _, program, *options = SERVICES["postgres"]["healthcheck"]["test"]
        subprocess.run(
            [server.bin / program, *(word.replace("5432", str(server.port)) for word in options)], check=True
        )
        yield server


@pytest.mark.slow
@pytest.mark.promise("deploy-examples")
@pytest.mark.parametrize("python_tasks", [False, pytest.param(True, marks=pytest.mark.full)])
def test_manual_leads_to_a_delivered_job_in_the_console_before_and_after_a_restart(
    server: PostgresServer, tmp_path: Path, python_tasks: bool
) -> None:
    ports = {5432: server.port, 3000: free_port(), 8787: free_port(), 8790: free_port()}
    addresses = {"0.0.0.0": "127.0.0.1", "@postgres:": "@127.0.0.1:", "//shop:": "//127.0.0.1:"}
    addresses |= {str(port): str(local) for port, local in ports.items()}
    containers = {name: LocalContainer(tmp_path / name, addresses) for name in ("shop", "redrive")}
    for name, container in containers.items():
        context = ROOT / SERVICES[name]["build"]["context"]
        container.build(context / SERVICES[name]["build"]["dockerfile"], context)
        container.configure(SERVICES[name], generate_secrets(tmp_path))
    shop, redrive = containers.values()
    built_files = shop.files() | redrive.files()

    def compose_exec(line: str) -> str:
        name, *command = shlex.split(line.removeprefix("docker compose exec "))
        return containers[name].execute(command)

    url = redrive.environment["REDRIVE_PUBLIC_URL"]
    browser = httpx2.Client(base_url=url, headers={"origin": url}, trust_env=False, timeout=60)
    with browser, server.connect("shop") as database:

        def order_and_find_in_console(order: int) -> None:
            compose_exec(ORDER.replace("1001", str(order)))
            until(lambda: database.execute("SELECT receipt FROM orders WHERE id = %s", [order]).fetchone()[0], 300)
            assert "jobs.receipt" in browser.get("/deliveries").text

        with shop.running(ports[3000]), redrive.running(ports[8787]) as first:
            assert browser.get("/deliveries").is_redirect
            browser.post("/sign-in", data={"token": compose_exec(CREATE_TOKEN).strip()})
            order_and_find_in_console(1001)
            assert browser.get("/healthz").status_code == 200
        changes = "SELECT * FROM redrive.audit WHERE action LIKE 'destination.%'"
        audit_log = database.execute(changes).fetchall()
        with shop.running(ports[3000]), redrive.running(ports[8787]) as second:
            order_and_find_in_console(1002)
        assert database.execute(changes).fetchall() == audit_log != []
        assert database.execute("SELECT 1 FROM redrive.attempt WHERE outcome = 'delivered'").rowcount >= 2

    assert (first.returncode, second.returncode) == (0, 0)
    assert shop.files() | redrive.files() == built_files, "the root file systems are read-only"
    for credential in ("/sign-in/", *generate_secrets(tmp_path).values()):
        assert credential not in redrive.log.read_text()
    if python_tasks:
        check_python_image(redrive, tmp_path, ports[8790])


def check_python_image(image: LocalContainer, context: Path, probe_port: int) -> None:
    """Build examples/deploy/Dockerfile on ``image``, and run a task."""
    (context / "shop.py").write_text(PYTHON_TASKS)
    image.build(ROOT / "examples/deploy/Dockerfile", context)
    with image.running(probe_port) as worker:
        image.execute(["python", "-c", "import shop; shop.touch.enqueue('done')"])
        until((image.workdir / "done").exists)
    assert worker.returncode == 0

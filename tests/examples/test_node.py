"""The Node.js example, as a user runs it."""

import json
import os
import re
import shlex
import shutil
import socket
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import httpx2
import psycopg
import pytest
from tests.support.cli_rig import ok, spawn, wait_for_exit
from tests.support.node_package import TSC, link_node_modules, run_program
from tests.support.policies import register_handlers
from tests.support.services.needs import required
from tests.support.services.nginx import MAIN
from tests.support.services.process import free_port
from tests.support.waiting import until
from tests.support.wording import mentions

from redrive import Conflict, Redrive
from redrive.domain.delivery import Disposition
from redrive.receiver import sign

pytestmark = pytest.mark.real_migrations

ROOT = Path(__file__).resolve().parents[2]
EXAMPLE = ROOT / "examples" / "node"
RUN_S = 120
PAGE = (ROOT / "docs/start/node.md").read_text()
PAGE_FILES = ("redrive.toml", "server.mjs", "order.mjs")


@pytest.fixture
def example(tmp_path: Path) -> Path:
    link_node_modules(tmp_path)
    shutil.copy(EXAMPLE / "enqueue.mjs", tmp_path)
    return tmp_path


def run(
    example: Path, database: str, *arguments: str, program: str = "enqueue.mjs"
) -> subprocess.CompletedProcess[str]:
    environment = {"PATH": os.environ["PATH"], "DATABASE_URL": database}
    command = [str(required("Node.js")), program, *arguments]
    return subprocess.run(
        command, cwd=example, env=environment, capture_output=True, text=True, timeout=RUN_S, check=False
    )


def decisions(process: subprocess.CompletedProcess[str]) -> tuple[list[str], Any]:
    assert (process.returncode, process.stderr) == (0, "")
    output = json.loads(process.stdout)
    return [row["decided"] for row in (output["job"], output["event"], *output["batch"])], output


@pytest.mark.full
@pytest.mark.promise("sql-node-example")
def test_node_example_enqueues_jobs_idempotently_through_sql(example: Path, database: str) -> None:
    with Redrive(database) as app:
        app.init()
        register_handlers(app, "invoice", "pack", "ship")
        decided, first = decisions(run(example, database, "1001", "129.5"))
        assert decided == ["created"] * 4
        decided, second = decisions(run(example, database, "1001", "129.5"))
        assert decided == ["duplicate"] * 4
        assert [second["job"]["delivery_id"], second["event"]["event_id"]] == [
            first["job"]["delivery_id"],
            first["event"]["event_id"],
        ]
        changed = run(example, database, "1001", "130")
        assert (changed.returncode, changed.stdout, "conflicts" in changed.stderr) == (1, "", True)

        # Python names the same work alike.
        payload = {"order": 1001, "amount": 129.5}
        options = {"key": ("order", 1001), "tenant": "acme", "allow_unknown": True}
        job = app.enqueue("invoice", payload, **options)  # type: ignore[arg-type]
        assert (job.delivery_id, job.created) == (first["job"]["delivery_id"], False)
        event = app.publish("order.paid", payload, event_id="order-1001-paid", tenant="acme")
        assert (event.event_id, event.created) == (first["event"]["event_id"], False)
        with pytest.raises(Conflict):
            app.enqueue("invoice", {}, **options)  # type: ignore[arg-type]
        with psycopg.connect(database) as conn:
            assert conn.execute("SELECT id, amount::text FROM payments").fetchall() == [(1001, "129.5")]
            assert conn.execute("SELECT handler, max_attempts FROM redrive.delivery ORDER BY seq").fetchall() == [
                ("invoice", 5),
                ("pack", 24),
                ("ship", 24),
            ]


@pytest.mark.slow
@pytest.mark.promise("sql-node-example")
def test_node_example_errors_are_actionable(example: Path, database: str) -> None:
    with Redrive(database) as app:
        app.init()
        register_handlers(app, "invoice")
    process = run(example, database, "0.5")
    assert process.returncode == 1
    assert process.stdout == ""
    assert "invalid input syntax for type bigint" in process.stderr
    source = (example / "enqueue.mjs").read_text()
    (example / "wrong.mjs").write_text(source.replace("'order.paid'", "'order paid'"))
    process = run(example, database, "1", program="wrong.mjs")
    assert process.returncode == 1
    message, hint = process.stderr.splitlines()
    assert mentions(message, "redrive: event_type", "ASCII", at_start=True)
    assert "order.paid" in hint
    with psycopg.connect(database) as conn:
        assert conn.execute("SELECT count(*) FROM payments").fetchone() == (0,)


def test_page_shows_the_files_of_the_example() -> None:
    blocks = re.findall(r"```(?:toml|js)\n(.*?)```", PAGE, re.DOTALL)
    assert blocks == [(EXAMPLE / name).read_text() for name in PAGE_FILES]


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


class Guide:
    """The page's files and commands, in the current directory and with a free port."""

    def __init__(self, database: str) -> None:
        self.database, self.port = database, free_port()
        for name in PAGE_FILES:
            Path(name).write_text((EXAMPLE / name).read_text().replace("3000", str(self.port)))
        blocks = re.findall(r"```sh\n(.*?)```", PAGE.replace("3000", str(self.port)), re.DOTALL)
        self.setup, self.start, self.publish, self.recover, self.schedule = map(str.splitlines, blocks)

    def execute(self, lines: list[str]) -> list[str]:
        return [
            ok(*shlex.split(line, comments=True)[1:]).out
            if line.startswith("redrive ")
            else subprocess.check_output(["/bin/sh", "-c", line], text=True, timeout=RUN_S)
            for line in lines
        ]

    @contextmanager
    def running(self) -> Iterator[psycopg.Connection[Any]]:
        """Set up the ledger, and run the service and a worker."""
        self.execute(self.setup[3:])
        serve, up = (line.removesuffix("&") for line in self.start)
        with ExitStack() as stack, psycopg.connect(self.database, autocommit=True) as conn:
            stack.callback(stack.enter_context(subprocess.Popen(serve.split())).terminate)
            variables = {name: os.environ[name] for name in ("REDRIVE_LEDGER", "JOBS_URL", "JOBS_SECRET")}
            worker = spawn(*up.split()[1:], cwd=Path.cwd(), REDRIVE_CONSOLE="127.0.0.1:0", **variables)
            stack.callback(wait_for_exit, worker)
            stack.callback(worker.terminate)
            until(lambda: is_listening(self.port))
            yield conn


@pytest.fixture
def guide(example: Path, database: str, monkeypatch: pytest.MonkeyPatch) -> Guide:
    monkeypatch.chdir(example)
    for variable in ("HOST", "PORT"):
        monkeypatch.delenv(variable, raising=False)
    for variable in ("DATABASE_URL", "REDRIVE_LEDGER"):
        monkeypatch.setenv(variable, database)
    guide = Guide(database)
    for assignment in guide.execute([guide.setup[2].replace("export", "echo")])[0].split():
        monkeypatch.setenv(*assignment.split("=", 1))
    return guide


@pytest.mark.slow
def test_page_leads_to_a_recovered_failure_a_moved_reminder_and_a_scheduled_call(guide: Guide) -> None:
    packages = {"@redrive/node" if name.endswith(".tgz") else name for name in guide.setup[1].split()[2:]}
    assert packages == json.loads((EXAMPLE / "package.json").read_text())["dependencies"].keys()
    with guide.running() as conn:
        assert guide.execute(guide.publish) == ["created\n", "duplicate\n"]
        until(lambda: conn.execute("TABLE redrive.attempt").rowcount == 2)  # the next retry is at least 10 s away
        (group,) = set(re.findall(r"flr_\w+", guide.execute(guide.recover[:1])[0]))
        details = ok("failures", group).out
        assert "server.mjs:16" in details
        assert "ENOENT" in details
        guide.execute(guide.recover[1:])
        until(lambda: conn.execute("TABLE orders").fetchall() == [(1001, "Thank you\n")])

        ((delivery_id,),) = conn.execute("SELECT id FROM redrive_handled")
        Path("receipt.txt").unlink()  # running the job again would fail
        body = '{"type":"jobs.receipt","version":null,"tenant":"acme","data":{"order":1001}}'
        headers = sign(os.environ["JOBS_SECRET"], body, message_id=delivery_id)
        options: dict[str, Any] = {"headers": headers | {"content-type": "application/json"}, "trust_env": False}
        with httpx2.Client(base_url=f"http://127.0.0.1:{guide.port}", timeout=60, **options) as client:
            contents = (body, body.replace("acme", "evil"))
            assert [client.post("/jobs", content=content).status_code for content in contents] == [204, 401]

        (move,) = re.findall(r"```ts\n(.*?)```", PAGE, re.DOTALL)
        Path("move.mts").write_text(move)
        run_program(Path.cwd(), "Node.js", TSC, "--noCheck", "--noResolve", "--module", "node16", "move.mts")
        conn.execute("""SELECT redrive.publish('jobs.receipt', '{}', '["reminder", 1001, 1]', 'acme', delay => '1d')""")
        guide.execute(["node move.mjs"])
        reminders = "SELECT disposition FROM redrive.delivery_state ORDER BY seq OFFSET 1"
        assert conn.execute(reminders).fetchall() == [(Disposition.CANCELLED,), (Disposition.WAITING,)]

        conn.execute("INSERT INTO redrive_handled VALUES ('expired', '-infinity')")
        guide.execute([*guide.schedule, "redrive destination test jobs"])
        until(lambda: conn.execute("SELECT id FROM redrive_handled").fetchall() == [(delivery_id,)])


@pytest.mark.slow
@pytest.mark.parametrize(("count", "seconds"), [(40, 0.2), pytest.param(240, 2, marks=pytest.mark.full)])
def test_burst_of_slow_jobs_never_waits_for_the_pool_and_has_no_unknown_outcome(
    guide: Guide, count: int, seconds: float
) -> None:
    slow_job = f"""'jobs.slow': once(pool, async (job, db) => {{
      if (pool.totalCount > 5) throw new Error('jobs hold more than half of the pool')
      await db.query('SELECT pg_sleep({seconds})')
    }}),"""
    server = Path("server.mjs")
    server.write_text(server.read_text().replace("jobs: {", "jobs: {" + slow_job))
    items = [{"event_type": "jobs.slow", "payload": {}, "event_id": n, "tenant": f"t{n % 7}"} for n in range(count)]
    with guide.running() as conn:
        conn.execute("SELECT redrive.publish_many(%s)", [json.dumps(items)])
        until(lambda: conn.execute("TABLE redrive.attempt").rowcount >= count, timeout_s=180)
        assert conn.execute("SELECT outcome, count(*) FROM redrive.attempt GROUP BY 1").fetchall() == [
            ("delivered", count)
        ]
        assert conn.execute("TABLE redrive_handled").rowcount == count


@pytest.mark.slow
def test_once_runs_a_job_whose_key_is_reused_after_an_erasure(guide: Guide) -> None:
    Path("receipt.txt").write_text("Thank you")
    publish = """SELECT redrive.publish('jobs.receipt', json_build_object('order', %s), '"receipt"', 'acme')"""
    with guide.running() as conn:
        for order in (1, 2, 3):
            conn.execute("INSERT INTO orders VALUES (%s)", [order])
            conn.execute(publish, [order])
            until(lambda: conn.execute("SELECT outcome FROM redrive.attempt").fetchall() == [("delivered",)])
            ok("ledger", "erase-tenant", "acme", "--reason", "account closed", "--yes")
        assert conn.execute("TABLE orders ORDER BY id").fetchall() == [(order, "Thank you") for order in (1, 2, 3)]


@pytest.mark.slow
def test_job_of_a_type_without_a_function_uses_no_attempt(guide: Guide) -> None:
    with Path("redrive.toml").open("a") as settings:
        settings.write('[services.jobs.types."jobs.new"]\nmax_attempts = 1\n')
    with guide.running() as conn:
        conn.execute("SELECT redrive.publish('jobs.new', '{}', '1')")
        until(lambda: conn.execute("TABLE redrive.attempt").rowcount)
        assert conn.execute("TABLE redrive.dead_letter").rowcount == 0


@pytest.mark.slow
def test_service_gets_the_death_of_its_job_with_the_declared_type(guide: Guide) -> None:
    functions = """'jobs.import': () => Promise.reject(new PermanentError('no such file')),
    'redrive.job.dead': (job) => pool.query('INSERT INTO orders VALUES (1, $1)', [JSON.stringify(job)]),"""
    server, settings = Path("server.mjs"), Path("redrive.toml")
    source = server.read_text().replace("once }", "once, PermanentError }")
    server.write_text(source.replace("jobs: {", "jobs: {" + functions))
    settings.write_text(settings.read_text().replace('"jobs.**"', '"jobs.**", "redrive.job.dead"'))
    with guide.running() as conn:
        conn.execute("""SELECT redrive.publish('jobs.import', '{"file": 7}', '["import", 7]', 'acme')""")
        until(lambda: conn.execute("TABLE orders").rowcount == 1)
        ((event,),) = conn.execute("SELECT receipt::json FROM orders")
    dead = event["data"]
    assert (event["tenant"], dead["type"], dead["attempts"]) == ("acme", "jobs.import", 1)
    assert (dead["error"], dead["data"]) == ("PermanentError", {"file": 7})
    Path("dead.mts").write_text(
        f"import type {{ DeadJob }} from '@redrive/node'\nconst job: DeadJob = {json.dumps(dead)}"
    )
    run_program(Path.cwd(), "Node.js", TSC, "--noEmit", "--strict", "--skipLibCheck", "--module", "node16", "dead.mts")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("limit_s", "job_s", "timeout_s"), [(1, 3, 6), pytest.param(15, 45, 60, marks=pytest.mark.full)]
)
def test_job_that_outlasts_its_proxy_runs_once_and_is_delivered(
    guide: Guide, monkeypatch: pytest.MonkeyPatch, limit_s: int, job_s: int, timeout_s: int
) -> None:
    slow_job = f"""'jobs.slow': once(pool, async ({{ attempt, signal }}) => {{
      await pool.query('INSERT INTO orders VALUES ($1)', [attempt])
      await new Promise((resolve) => setTimeout(resolve, {job_s} * 1000))
      signal.throwIfAborted()
    }}),
    'jobs.stuck': ({{ signal }}) => new Promise((resolve) => signal.addEventListener('abort', resolve))
      .then(() => pool.query("INSERT INTO orders VALUES (0, $1)", [signal.reason.name])),"""
    server, port = Path("server.mjs"), free_port()
    server.write_text(server.read_text().replace("jobs: {", "jobs: {" + slow_job))
    with Path("redrive.toml").open("a") as settings:
        settings.write(f'[services.jobs.types."jobs.slow"]\ntimeout = "{timeout_s}s"\nbase = "1s"\n')
        settings.write(f'[services.jobs.types."jobs.stuck"]\ntimeout = "{job_s}s"\nmax_attempts = 1\n')
    monkeypatch.setenv("JOBS_URL", f"http://127.0.0.1:{port}/jobs")
    location = f"proxy_pass http://127.0.0.1:{guide.port}; proxy_read_timeout {limit_s}s;"
    Path("site.conf").write_text(f"server {{ listen 127.0.0.1:{port}; location / {{ {location} }} }}")
    Path("nginx.conf").write_text(MAIN)
    nginx = [str(required("nginx")), "-p", str(Path.cwd()), "-c", "nginx.conf", "-g", "error_log stderr;"]
    with ExitStack() as stack:
        stack.callback(stack.enter_context(subprocess.Popen(nginx)).terminate)
        until(lambda: is_listening(port))
        conn = stack.enter_context(guide.running())
        conn.execute("SELECT redrive.publish('jobs.slow', '{}', '1')")
        state = "SELECT disposition FROM redrive.delivery_state"
        until(lambda: conn.execute(state).fetchall() == [(Disposition.DELIVERED,)], timeout_s=180)
        first, second, *_ = conn.execute("SELECT status, started_at FROM redrive.attempt ORDER BY 2").fetchall()
        assert first[0] == 504
        assert second[1] - first[1] >= timeout_s * 1_000_000
        assert conn.execute("SELECT id FROM orders").fetchall() == [(1,)]

        conn.execute("SELECT redrive.publish('jobs.stuck', '{}', '2')")
        aborted = "SELECT receipt FROM orders WHERE id = 0"
        until(lambda: conn.execute(aborted).fetchall() == [("TimeoutError",)], timeout_s=180)

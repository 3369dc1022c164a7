"""The Flask guide's application in real processes: commands, workers, gunicorn and pytest."""

import contextlib
import http.client
import os
import re
import shlex
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.pages import examples
from tests.support.waiting import until

from redrive.domain.actor import Role

pytestmark = pytest.mark.slow
TIMEOUT_S = 300
FLASK = """flask --app 'shop:create_app("sqlite:///chosen.db")'"""
ADDITIONS = """
import os, pathlib, flask.cli

def visit(ctx, payload):
    flask.g.visits = flask.g.get("visits", 0) + 1
    return [os.getpid(), flask.g.visits, pathlib.Path(db.engine.url.database).name]

jobs.handler("plain", store_result=True)(visit)
jobs.handler("isolated", store_result=True, isolate=True)(visit)
jobs.hooks.on_worker_start(lambda: print("started", flush=True))
jobs.hooks.on_worker_stop(lambda: pathlib.Path("stopped").write_text(flask.current_app.name))

def create_custom_app():
    app = create_app("sqlite:///chosen.db")
    app.cli.command("work")(lambda: jobs.run(burst=True))
    return app

def create_used_app():
    app = create_custom_app()
    app.test_client().get("/redrive/sign-in")
    return app
"""
MANAGE = "import flask.cli, shop\nflask.cli.FlaskGroup(create_app=shop.create_custom_app)()"

CONFIGURABLE = """
import click, flask.cli, shop

def create_app():
    ctx = click.get_current_context(silent=True)
    return shop.create_app(f"sqlite:///{getattr(ctx and ctx.obj, 'config', None) or 'development'}.db")

def create_group():
    option = click.Option(["--config"], callback=lambda ctx, _, value: setattr(ctx.obj, "config", value))
    return flask.cli.FlaskGroup(create_app=create_app, params=[option])
"""
GLOBAL_GROUP = CONFIGURABLE + "cli = create_group()\nif __name__ == '__main__': cli()"
LOCAL_GROUP = CONFIGURABLE + "if __name__ == '__main__': create_group()()"
CONFIGURED_WORKER = "python manage.py --config chosen redrive worker"


@pytest.fixture(autouse=True)
def project(shop, monkeypatch):
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)
    Path("shop.py").write_text(examples("start/flask")[0] + ADDITIONS)
    Path("manage.py").write_text(MANAGE)
    exec(ADDITIONS, vars(shop))
    shop.create_custom_app()


def run(command, *, succeeds=True):
    result = subprocess.run(shlex.split(command), capture_output=True, text=True, timeout=TIMEOUT_S)
    assert (result.returncode == 0) == succeeds, result.stdout + result.stderr
    return result


@contextlib.contextmanager
def start(command, **options):
    with subprocess.Popen(shlex.split(command), start_new_session=True, **options) as process:
        try:
            yield process
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)


@pytest.mark.promise("lazy-imports")
def test_flask_worker_registers_middleware_behind_a_lazy_import(shop):
    Path("shop.py").write_text(Path("shop.py").read_text() + "lazy import audit\n")
    Path("audit.py").write_text(
        "from shop import jobs\n@jobs.hooks.around_job\ndef audit(ctx, payload):\n"
        "    with open('audited', 'a') as file: print(ctx.handler, file=file)\n    yield"
    )
    shop.jobs.init()
    for handler in ("plain", "isolated"):
        shop.jobs.enqueue(handler, {}, key=handler)
    run(f"{FLASK} redrive worker --burst")
    assert sorted(Path("audited").read_text().split()) == ["isolated", "plain"]


def test_tests_of_the_guide_pass():
    Path("test_shop.py").write_text(examples("start/flask")[1])
    assert "2 passed" in run("env PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 PYTEST_ADDOPTS= python -m pytest").stdout


@pytest.mark.full_except("flask")
@pytest.mark.parametrize(
    "program", [FLASK, f"python -m {FLASK}", "python manage.py"], ids=["flask", "module", "script"]
)
def test_suggested_command_works_when_pasted(shop, program):
    assert f"{program} redrive init" in run(f"{program} redrive status", succeeds=False).stderr
    run(f"{program} redrive init")
    assert shop.welcome.enqueue("ada").created
    assert not re.search("^app", Path("redrive.toml").read_text(), re.MULTILINE)


@pytest.mark.promise("job-flask-contexts")
@pytest.mark.full_except("script")
@pytest.mark.parametrize(
    ("command", "config", "min_processes"),
    [
        pytest.param(f"{FLASK} redrive worker --burst", "max_jobs = 1\nslots = 1", 4, id="recycled"),
        pytest.param(f"{FLASK} redrive worker --burst --processes 2", "", 2, id="processes"),
        pytest.param("python manage.py redrive worker --burst", "", 2, id="script"),
        pytest.param("flask --app shop:create_custom_app work", "", 2, id="embedded"),
    ],
)
def test_jobs_in_child_processes_have_new_contexts_of_the_same_application(shop, command, config, min_processes):
    Path("redrive.toml").write_text(config)
    shop.jobs.init()
    jobs = [shop.jobs.enqueue(name, {}, key=key) for name in ("plain", "isolated") for key in "ab"]
    run(command)
    results = [shop.jobs.results.wait(job.id, 5) for job in jobs]
    assert [result[1:] for result in results] == [[1, "chosen.db"]] * 4
    assert len({result[0] for result in results}) >= min_processes


@pytest.mark.full_except("processes")
@pytest.mark.parametrize("options", ["", "--processes 2"], ids=["single", "processes"])
def test_child_processes_keep_the_options_of_a_custom_group(shop, options):
    Path("manage.py").write_text(GLOBAL_GROUP)
    shop.jobs.init()
    job = shop.jobs.enqueue("isolated", {}, key="a")
    run(f"{CONFIGURED_WORKER} --burst {options}")
    assert shop.jobs.results.wait(job.id, 5)[2] == "chosen.db"


@pytest.mark.parametrize("options", ["--burst", "--burst --processes 2", "--reload"])
def test_child_process_with_another_database_runs_nothing_and_names_both(shop, options):
    Path("manage.py").write_text(LOCAL_GROUP)
    shop.create_app("sqlite:///development.db")
    shop.jobs.init()
    shop.create_custom_app()
    shop.jobs.init()
    job, log = shop.jobs.enqueue("isolated", {}, key="a"), Path("log")
    with log.open("w") as stderr, start(f"{CONFIGURED_WORKER} {options}", stderr=stderr) as worker:
        until(lambda: re.search(r"development\.db.*chosen\.db", log.read_text()))
        if options == "--reload":
            worker.terminate()
        assert worker.wait(TIMEOUT_S) == (2 if "--processes" in options else 0)
    view = shop.jobs.operations.show(job.id)
    assert (view.disposition, view.attempt) == ("waiting", 0)


@pytest.mark.full_except("SIGTERM")
@pytest.mark.parametrize("name", ["SIGTERM", "SIGINT"])
def test_signal_drains_the_worker(shop, name):
    shop.jobs.init()
    with start(f"{FLASK} redrive worker", stdout=subprocess.PIPE) as worker:
        assert worker.stdout.readline() == b"started\n"
        worker.send_signal(signal.Signals[name])
        assert worker.wait(TIMEOUT_S) == 0
    assert Path("stopped").read_text() == "shop"


@pytest.mark.full_except("sync")
@pytest.mark.parametrize(
    ("worker_class", "factory"),
    [("sync", "create_used_app"), ("gthread", "create_used_app"), ("gevent", "create_custom_app")],
    ids=["sync", "gthread", "gevent"],
)
def test_console_works_under_a_preloading_gunicorn_with_a_prefix(shop, worker_class, factory):
    shop.jobs.init()
    link = shop.jobs.tokens._create_sign_in_link("ada", Role.VIEWER)

    def get(path, **headers):
        with contextlib.closing(http.client.HTTPConnection(*listener.getsockname(), timeout=TIMEOUT_S)) as connection:
            connection.request("GET", path, headers=headers)
            with connection.getresponse() as response:
                return response.headers, response.read().decode()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        options = f"--preload --no-control-socket -k {worker_class} -b fd://{listener.fileno()} -e SCRIPT_NAME=/eu"
        with start(f"gunicorn {options} shop:{factory}()", pass_fds=[listener.fileno()]) as server:
            headers, _ = get(f"/eu/redrive/sign-in/{link}")
            _, page = get("/eu/redrive/", Cookie=headers["Set-Cookie"].partition(";")[0])
            assert 'href="/eu/redrive/deliveries' in page
            server.terminate()
            assert server.wait(TIMEOUT_S) == 0

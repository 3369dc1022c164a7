"""Dedicated pools, reloading, application logs and hooks in real worker processes."""

import asyncio
import contextlib
import json
import sqlite3
import subprocess

import pytest
from tests.support.cli_rig import call, command, environment, run, spawn, wait_for_exit
from tests.support.waiting import until

from redrive import Policy, Redrive, WorkerSettings

SHOP = """
import logging, os, time
from redrive import Redrive

app = Redrive("sqlite:///redrive.db")

def record(text):
    with open("events", "a") as file:
        file.write(text + "\\n")

app.hooks.on_dead_letter(lambda letter: record(letter.category))
app.hooks.on_worker_start(lambda: record("start"))
app.handler("crash")(lambda ctx, payload: os._exit(9))

@app.handler("talk")
def talk(ctx, payload):
    logging.getLogger(__name__).info("own info")
    logging.getLogger("library").warning("library warning")

@app.handler("hold")
def hold(ctx, payload):
    record("holding")
    while not os.path.exists("release"):
        time.sleep(0.01)
    record("v1")
"""


@pytest.fixture
def app(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "shop.py").write_text(SHOP)
    (tmp_path / "events").touch()
    with Redrive() as app:
        app.init()
        for name in ("crash", "talk", "hold"):
            app.handler(name, policy=Policy(max_attempts=2, base="1ms", cap="1ms"))(lambda ctx, payload: None)
        yield app


def events(folder):
    return (folder / "events").read_text().split()


@pytest.mark.full
def test_child_processes_inherit_the_handler_filter_and_report_crashes(app, tmp_path):
    app.enqueue("crash", key=1)
    excluded_job = app.enqueue("talk", key=1)
    options = (
        "--app shop:app --processes 2 --until-idle --lease 1s --reap 50ms --handler crash,t* --exclude-handler talk"
    )
    assert call("worker", *options.split(), cwd=tmp_path).code == 0
    assert app.operations.show(excluded_job.delivery_id).disposition == "waiting"
    assert events(tmp_path).count("worker_lost") == 1
    with contextlib.closing(sqlite3.connect("redrive.db")) as db:
        workers = dict(db.execute("SELECT name, routes FROM worker"))
    assert any(name.endswith("_solo") for name in workers)
    assert all(json.loads(routes) == [["crash", 1]] for routes in workers.values())


@pytest.mark.parametrize(
    ("options", "param"),
    [
        (["--handler", "webhok"], "handler"),
        (["--handler", "webhok", "--processes", "2"], "handler"),
        (["--handler", ""], "handler"),
        (["--exclude-handler", "reports.*"], "exclude_handler"),
        (["--exclude-handler", "webhook"], "exclude_handler"),
        (["--reload"], "reload"),
    ],
)
def test_invalid_options_are_refused(app, options, param):
    result = run("worker", "--burst", "-o", "json", *options)
    assert (result.code, result.error["param"]) == (2, param)


@pytest.mark.slow
def test_worker_serves_a_broker_queue_only_if_its_handler_filter_matches(app, redis_url):
    app.add_queues({"pooled": {"kind": "redis-stream", "url": redis_url, "consume": "talk", "dead": "pooled-dead"}})
    app.send("pooled", {}, key=1)

    def after_running(handler):
        app.worker_settings = WorkerSettings(handlers=[handler])
        asyncio.run(app.work(burst=True))
        return {view.handler: view.disposition for view in app.operations.search().items}

    assert after_running("hold") == {"queue.pooled": "waiting"}
    assert after_running("queue.*") == {"queue.pooled": "delivered"}
    assert after_running("talk") == {"queue.pooled": "delivered", "talk": "delivered"}


@pytest.mark.slow
@pytest.mark.full_except("default-text", "basic-json")
@pytest.mark.parametrize("form", ["text", "json"])
@pytest.mark.parametrize("setup", ["", "logging.basicConfig(level='INFO')"], ids=["default", "basic"])
def test_application_logs_appear_once_with_the_delivery_id(app, tmp_path, form, setup):
    (tmp_path / "shop.py").write_text(SHOP + setup)
    job = app.enqueue("talk", key=1)
    lines = call("worker", "--app", "shop:app", "--burst", "--log-format", form, cwd=tmp_path).err.splitlines()
    for level, logger, message in (("INFO", "shop", "own info"), ("WARNING", "library", "library warning")):
        (line,) = (line for line in lines if message in line)
        if form == "json":
            assert (
                json.loads(line).items()
                >= {"logger": logger, "message": message, "delivery_id": job.delivery_id}.items()
            )
        else:
            assert line.endswith(f"Z {level} {logger}: {job.delivery_id}: {message}")


@pytest.mark.slow
def test_a_custom_log_format_is_kept_and_can_use_the_delivery_id(app, tmp_path):
    setup = """
from redrive.logs import ContextFilter
logging.basicConfig(format="<%(delivery_id)s> %(message)s")
logging.root.handlers[0].addFilter(ContextFilter())
"""
    (tmp_path / "shop.py").write_text(SHOP + setup)
    job = app.enqueue("talk", key=1)
    lines = call("worker", "--app", "shop:app", "--burst", cwd=tmp_path).err.splitlines()
    assert [line for line in lines if job.delivery_id in line] == [f"<{job.delivery_id}> library warning"]


@pytest.mark.full
@pytest.mark.parametrize("words", ["worker", "worker --processes 2", "up --console off"], ids=["worker", "many", "up"])
def test_reload_shuts_down_gracefully_and_survives_a_syntax_error(app, tmp_path, words):
    log, source = tmp_path / "log", tmp_path / "shop.py"
    first = app.enqueue("hold", key=1)
    arguments = command(*words.split(), "--app", "shop:app", "--reload", "-v")
    with log.open("w") as file, subprocess.Popen(arguments, env=environment(), stderr=file) as process:
        try:
            until(lambda: "holding" in events(tmp_path))
            source.write_text("\ndef broken(:\n")
            until(lambda: "draining" in log.read_text())
            (tmp_path / "release").touch()
            until(lambda: "SyntaxError at shop.py:2" in log.read_text())
            assert app.operations.show(first.delivery_id).disposition == "delivered"
            app.enqueue("hold", key=2)
            source.write_text(SHOP.replace("v1", "v2"))
            until(lambda: "v2" in events(tmp_path))
            process.terminate()
            assert process.wait(60) == 0
        finally:
            process.kill()
    assert [event for event in events(tmp_path) if event != "start"] == ["holding", "v1", "holding", "v2"]


@pytest.mark.full
def test_the_worker_stops_when_the_reloader_is_killed(app, tmp_path):
    process = spawn("worker", "--app", "shop:app", "--reload", cwd=tmp_path)
    try:
        until(app.operations.workers)
    finally:
        process.kill()
        wait_for_exit(process)
    assert not app.operations.workers()

"""Real Celery workers whose failures are captured, and replayed by a real redrive worker."""

import socket
import sqlite3
import sys
import time
from contextlib import closing
from datetime import UTC, datetime
from decimal import Decimal
from pathlib import Path
from uuid import UUID

import pytest
from kombu import Exchange, Queue
from starlette.testclient import TestClient
from tests.support.celery_shop import SHOP, TIMEOUT_S, Shop
from tests.support.cli_rig import children, ok
from tests.support.waiting import until

from redrive.console import Console
from redrive.contrib.celery import capture
from redrive.domain.actor import Role
from redrive.operations.replays.preview import Selection


def location_of(text: str, function: str) -> str:
    """Return the location of the line of the application that ends with ``text``."""
    number = next(number for number, line in enumerate(SHOP.read_text().splitlines(), 1) if line.endswith(text))
    return f"shop.py:{number} in {function}"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("count", "database_kind"),
    [
        (60, "sqlite"),
        pytest.param(1000, "sqlite", marks=pytest.mark.full),
        pytest.param(1000, "postgres", marks=pytest.mark.full),
    ],
)
@pytest.mark.promise("celery-capture", "celery-replay-needs-evidence")
def test_fixed_bug_completes_once_each_and_the_other_bug_halts_at_the_canary(
    shop: Shop, count: int, database_kind: str, request: pytest.FixtureRequest
) -> None:
    if database_kind == "postgres":
        shop.configure(request.getfixturevalue("database"))
        shop.app.init()
    with shop.celery_worker(), shop.redrive_worker():
        task_ids = [shop.send("charge", order) for order in range(count)]
        assert sorted(letter.key for letter in shop.dead_letters(count)) == sorted(task_ids)
        unfixed, fixed = sorted(shop.app.failures.list().groups, key=lambda group: str(group.error), reverse=True)
        assert [(group.error, group.location, group.dead) for group in (fixed, unfixed)] == [
            ("KeyError", location_of("# fixed", "charge"), count // 2),
            ("ZeroDivisionError", location_of("# never fixed", "charge"), count // 2),
        ]
        browser = TestClient(Console(shop.app), headers={"sec-fetch-site": "same-origin"})
        browser.post("/sign-in", data={"token": shop.app.tokens.create("ops", Role.ADMIN)[0]})
        for path in ("/", "/failures", "/deliveries?state=dead"):
            page = browser.get(path).text
            assert str(fixed.location) in page, path
            assert str(unfixed.location) in page, path
        assert str(fixed.location) in browser.get("/failures?search=shop.charge").text
        assert str(fixed.location) in browser.get("/deliveries?state=dead&scope=shop.charge").text
        (delivery,) = shop.app.operations.find_by_key(task_ids[0])
        assert delivery.id in browser.get("/deliveries", params={"search": task_ids[0]}).text
        page = browser.get(f"/deliveries/{delivery.id}").text
        assert all(text in page for text in ("shop.charge", task_ids[0], shop.queue, "KeyError", 'id="stack"'))

        Path("fixed").touch()
        replay = shop.replay(**fixed.filters)
        assert (replay.state, replay.delivered, replay.failed) == ("done", count // 2, 0)
        replay = shop.replay(**unfixed.filters)
        assert (replay.state, replay.released, replay.failed, replay.delivered) == ("halted", 20, 20, 0)
    assert sorted(shop.completed()) == sorted([task_ids[order], order, "euro"] for order in range(0, count, 2))
    assert [(group.error, group.dead) for group in shop.app.failures.list().groups] == [
        ("ZeroDivisionError", count // 2)
    ]
    report = shop.app.operations.verify()
    assert report.ok, report.problems


@pytest.mark.full
def test_task_that_no_worker_reads_waits_until_it_succeeds(shop: Shop) -> None:
    shop.configure(capture={"watch": "1s"})
    with shop.celery_worker():
        task_id = shop.send("charge", 0)
        shop.dead_letters(1)
    Path("fixed").touch()
    with shop.redrive_worker():
        selection = Selection(allow_in_doubt=True)
        replay = shop.app.plans.create(selection, reason="fixed", start=True, attended=True).id
        until(lambda: "not_consumed" in [entry.code for entry in shop.app.releases.obstacles(replay)], TIMEOUT_S)
        assert not shop.app.operations.dead_letters().items
        with shop.celery_worker():
            until(lambda: shop.app.plans.show(replay).delivered, TIMEOUT_S)
    assert shop.completed() == [[task_id, 0, "euro"]]
    assert shop.app.operations.verify().ok


@pytest.mark.full
def test_each_final_failure_is_captured_once_and_nothing_else_is(shop: Shop) -> None:
    with shop.celery_worker("--max-tasks-per-child", "1"):
        for name, *args in [("retry", 1), ("crash_once",), ("requeue_once",), ("ignore",), ("note", "ok")]:
            shop.send(name, *args)
        expected = {
            shop.send("retry", -1): ("ConnectionError", location_of("raise ConnectionError", "retry")),
            shop.send("soft_limit"): ("billiard.exceptions.SoftTimeLimitExceeded", "in soft_limit"),
            shop.send("hard_limit"): ("billiard.exceptions.TimeLimitExceeded", "in hard_limit"),
            shop.send("crash"): ("billiard.exceptions.WorkerLostError", "in crash"),
            shop.send("reject", False): ("celery.exceptions.Reject", "in reject"),
            shop.send("reject", True): ("celery.exceptions.Reject", "in reject"),  # acknowledged, so never requeued
            shop.send("decline"): ("shop.CardError", location_of('bank="x")', "decline")),
            shop.send("note", 1, kwargs={"unexpected": 1}): ("TypeError", "in note"),
            shop.send("missing"): ("celery.exceptions.NotRegistered", "None"),
        }
        shop.dead_letters(len(expected))
        until(lambda: len(shop.completed()) == 3, TIMEOUT_S)
    letters = shop.dead_letters(len(expected))
    assert sorted((letter.key, letter.last_error) for letter in letters) == sorted(
        (task_id, error) for task_id, (error, _) in expected.items()
    )
    for letter in letters:
        assert str(letter.last_location).endswith(expected[letter.key][1]), letter
    Path("fixed").touch()
    with shop.celery_worker(), shop.redrive_worker():
        assert shop.replay(scope="shop.reject").delivered == 2
        assert shop.replay(scope="shop.retry").failed == 1


@pytest.mark.full
@pytest.mark.parametrize("pool", ["prefork", "threads", "solo", "gevent"])
def test_replay_keeps_the_id_arguments_queue_priority_headers_and_chain(shop: Shop, pool: str) -> None:
    shop.configure(capture={"store_error_message": True, "idempotent": True})
    queue, request_id = f"{shop.queue}-emails", UUID(int=7)
    args = ([1, 2], Decimal("1.10"), datetime(2025, 1, 2, tzinfo=UTC), b"\xff")
    first = shop.producer.signature("shop.echo", args, {"tenant": 7}, task_id="task-1", queue=queue, priority=3)
    first.set(headers={"shop-trace": "abc", "shop-request": request_id}, compression="gzip")
    first.link(shop.producer.signature("shop.note", ("callback",)))
    with shop.celery_worker("--pool", pool, "--queues", f"{shop.queue},{queue}"), shop.redrive_worker():
        chain = [shop.producer.signature("shop.note", ("chained",), task_id="task-2")]
        shop.producer.send_task(first.task, first.args, first.kwargs, chain=chain, **first.options)
        (letter,) = shop.dead_letters(1)
        assert (letter.tenant, letter.scope, letter.key) == ("7", "shop.echo", "task-1")
        assert shop.app.operations.attempts(letter.delivery)[0].message == "password=*** was refused"
        Path("fixed").touch()
        ok("replay", "--destination", "celery", "--reason", "fixed", "--yes", "--wait", f"{TIMEOUT_S}s")
        until(lambda: len(shop.completed()) == 3)
    echoed, *followers = shop.completed()
    headers = {"shop-trace": "abc", "shop-request": repr(request_id)}
    assert echoed == ["task-1", [[1, 2], *map(repr, args[1:])], {"tenant": 7}, headers, queue, 3]
    assert sorted(followers) == [["echoed", "callback"], ["echoed", "chained"]]


@pytest.mark.full
def test_replay_on_rabbitmq_returns_only_to_the_queue_in_which_the_task_failed(shop: Shop, rabbitmq_url: str) -> None:
    with closing(Shop(rabbitmq_url)) as rabbit:
        topic = {"task_default_exchange": rabbit.queue, "task_default_exchange_type": "topic"}
        rabbit.configure(celery={**topic, "task_default_routing_key": "order.#", "worker_enable_remote_control": False})
        exchange = Exchange(rabbit.queue, "topic")
        queues = [Queue(name, exchange, "order.#") for name in (rabbit.queue, f"{rabbit.queue}-audit")]
        route = {"exchange": rabbit.queue, "routing_key": "order.paid", "exchange_type": "topic", "declare": queues}
        with rabbit.celery_worker(), rabbit.redrive_worker():
            rabbit.send("charge", 2, **route)
            rabbit.dead_letters(1)
            Path("fixed").touch()
            assert rabbit.replay().delivered == 1
        with rabbit.producer.connection_for_read() as connection:
            assert queues[1](connection.default_channel).queue_declare(passive=True).message_count == 1


@pytest.mark.full
def test_task_on_sqs_is_captured_and_replayed(shop: Shop, sqs_url: str) -> None:
    options = {"region": "us-east-1", "is_secure": False, "wait_time_seconds": 1}
    with closing(Shop(sqs_url.replace("http", "sqs"), broker_transport_options=options)) as sqs:
        with sqs.celery_worker(), sqs.redrive_worker():
            task_id = sqs.send("charge", 2)
            assert [letter.key for letter in sqs.dead_letters(1)] == [task_id]
            Path("fixed").touch()
            assert sqs.replay().delivered == 1
        assert sqs.completed() == [[task_id, 2, "euro"]]


@pytest.mark.full
def test_task_of_message_protocol_1_is_replayed(shop: Shop) -> None:
    shop.producer.conf.task_protocol = 1
    with shop.celery_worker(), shop.redrive_worker():
        task_id = shop.send("charge", 2)
        shop.dead_letters(1)
        Path("fixed").touch()
        assert shop.replay().delivered == 1
    assert shop.completed() == [[task_id, 2, "euro"]]


@pytest.mark.full
def test_failures_are_stored_when_a_locked_ledger_recovers(shop: Shop) -> None:
    with shop.celery_worker("--max-tasks-per-child", "1"), closing(sqlite3.connect("redrive.db")) as connection:
        connection.execute("BEGIN IMMEDIATE")
        for order in range(10):
            shop.send("charge", order)
            shop.send("note", order)
        until(lambda: len(shop.completed()) == 10, TIMEOUT_S)  # Celery can take 5 s to replace each child
        assert not shop.app.operations.dead_letters().items
        connection.rollback()
        assert len(shop.dead_letters(10)) == 10


@pytest.mark.full
@pytest.mark.alone
@pytest.mark.parametrize("broker", ["redis_url", "rabbitmq_url"])
def test_hanging_ledger_delays_neither_tasks_nor_forks_and_the_next_worker_stores_the_failures(
    shop: Shop, broker: str, request: pytest.FixtureRequest
) -> None:
    shop.settings["broker_url"] = shop.producer.conf.broker_url = request.getfixturevalue(broker)
    with socket.create_server(("127.0.0.1", 0)) as silent_server:
        shop.configure(f"postgresql://user@127.0.0.1:{silent_server.getsockname()[1]}/shop?connect_timeout=120")
        with shop.celery_worker("--max-tasks-per-child", "1") as celery:
            until(lambda: len(children(celery.pid)) == 2)
            task_ids = [shop.send("charge", order) for order in range(10)]
            shop.send("note", "last")
            until(shop.completed, 45)  # a fork that waited for the connection would take 10 s
            until(lambda: Path("celery.log").read_text().count("raised unexpected") == 10)
            stopping_at = time.monotonic()
        assert time.monotonic() - stopping_at < 30
    assert "was not stored" not in Path("celery.log").read_text()
    shop.configure()
    with shop.celery_worker():
        letters = shop.dead_letters(10)
    assert sorted(letter.key for letter in letters) == sorted(task_ids)
    assert {letter.last_error for letter in letters} == {"KeyError", "ZeroDivisionError"}


@pytest.mark.full
@pytest.mark.promise("gevent")
def test_gevent_pool_keeps_running_tasks_while_the_sqlite_ledger_is_locked(shop: Shop) -> None:
    with shop.celery_worker("--pool", "gevent"):
        task_ids = [shop.send("charge", 0)]
        shop.dead_letters(1)
        with closing(sqlite3.connect("redrive.db", isolation_level=None)) as connection:
            connection.execute("BEGIN IMMEDIATE")
            for order in range(1, 6):
                task_ids.append(shop.send("charge", order))
                shop.send("note", order)
                until(lambda count=order: len(shop.completed()) == count, TIMEOUT_S)
            assert "locked" not in Path("celery.log").read_text()  # the tasks ran before the write timed out
        assert sorted(letter.key for letter in shop.dead_letters(6)) == sorted(task_ids)


@pytest.mark.slow
@pytest.mark.promise("celery-own-ledger")
def test_celery_worker_exits_before_any_task_if_another_ledger_has_its_applications_name(shop: Shop) -> None:
    capture(shop.producer, shop.app)
    shop.app.run(burst=True)
    shop.configure("sqlite:///other.db")
    shop.app.init()
    shop.send("note", 1)
    with shop.celery_worker("--pool", "solo") as worker:
        assert worker.wait(TIMEOUT_S) == 1
    assert ("Redrive(name=" in Path("celery.log").read_text(), shop.completed()) == (True, [])


DJANGO_PROJECT = {
    "__init__.py": "from project.celery import app as celery_app\n",
    "settings.py": """\
SECRET_KEY = "test"
REDRIVE = {"OPTIONS": {"name": "project"}}
INSTALLED_APPS = ["redrive.contrib.django"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "redrive.db"}}
DATABASES["default"]["OPTIONS"] = {"transaction_mode": "IMMEDIATE"}
""",
    "celery.py": """\
import json, os, pathlib
from celery import Celery

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "project.settings")

from redrive.contrib.celery import capture
from redrive.contrib.django import app as redrive_app

app = Celery("shop", **json.loads(pathlib.Path("shop.json").read_text())["celery"])
capture(app, redrive_app)


@app.task(name="shop.read")
def read():
    pathlib.Path("fixed").read_text()
""",
}


@pytest.mark.full
def test_django_project_on_sqlite_captures_and_replays(shop: Shop) -> None:
    Path("project").mkdir()
    for name, source in DJANGO_PROJECT.items():
        Path("project", name).write_text(source)
    manage = (sys.executable, "-m", "django", "redrive", "worker")
    with (
        shop.celery_worker(module="project"),
        shop.process(*manage, log="redrive.log", DJANGO_SETTINGS_MODULE="project.settings"),
    ):
        shop.send("read")
        (letter,) = shop.dead_letters(1)
        assert (letter.last_error, letter.last_location) == ("FileNotFoundError", "project/celery.py:15 in read")
        Path("fixed").touch()
        assert shop.replay().delivered == 1

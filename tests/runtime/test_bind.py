"""An application that is bound to a SQLAlchemy engine follows its database and fits its pool."""

import asyncio
import json
import os
import sqlite3
import ssl
import subprocess
import sys
import threading
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import patch

import psycopg
import pytest
import sqlalchemy as sa
from flask import Flask
from flask_sqlalchemy import SQLAlchemy
from psycopg.conninfo import conninfo_to_dict
from sqlalchemy.ext.asyncio import create_async_engine
from tests.support.engine_support import Receiver, loopback_policy
from tests.support.waiting import NEVER_S, until_async

from redrive import DestinationSettings, JobSpec, Redrive, WorkerSettings
from redrive.cli.solo import _load_application
from redrive.contrib.flask import FlaskRedrive
from redrive.errors import ConfigError, Conflict
from redrive.ledger import opening
from redrive.ledger.postgres.connect import PostgresUrl, url_sources
from redrive.runtime.internals import AppInternals
from redrive.runtime.isolation import build_launch
from redrive.testing import Sandbox

PSYCOPG = "postgresql+psycopg://app@127.0.0.1:1/shop"
ASYNCPG = "postgresql+asyncpg://app@127.0.0.1:1/shop"


@pytest.fixture
def app(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with patch.dict(url_sources), Redrive() as app:
        yield app


def engine_for(url, **options):
    return (create_async_engine if sa.make_url(url).get_dialect().is_async else sa.create_engine)(url, **options)


def connection_parameters(app):
    return conninfo_to_dict(PostgresUrl.parse(app.url).current_conninfo())


async def do_nothing(context, payload):
    pass


@pytest.mark.parametrize(
    ("url", "connect_args", "expected"),
    [
        (PSYCOPG.replace("app@", "a%40b:p%40%2F%23%25%26%2B%20@"), {}, {"user": "a@b", "password": "p@/#%&+ "}),
        (f"{PSYCOPG}?sslmode=prefer", {"sslmode": "verify-full"}, {"sslmode": "verify-full"}),
        (PSYCOPG, {"dbname": "other", "prepare_threshold": 0, "autocommit": True}, {"dbname": "other"}),
        ("postgresql+psycopg://[::1]:1/shop", {}, {"host": "::1", "port": "1"}),
        ("postgresql+asyncpg:///shop?host=/sockets", {}, {"host": "/sockets"}),
        ("postgresql+asyncpg:///shop?host=a:1&host=b:2", {}, {"host": "a,b", "port": "1,2"}),
        (f"{ASYNCPG}?ssl=require&prepared_statement_cache_size=0", {"timeout": 1.5}, {"sslmode": "require"}),
        (ASYNCPG, {"ssl": True, "statement_cache_size": 0}, {"sslmode": "verify-full"}),
        (ASYNCPG, {"server_settings": {"role": "a b", "jit": "off"}}, {"options": r" -c role=a\ b"}),
        (ASYNCPG, {"password": lambda: "token"}, {"password": "token"}),
    ],
)
def test_ledger_connects_like_the_engine(app, url, connect_args, expected):
    app.bind(engine_for(url, connect_args=connect_args))
    assert expected.items() <= connection_parameters(app).items()


@pytest.mark.parametrize(
    "url", ["sqlite:///a b.db?timeout=9", "sqlite+aiosqlite:///a b.db", "sqlite:///file:a b.db?uri=true"]
)
def test_ledger_is_in_the_sqlite_file(app, tmp_path, url):
    app.bind(engine_for(url))
    assert opening.path(app.url) == str(tmp_path / "a b.db")
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize("url", ["sqlite://", "sqlite+aiosqlite:///:memory:", "sqlite:///file:a?mode=memory&uri=true"])
def test_in_memory_database_never_falls_back_to_another_ledger(app, url):
    app.handler("job")(do_nothing)
    app.init()
    app.bind(engine_for(url, poolclass=sa.StaticPool))
    with pytest.raises(ConfigError, match="Sandbox"):
        app.enqueue("job")


@pytest.mark.parametrize(
    "create",
    [
        lambda: PSYCOPG,
        lambda: engine_for("mysql+pymysql://127.0.0.1:1/shop", module=sqlite3),
        lambda: engine_for(PSYCOPG, creator=pytest.fail),
        lambda: engine_for(ASYNCPG, async_creator=pytest.fail),
        lambda: engine_for(PSYCOPG.removesuffix("shop")),
        lambda: engine_for(ASYNCPG, connect_args={"dsn": "postgresql://app:hunter2@127.0.0.1:1/other"}),
        lambda: engine_for(ASYNCPG, connect_args={"ssl": ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)}),
    ],
)
def test_engine_that_cannot_be_followed_is_refused(app, create):
    with pytest.raises(ConfigError) as raised:
        app.bind(create())
    assert "hunter2" not in str(raised.value)


def test_ledger_parameters_replace_an_ssl_context(app):
    tls = {"sslmode": "verify-full", "sslrootcert": "ca.pem"}
    app.bind(engine_for(ASYNCPG, connect_args={"ssl": ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)}), ledger_parameters=tls)
    assert tls.items() <= connection_parameters(app).items()


def test_ledger_parameters_remove_startup_options_that_a_pooler_would_refuse(app):
    engine = engine_for(ASYNCPG, connect_args={"server_settings": {"timezone": "UTC"}})
    app.bind(engine, ledger_parameters={"options": ""})
    assert not connection_parameters(app).get("options")


def test_listener_supplies_credentials_but_cannot_change_the_database(app):
    engine, changes = engine_for(PSYCOPG), {"sslmode": "require"}
    app.bind(engine)
    sa.event.listen(engine, "do_connect", lambda dialect, record, args, kwargs: kwargs.update(changes))
    for token in ("first", "second"):
        changes["password"] = token
        assert changes.items() <= connection_parameters(app).items()
    changes["dbname"] = "other"
    with pytest.raises(ConfigError):
        connection_parameters(app)


@pytest.mark.parametrize("name", ["shop", "other"])
def test_engine_replaces_an_explicit_url_except_its_schema(app, name, caplog):
    explicit = Redrive(f"postgresql://127.0.0.1:1/{name}?schema=jobs&listen=127.0.0.1:2")
    explicit.bind(engine_for(PSYCOPG))
    url = PostgresUrl.parse(explicit.url)
    assert url.place == "127.0.0.1:1/shop jobs"
    assert (url.listen is None) == bool(caplog.records) == (name == "other")


@pytest.mark.parametrize(
    "move", [lambda app, url: app.bind(engine_for(url)), lambda app, url: setattr(app, "url", url)]
)
def test_moving_an_open_ledger_takes_effect(app, move):
    app.handler("job")(do_nothing)
    for name in ("first", "second"):
        with Redrive(f"sqlite:///{name}.db", address_policy=loopback_policy(1)) as other:
            other.init()
            other.destinations.add(name, DestinationSettings("http://127.0.0.1:1/", (name,), allow_http=True))
            stale_copy = app._attributed_to("api", "caller") if name == "second" else None
            move(app, other.url)
            assert other.operations.show(app.enqueue("job").delivery_id)
            assert len(app.publish(name, {}, event_id=1).deliveries) == 1
    with pytest.raises(Conflict):
        stale_copy.enqueue("job")


def test_running_worker_allows_only_its_own_database(app):
    refusals = []

    @app.handler("job")
    def rebind(context, payload):
        app.bind(engine_for("sqlite:///first.db"))
        with pytest.raises(Conflict) as raised:
            app.bind(engine_for("sqlite:///second.db"))
        refusals.append(raised)

    app.bind(engine_for("sqlite:///first.db"))
    app.init()
    app.enqueue("job")
    app.run(burst=True)
    assert len(refusals) == 1
    app.bind(engine_for("sqlite:///second.db"))


@pytest.mark.parametrize(
    ("pool", "settings", "expected"),
    [
        ({}, {}, (12, 3)),
        ({"pool_size": 1, "max_overflow": 0}, {}, (1, 0)),
        ({"pool_size": 200}, {}, (100, 25)),
        ({"max_overflow": -1}, {}, (16, 4)),
        ({"pool_size": 0}, {}, (16, 4)),
        ({"poolclass": sa.NullPool}, {}, (16, 4)),
        ({}, {"slots": 100}, (100, 0)),
        ({}, {"threads": 40}, (40, 0)),
        ({}, {"threads": 4}, (15, 0)),
        ({}, {"handlers": ["webhook"]}, (100, 25)),
    ],
)
def test_default_slots_fit_the_latest_pool(app, pool, settings, expected):
    app.handler("job")(do_nothing)
    app.bind(engine_for(PSYCOPG, pool_size=2, max_overflow=0))
    app.worker_settings = replace(app.worker_settings, **settings)
    app.bind(engine_for(PSYCOPG, **pool))
    assert (app.worker_settings.slots, app.worker_settings._overflow_slots) == expected


@pytest.mark.slow
@pytest.mark.parametrize(("is_embedded", "slots"), [(False, 12), (True, 6)])
def test_150_jobs_never_wait_for_the_default_pool(app, database, is_embedded, slots):
    engine = create_async_engine(database.replace("postgresql:", "postgresql+asyncpg:"))
    running, counts, is_full = set(), [], asyncio.Event()

    @app.handler("job", max_attempts=1)
    async def hold_connection(context, payload):
        running.add(payload)
        counts.append(len(running))
        async with engine.connect():
            if len(running) >= slots:
                is_full.set()
            await is_full.wait()
        running.remove(payload)

    app.hooks.on_worker_stop(engine.dispose)
    app.bind(engine)
    app.init()
    app.enqueue_many(JobSpec("job", number) for number in range(150))
    asyncio.run(app.work(burst=True)) if is_embedded else app.run(burst=True)
    assert (len(counts), running) == (150, set())
    assert slots <= max(counts) <= slots + slots // 4


@pytest.mark.slow
@pytest.mark.parametrize("internal", [False, True], ids=["webhooks", "http_jobs"])
def test_full_pool_does_not_throttle_http_requests(app, internal):
    started, requests, release = [], [], threading.Event()

    def respond(request, number):
        if b"held" in request.body:
            requests.append(number)
            release.wait(NEVER_S)
        return 204

    @app.handler("job")
    def hold_slot(context, payload):
        started.append(payload)
        release.wait(NEVER_S)

    async def work():
        worker = asyncio.create_task(app.work(until_idle=True))
        try:
            await until_async(lambda: started)
            for number in range(4):
                await app.publish_async("jobs.send", {"held": True}, event_id=number)
            await until_async(lambda: len(requests) == 4)
            assert len(started) == 1
        finally:
            release.set()
            await worker

    with Receiver(respond) as service:
        app.address_policy = loopback_policy(service.port)
        app.bind(engine_for("sqlite:///shop.db", pool_size=1, max_overflow=0))
        app.init()
        settings = DestinationSettings(service.url("/"), ("jobs.**",), allow_http=True)
        app.destinations.add("service", settings, internal=internal)
        app.enqueue_many(JobSpec("job", number) for number in range(3))
        asyncio.run(work())
    assert len(started) == 3


@pytest.mark.parametrize("is_wrapped", [False, True])
def test_pool_timeout_names_the_remedy_in_the_log_and_the_failure(app, caplog, is_wrapped):
    engine = engine_for("sqlite:///shop.db", pool_size=1, max_overflow=0, pool_timeout=0)

    @app.handler("job", max_attempts=1)
    def connect(context, payload):
        try:
            engine.connect()
        except sa.exc.TimeoutError as exc:
            if is_wrapped:
                raise RuntimeError("personal") from ExceptionGroup("tasks", [exc])
            raise

    app.init()
    app.enqueue("job")
    with engine.connect():
        app.run(burst=True)
    engine.dispose()
    [group] = app.failures.list().groups
    assert all(remedy in text for remedy in ("--slots", "bind(engine)") for text in (caplog.text, group.message))
    assert "personal" not in group.message


def test_engine_bound_in_a_sandbox_applies_when_it_exits(app, tmp_path):
    with Sandbox(app):
        app.bind(engine_for("sqlite:///test.db"))
    assert opening.path(app.url) == str(tmp_path / "test.db")


@pytest.mark.parametrize("has_listener", [False, True])
def test_isolated_process_connects_like_its_parent_or_not_at_all(app, monkeypatch, has_listener):
    engine, child = engine_for(PSYCOPG), Redrive()
    if has_listener:
        sa.event.listen(engine, "do_connect", lambda dialect, record, args, kwargs: kwargs.update(sslmode="require"))
    app.bind(engine)
    app.worker_settings = WorkerSettings(solo_app="bound_shop:jobs")
    launch = build_launch(AppInternals(app), None, 1)
    startup_message = json.loads(launch.hello)  # as from a release that names no databases

    url_sources.clear()
    child.bind(engine_for(PSYCOPG.replace(":1/", ":2/")))
    monkeypatch.setitem(sys.modules, "bound_shop", SimpleNamespace(jobs=child))
    monkeypatch.setattr(sys, "path", sys.path.copy())
    if has_listener:
        with pytest.raises(ConfigError, match="do_connect"):
            _load_application(startup_message)
    else:
        assert connection_parameters(_load_application(startup_message))["port"] == "1"


def load_child(parent, child, monkeypatch, **module_globals):
    parent.worker_settings = WorkerSettings(solo_app="bound_shop:jobs")
    launch = build_launch(AppInternals(parent), None, 1)
    assert "hunter" not in repr([launch.command(3), launch.environment])
    monkeypatch.setitem(sys.modules, "bound_shop", SimpleNamespace(jobs=child, **module_globals))
    monkeypatch.setattr(sys, "path", sys.path.copy())
    with patch.dict(os.environ, launch.environment):
        return _load_application(json.loads(launch.hello))


@pytest.mark.parametrize(
    ("parent_url", "child_url", "connect_args", "matches"),
    [
        (PSYCOPG.replace("app@", "a:hunter1@"), PSYCOPG.replace("app@", "b:hunter2@"), {}, True),
        (PSYCOPG, ASYNCPG, {}, True),
        ("sqlite:///shop.db", "sqlite:///link/./shop.db", {}, True),
        ("sqlite:///shop.db", "sqlite:///development.db", {}, False),
        (PSYCOPG.replace("app@", "a:hunter1@"), PSYCOPG.replace("app@", "a:hunter2@") + "_development", {}, False),
        (PSYCOPG, PSYCOPG.replace(":1/", ":2/"), {}, False),
        (PSYCOPG, PSYCOPG, {"dbname": "development"}, False),
    ],
)
@pytest.mark.parametrize("is_bound", [True, False], ids=["bound", "global_engine"])
def test_child_needs_its_parents_application_database(
    app, tmp_path, monkeypatch, parent_url, child_url, connect_args, matches, is_bound
):
    (tmp_path / "link").symlink_to(tmp_path)
    app.bind(engine_for(parent_url))
    child, engine = Redrive(), engine_for(child_url, connect_args=connect_args)
    if is_bound:
        child.bind(engine)
    if matches:
        assert load_child(app, child, monkeypatch, engine=engine).url == app._location
    else:
        with pytest.raises(ConfigError) as raised:
            load_child(app, child, monkeypatch, engine=engine)
        assert raised.value.param == "app"
        assert "hunter" not in str(raised.value)


def test_child_with_a_separate_ledger_needs_its_parents_flask_database(app, tmp_path, monkeypatch):
    def with_flask(jobs, name):
        site = Flask(__name__, instance_path=str(tmp_path))
        site.config["SQLALCHEMY_DATABASE_URI"] = f"sqlite:///{name}.db"
        SQLAlchemy(site)
        FlaskRedrive(jobs, bind=False).init_app(site)
        return jobs

    monkeypatch.setattr("redrive.contrib.flask.extension.set_default_program", lambda program: None)
    load_child(with_flask(app, "shop"), with_flask(Redrive(), "shop"), monkeypatch)
    with pytest.raises(ConfigError, match=r"development\.db"):
        load_child(app, with_flask(Redrive(), "development"), monkeypatch)


def test_unbound_child_may_name_its_parents_database_as_its_ledger(app, monkeypatch):
    app.bind(engine_for("sqlite:///shop.db"))
    assert load_child(app, Redrive("sqlite:///shop.db"), monkeypatch).url == app._location


FACTORY = """
import os, redrive, sqlalchemy as sa
from sqlalchemy.orm import sessionmaker

jobs, Session = redrive.Redrive(), sessionmaker()

@jobs.handler("job", isolate=True)
def job(context, payload):
    with Session.begin() as session:
        session.execute(sa.text("CREATE TABLE done AS SELECT 1"))

def create_app():
    engine = sa.create_engine(os.environ["SHOP_DATABASE"])
    Session.configure(bind=engine)
    jobs.bind(engine)
"""
LOCAL_IMPORT = """
import redrive
jobs = redrive.Redrive()

def create_app():
    import sqlalchemy
    jobs.bind(sqlalchemy.create_engine("sqlite:///shop.db"))
"""
SEPARATE_MODULE = """
import db, redrive
jobs = redrive.Redrive()

def create_app():
    jobs.bind(db.engine)
"""


@pytest.mark.full
def test_commands_and_their_children_follow_a_factory(tmp_path, database):
    (tmp_path / "shop.py").write_text(FACTORY)
    (tmp_path / "worker.py").write_text("from shop import create_app, jobs\ncreate_app()")
    url = database.replace("postgresql://postgres", "postgresql+psycopg://postgres:hunter2")

    def run(*words):
        command, env = [sys.executable, "-m", "redrive", *words], {**os.environ, "SHOP_DATABASE": url}
        result = subprocess.run(
            command, cwd=tmp_path, env=env, capture_output=True, text=True, timeout=300, check=False
        )
        assert "hunter2" not in result.stdout + result.stderr
        return result

    for command in ("init --app worker:jobs", "enqueue job --unique", "worker --processes 2 --burst", "status"):
        result = run(*command.split())
        assert result.returncode == 0, result.stderr
    with psycopg.connect(database) as connection:
        assert connection.execute("TABLE done").fetchall() == [(1,)]
    assert "bind()" in run("worker", "--burst", "--ledger", "sqlite:///other.db").stderr
    assert not list(tmp_path.glob("*.db"))


@pytest.mark.slow
@pytest.mark.full_except("local_import")
@pytest.mark.parametrize(
    ("source", "options", "warns"),
    [
        pytest.param(FACTORY, "", True, id="unbound"),
        pytest.param(FACTORY + "create_app()", "", False, id="bound"),
        pytest.param(FACTORY.replace("Redrive()", "Redrive('sqlite:///redrive.db')"), "", False, id="url"),
        pytest.param(FACTORY, "--ledger sqlite:///redrive.db", False, id="setting"),
        pytest.param(LOCAL_IMPORT, "", True, id="local_import"),
        pytest.param(SEPARATE_MODULE, "", True, id="separate_module"),
    ],
)
def test_commands_warn_if_an_application_has_chosen_no_ledger(tmp_path, source, options, warns):
    (tmp_path / "db.py").write_text("import sqlalchemy\nengine = sqlalchemy.create_engine('sqlite:///shop.db')")
    (tmp_path / "shop.py").write_text(source)
    env = {**os.environ, "SHOP_DATABASE": "sqlite:///redrive.db"}
    for words in ("init", "worker --burst", "check"):
        command = [sys.executable, "-m", "redrive", *f"{words} --app shop:jobs {options}".split()]
        result = subprocess.run(command, cwd=tmp_path, env=env, capture_output=True, text=True, timeout=300, check=True)
        assert ("bind()" in result.stdout + result.stderr) == warns

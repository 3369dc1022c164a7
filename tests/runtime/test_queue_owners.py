"""A queue's name, the broker queue that it consumes and its dead-letter queue belong to one application."""

import asyncio
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
from tests.support.cli_rig import ok, run

from redrive import ConfigError, Redrive
from redrive.runtime.deployment import describe_deployment, forget_application, refresh_deployment, start_deployment
from redrive.runtime.internals import AppInternals
from redrive.testing import Clock

pytestmark = [pytest.mark.slow, pytest.mark.promise("applications-separate")]
RABBITMQ = {"kind": "rabbitmq", "url": "amqp://127.0.0.1:1", "queue": "orders"}
SQS = {"kind": "sqs", "url": "http://127.0.0.1:1/1", "queue": "orders"}
STREAM = {"kind": "redis-stream", "url": "redis://127.0.0.1:1/0", "queue": "orders"}
BULLMQ = STREAM | {"kind": "bullmq"}
BILL, SHIP = {"consume": "bill", "dead": "bill-dlq"}, {"consume": "ship", "dead": "ship-dlq"}


@pytest.fixture
def create(url):
    """Return a function that creates an application with some queues, which the ledger does not know yet."""

    def create_app(name, *handlers, **queues):
        app = stack.enter_context(Redrive(url, name=name, queues=queues, clock=create_app.clock))
        for handler in handlers:
            app.handler(handler)(lambda context, payload: None)
        return app

    create_app.clock = Clock()
    with ExitStack() as stack:
        create_app(None).init()
        yield create_app


@pytest.fixture
def closed_port():
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield reserved.getsockname()[1]


def start(app):
    start_deployment(AppInternals(app), is_burst=False)
    return app


def keep_running(app):
    worker = asyncio.run(start(app).ledger.register_worker("worker", []))
    refresh_deployment(app.ledger, describe_deployment(AppInternals(app)), worker)


ACTIONS = {
    "worker": start,
    "init": lambda app: app.init(),
    "send": lambda app: app.send("events", {}),
    "send_async": lambda app: asyncio.run(app.send_async("events", {})),
    "enqueue": lambda app: app.enqueue("queue.events", {}),
}


@pytest.mark.parametrize("action", ACTIONS)
@pytest.mark.parametrize("names", [("shop", "billing"), (None, "billing"), ("shop", None)], ids=str)
def test_queue_name_of_another_application_is_refused(create, names, action):
    owner = start(create(names[0], events=RABBITMQ))
    other = create(names[1], events=RABBITMQ | {"queue": "invoices"})
    for _ in range(2):
        with pytest.raises(ConfigError, match=f"queue 'events' belongs to application {owner.name}"):
            ACTIONS[action](other)
    ACTIONS[action](owner)


COLLISIONS = {
    "broker": ("events", RABBITMQ, RABBITMQ | {"url": "amqp://127.0.0.1:2"}),
    "exchange": ("events", RABBITMQ, RABBITMQ | {"exchange": "shop"}),
    "unavailable url": ("events", RABBITMQ, RABBITMQ | {"url": "env:UNSET_BROKER_URL", "queue": "invoices"}),
    "groups under one name": ("events", STREAM | SHIP | {"group": "ship"}, STREAM | BILL | {"group": "bill"}),
    "rabbitmq consumers under one name": ("events", RABBITMQ | SHIP, RABBITMQ | SHIP | {"consume": "bill"}),
    "rabbitmq consumers": ("other", RABBITMQ | SHIP, RABBITMQ | BILL | {"url": "amqp://billing:a@127.0.0.1:1/%2F"}),
    "default port": (
        "other",
        RABBITMQ | SHIP | {"url": "amqp://broker.invalid"},
        RABBITMQ | BILL | {"url": "amqp://broker.invalid:5672"},
    ),
    "sqs consumers": ("other", SQS | SHIP, SQS | BILL | {"url": "http://127.0.0.1:1/1/orders"}),
    "dead-letter queue": ("other", RABBITMQ | {"dead": "dlq"}, RABBITMQ | {"queue": "invoices", "dead": "dlq"}),
    "failed set": ("other", BULLMQ | {"import": True}, BULLMQ | {"import": True}),
}


@pytest.mark.parametrize("collision", COLLISIONS)
@pytest.mark.parametrize("owner", ["shop", None])
def test_queue_that_would_act_on_another_applications_messages_is_refused(create, owner, collision):
    name, first, second = COLLISIONS[collision]
    start(create(owner, events=first))
    with pytest.raises(ConfigError, match=f"queue '{name}'.* belongs to application {owner or 'default'}"):
        start(create("billing", **{name: second}))


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (RABBITMQ | SHIP, RABBITMQ),
        (BULLMQ | {"import": True}, BULLMQ),
        (STREAM | SHIP | {"group": "ship"}, STREAM | SHIP | {"consume": "bill", "group": "bill"}),
        (RABBITMQ | SHIP, RABBITMQ | SHIP | {"url": "amqp://127.0.0.1:1/billing"}),
    ],
    ids=["sender", "bullmq sender", "own group", "other virtual host"],
)
def test_applications_use_one_broker_queue_under_their_own_names(create, first, second):
    start(create("shop", orders=first))
    assert start(create("billing", events=second)).send("events", {}).created


def test_owner_moves_its_queue_because_no_other_application_can_share_it(create):
    create("shop", events=RABBITMQ).init()
    with pytest.raises(ConfigError, match="belongs to application shop"):
        start(create("billing", events=RABBITMQ))
    start(create("shop", events=RABBITMQ | {"queue": "moved"}))


def test_queue_passes_on_once_its_owner_is_deployed_without_it(create):
    start(create("shop", events=RABBITMQ)).init()
    start(create("shop"))
    start(create("billing", events=RABBITMQ))


@pytest.mark.critical
def test_one_of_two_applications_that_start_together_with_a_queue_is_refused(create):
    apps = [create(name, events=RABBITMQ) for name in ("billing", "shop")]
    with ThreadPoolExecutor(2) as pool:
        starts = [pool.submit(start, app) for app in apps]
    assert {type(future.exception()) for future in starts} == {ConfigError, type(None)}


def test_running_sender_notices_a_later_owner(create):
    (sender := create("billing", events=RABBITMQ)).send("events", {})
    start(create("shop", events=RABBITMQ))
    create.clock.advance("1min")
    with pytest.raises(ConfigError, match="belongs to application shop"):
        sender.send("events", {})


def test_naming_an_application_keeps_its_queues_and_senders(create):
    queues = {"events": RABBITMQ | SHIP, "refunds": RABBITMQ | SHIP | {"queue": "refunds"}}
    for name in (None, "shop", None):
        start(create(name, **queues))
    assert create(None, events=RABBITMQ | {"url": "env:UNSET_BROKER_URL"}).send("events", {}).created
    start(create("shop", **queues | {"events": RABBITMQ | SHIP | {"queue": "moved"}}))


def test_queue_that_changes_while_its_application_is_named_needs_the_default_one_forgotten(create):
    app = start(create(None, events=RABBITMQ))
    named = create("shop", events=RABBITMQ | {"queue": "moved"})
    with pytest.raises(ConfigError, match="forget-application default"):
        start(named)
    forget_application(app.ledger, "default", actor="ops", reason="named")
    start(named)


def test_unnamed_application_is_refused_beside_a_running_one_with_other_handlers(create):
    keep_running(create(None, "ship", events=RABBITMQ))
    with pytest.raises(ConfigError, match="another application without a name"):
        start(create(None, "bill", events=RABBITMQ | {"queue": "invoices"}))
    start(create(None, "ship", "bill", events=RABBITMQ | {"queue": "moved"}))


def test_single_application_can_replace_its_only_consumer(create):
    start(create(None, "ship", events=RABBITMQ | SHIP))
    start(create(None, "bill", events=RABBITMQ | BILL))


@pytest.mark.parametrize("command", ["init", "dead import events"])
@pytest.mark.parametrize("name", ['name = "billing"', ""], ids=["named", "unnamed"])
def test_command_refuses_the_dead_letter_queue_of_another_application(
    url, tmp_path, monkeypatch, closed_port, name, command
):
    monkeypatch.chdir(tmp_path)
    table = f'kind = "rabbitmq"\nurl = "amqp://127.0.0.1:{closed_port}"\ndead = "dlq"\n'
    (tmp_path / "redrive.toml").write_text(f'name = "shop"\n[queues.orders]\n{table}')
    ok("init", "--ledger", url)
    (tmp_path / "redrive.toml").write_text(f"{name}\n[queues.events]\n{table}")
    assert "belongs to application shop" in run(*command.split(), "--ledger", url).err

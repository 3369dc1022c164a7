"""A task's result survives outages of the ledger and the broker, killed importers and reports that cannot be stored."""

import asyncio
import hashlib
import json
import logging
import secrets
import shlex
import socket
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, aclosing, closing
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import boto3
import pytest
import redis
from celery import Celery
from kombu import Queue
from tests.support.cli_rig import ok, run
from tests.support.services.brokers import RabbitServer, RedisServer
from tests.support.waiting import until

from redrive import Redrive
from redrive.brokers.broker import ClaimRefused
from redrive.brokers.dead_letters.background import import_duties
from redrive.brokers.dead_letters.report_importer import ReportImporter
from redrive.contrib.celery import capture, import_thread, reader, transports, writer
from redrive.contrib.celery.backup import BrokerBackup, decode_result, encode_result
from redrive.contrib.celery.letters import to_dead_letter
from redrive.contrib.celery.reports import TaskFailure, TaskRoute, TaskSuccess
from redrive.domain.identity import from_text
from redrive.domain.message import decode
from redrive.errors import LedgerCopied, LedgerFull
from redrive.ledger import opening
from redrive.ledger.statements import sql
from redrive.operations.replays.preview import Selection

RABBITMQ, SQS = (pytest.param(name, marks=pytest.mark.full) for name in ("rabbitmq", "sqs"))
every_broker = pytest.mark.parametrize("site", ["redis", RABBITMQ, SQS], indirect=True)


def failure(task_id: str, argument: Any = None) -> TaskFailure:
    body, headers = json.dumps([[argument], {}, {}]).encode(), {"task": "shop.charge", "id": task_id}
    evidence = (TaskRoute("reports", "", "reports"), "KeyError", "private text", "", None, "shop", 1, len(body))
    return TaskFailure("shop.charge", task_id, headers, {}, "application/json", body, None, *evidence)


def lost_ids(caplog: pytest.LogCaptureFixture) -> list[str]:
    errors = [record for record in caplog.records if (record.name, record.levelno) == ("redrive.celery", logging.ERROR)]
    return [record.args[2] for record in errors]


class Site:
    """A Celery application with capture. Its ledger is unavailable until ``app.init()``."""

    def __init__(self, stack: ExitStack, folder: Path, broker: str, options: dict[str, Any], **settings: Any) -> None:
        self.stack, self.folder, self.skipped_us = stack, folder, 0
        self.name = settings.pop("name", f"c{secrets.token_hex(4)}")
        url, environment = settings.pop("url", f"sqlite:///{folder}/redrive.db"), settings.pop("environment", None)
        self.app = stack.enter_context(
            Redrive(
                url,
                name=settings.pop("application", None),
                environment=environment or "development",
                clock=lambda: time.time_ns() // 1000 + self.skipped_us,
            )
        )
        self.celery = Celery(broker=broker, broker_transport_options=options, set_as_current=False, **settings)
        capture(self.celery, self.app, name=self.name, idempotent=True)
        self.queue = self.app.queues[self.name]
        self.backup: BrokerBackup = self.queue.reader.keywords["backup"]

    def beside(self, ledger: str = "other", **settings: Any) -> Site:
        """Return another deployment that captures under the same name, on the same broker."""
        broker = settings.pop("broker", self.celery.conf.broker_url)
        options = {**self.celery.conf.broker_transport_options, **settings.pop("options", {})}
        settings = {"name": self.name, "url": f"sqlite:///{self.folder}/{ledger}.db", **settings}
        return Site(self.stack, self.folder, broker, options, **settings)

    def start(self) -> Site:
        """Create the ledger, and reach it as a Celery worker does when it starts."""
        self.app.init()

        async def register() -> None:
            async with aclosing(ReportImporter(self.app.ledger, self.queue)) as importer:
                await importer.register()

        asyncio.run(register())
        return self

    def fail(self, *task_ids: str, queue: str = "celery") -> None:
        reports = self.new_writer()
        for task_id in task_ids:
            reports.add(replace(failure(task_id), route=TaskRoute(queue, "", queue), at=time.time_ns() // 1000))

    def imported_ids(self) -> list[str]:
        self.import_all()
        return self.stored_ids()

    def new_writer(self) -> writer.ReportWriter:
        reports = writer.ReportWriter(self.app, self.queue, lambda task: "acme", self.backup)
        self.stack.callback(reports.flush)
        return reports

    def depths(self) -> tuple[int, int]:
        with self.backup.connect() as transport:
            return transport.depth(self.backup.queue_name), transport.depth(
                self.backup.name_of(self.backup.queue_id, is_unstorable=True)
            )

    def stored_ids(self) -> list[str]:
        return sorted(letter.key for letter in self.app.operations.dead_letters().items)

    def import_all(self) -> None:
        async def main() -> None:
            async with aclosing(ReportImporter(self.app.ledger, self.queue)) as importer:
                await importer.run()

        asyncio.run(main())


@pytest.fixture
def site(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Site]:
    kind = getattr(request, "param", "redis")
    options = {"redis": {"global_keyprefix": "shop:"}, "sqs": {"region": "us-east-1", "is_secure": False}}.get(kind, {})
    monkeypatch.setattr(writer, "BROKER_TIMEOUT_S", 60)
    monkeypatch.setattr(transports.ReportTransport, "poll_interval_s", 0.05)
    monkeypatch.setattr(transports._SqsTransport, "poll_interval_s", 0.05)
    with ExitStack() as stack:
        yield Site(stack, tmp_path, request.getfixturevalue(f"{kind}_url").replace("http", "sqs"), options)


@pytest.fixture
def broken_broker(site: Site) -> Iterator[socket.socket]:
    """A socket in place of the broker, which refuses connections."""
    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        site.celery.conf.broker_write_url = f"redis://127.0.0.1:{server.getsockname()[1]}"
        yield server


@pytest.mark.slow
@every_broker
@pytest.mark.promise("celery-shutdown-keeps-failures")
def test_failure_is_in_the_broker_at_once_and_another_worker_stores_it_after_the_outage(site: Site) -> None:
    site.new_writer().register_queue()
    failing_worker, report = site.new_writer(), failure("task-1")
    failing_worker.add(report)
    assert site.depths() == (1, 0)
    site.app.init()
    (letter,) = until(lambda: site.app.operations.dead_letters().items)
    assert (letter.key, letter.tenant, letter.last_error) == ("task-1", "acme", "KeyError")
    failing_worker.add(report)
    failing_worker.add(failure("task-2"))
    until(lambda: site.depths() == (0, 0))
    assert site.stored_ids() == ["task-1", "task-2"]


def test_idle_worker_polls_only_the_broker(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    site.app.init()
    ledgers, polls, open_ledger = [], [], import_thread.opening.open_ledger
    monkeypatch.setattr(
        import_thread.opening, "open_ledger", lambda *args: ledgers.append(open_ledger(*args)) or ledgers[-1]
    )
    monkeypatch.setattr(transports.ReportTransport, "prepare_polling", lambda self, queue: polls.append(queue))
    site.new_writer().register_queue()
    until(lambda: len(polls) > 3)
    assert [ledger._closed for ledger in ledgers] == [True]


@pytest.mark.promise("celery-shutdown-keeps-failures")
@pytest.mark.usefixtures("broken_broker")
def test_failure_goes_to_the_ledger_during_a_broker_outage(site: Site) -> None:
    site.app.init()
    site.new_writer().add(failure("task-1"))
    assert site.stored_ids() == ["task-1"]


@pytest.mark.promise("celery-worker-undisturbed")
def test_only_the_first_failure_waits_for_a_hanging_broker(
    site: Site, broken_broker: socket.socket, monkeypatch: pytest.MonkeyPatch
) -> None:
    site.app.init()
    broken_broker.listen()
    monkeypatch.setitem(transports._RedisTransport.options, "socket_timeout", 600)
    monkeypatch.setattr(writer, "BROKER_TIMEOUT_S", 0.05)
    reports = site.new_writer()
    reports.add(failure("task-1"))
    monkeypatch.setattr(writer, "BROKER_TIMEOUT_S", 600)
    threading.Thread(target=reports.add, args=[failure("task-2")], daemon=True).start()
    until(lambda: site.stored_ids() == ["task-1", "task-2"])


@pytest.mark.parametrize("site", [SQS], indirect=True)
def test_oversized_report_waits_for_the_ledger_without_blocking_the_others(site: Site) -> None:
    reports = site.new_writer()
    reports.add(failure("large", "x" * 2**20))
    reports.add(failure("small"))
    assert site.depths() == (1, 0)
    site.app.init()
    assert until(site.stored_ids) == ["large"]


@pytest.mark.full
@pytest.mark.rabbitmq
def test_report_goes_to_the_ledger_if_rabbitmq_refuses_its_size_or_has_an_alarm(tmp_path: Path) -> None:
    with RabbitServer() as server, ExitStack() as stack:
        server.control(
            "eval", "application:set_env(rabbit, max_message_size, 9999), persistent_term:put(max_message_size, 9999)."
        )
        site = Site(stack, tmp_path, server.url, {})
        site.app.init()
        reports = site.new_writer()
        reports.add(failure("large", "x" * 10_000))
        reports.add(failure("small"))
        until(lambda: "large" in site.stored_ids() and site.depths() == (1, 0))
        server.control("set_vm_memory_high_watermark", "0")
        reports.add(failure("blocked"))
        until(lambda: "blocked" in site.stored_ids())
        server.control("set_vm_memory_high_watermark", "0.9")


@pytest.mark.promise("celery-worker-undisturbed")
@pytest.mark.usefixtures("broken_broker")
@pytest.mark.parametrize("recovering", ["broker", "ledger", "neither"])
def test_double_outage_fills_a_bounded_buffer_and_every_loss_is_logged(
    site: Site, recovering: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(writer, "MAX_BUFFERED", 2)
    monkeypatch.setattr(writer, "FLUSH_TIMEOUT_S", 0.05)
    reports = site.new_writer()
    for task_id in "abc":
        reports.add(failure(task_id))
    assert lost_ids(caplog) == ["c"]
    if recovering == "broker":
        site.celery.conf.broker_write_url = None
        until(lambda: site.depths() == (2, 0))
    elif recovering == "ledger":
        site.app.init()
        until(lambda: site.stored_ids() == ["a", "b"])
    else:
        reports.flush()
        assert lost_ids(caplog) == ["c", "a", "b"]


@every_broker
@pytest.mark.promise("celery-shutdown-keeps-failures")
def test_batch_of_a_lost_importer_is_imported_by_the_next(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transports, "REDIS_LEASE_MS", 100)
    monkeypatch.setattr(transports, "SQS_VISIBILITY_S", 1)
    site.app.init()
    reports = site.new_writer()
    for task_id in "abc":
        reports.add(failure(task_id))
    lost_importer = transports.connect(site.celery)
    assert len(lost_importer.receive(site.backup.queue_name, 10)) == 3
    assert site.depths()[0]
    lost_importer.close(is_broken=True)
    reports.register_queue()
    until(lambda: site.stored_ids() == ["a", "b", "c"])


@pytest.mark.slow
@pytest.mark.promise("celery-shutdown-keeps-failures")
@pytest.mark.parametrize("site", ["redis", RABBITMQ], indirect=True)
def test_failed_commits_return_the_report_without_reaching_a_delivery_limit(site: Site) -> None:
    def fail_unless_empty(tx, now, ledger, queue, results):
        if results:
            raise LedgerFull("no disk space")

    with site.celery.connection_for_write() as connection:
        arguments = {"x-queue-type": "quorum", "x-delivery-limit": 2}
        Queue(site.backup.queue_name, queue_arguments=arguments).declare(channel=connection.default_channel)
    site.app.init()
    site.new_writer().add(failure("task-1"))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(reader, "store_results", fail_unless_empty)
        for _ in range(5):
            with pytest.raises(LedgerFull):
                site.import_all()
            until(lambda: site.depths() == (1, 0))
    site.import_all()
    assert site.stored_ids() == ["task-1"]


@pytest.mark.slow
@pytest.mark.critical
@every_broker
@pytest.mark.promise("celery-unstorable-kept")
def test_unstorable_reports_are_kept_and_reported_and_block_no_other(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    site.app.init()
    monkeypatch.setitem(sys.modules, "reporting_shop", SimpleNamespace(app=site.app))
    monkeypatch.setattr(site.app, "close", lambda: None)
    site.stack.callback(Redrive.close, site.app)
    command = ("dead", "import", site.name, "--app", "reporting_shop:app")
    letters = {task_id: to_dead_letter(failure(task_id), site.queue, None) for task_id in "abcd"}
    repairs = {b"\xff not JSON": letters["b"], encode_result(replace(letters["c"], body_hash=None)): letters["c"]}
    with site.backup.connect() as transport:
        for body in (encode_result(letters["a"]), *repairs, encode_result(letters["d"])):
            transport.publish(site.backup.queue_name, body)
    for _ in range(2):
        assert run(*command).code != 0
        assert (site.stored_ids(), site.depths()) == (["a", "d"], (0, 2))
    assert [(status.state, status.dead_messages) for status in site.app.queue_status()] == [("dead_messages", 2)]
    monkeypatch.setattr(reader, "decode_result", repairs.__getitem__)
    assert ok(*command, "-o", "json").json["imported"] == 2
    assert (site.stored_ids(), site.depths()) == (["a", "b", "c", "d"], (0, 0))
    assert [status.state for status in site.app.queue_status()] == ["ok"]


@pytest.mark.parametrize("store_error_message", [False, True])
def test_broker_gets_the_arguments_unchanged_and_the_error_message_only_on_request(
    site: Site, store_error_message: bool
) -> None:
    site.queue = replace(site.queue, store_error_message=store_error_message)
    report = failure('{"$bytes": "!"}', {"$bytes": "!"})
    site.new_writer().add(replace(report, headers={**report.headers, "$bytes": "!"}))
    with site.backup.connect() as transport:
        (body,) = map(transport.body, transport.receive(site.backup.queue_name, 10))
    assert (b"private text" in body) == store_error_message
    assert decode(decode_result(body).payload).body == report.body


@pytest.mark.slow
@pytest.mark.promise("celery-replay-needs-evidence")
def test_replayed_task_is_not_silent_while_another_importer_holds_its_result(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(transports, "REDIS_LEASE_MS", 600_000)
    site.app.init()
    reports = site.new_writer()
    reports.add(failure("task-1"))
    site.app.run(burst=True)
    (letter,) = site.app.operations.dead_letters().items
    replay = site.app.plans.create(Selection(), reason="fixed", start=True, attended=True)
    site.app.run(burst=True)
    with site.celery.connection_for_write() as connection:
        assert connection.default_channel.queue_purge("reports") == 1
    reports.add(TaskSuccess("task-1", from_text("dlv", letter.delivery), name="shop.charge"))
    site.skipped_us = 7200 * 10**6
    with site.backup.connect() as other_importer:
        assert other_importer.receive(site.backup.queue_name, 1)
        (duty,) = import_duties(site.app.ledger, site.app.queues, exits_when_idle=True)
        asyncio.run(duty.run_once())
        asyncio.run(duty.close())
        assert site.stored_ids() == []
        other_importer.settle(site.backup.queue_name, [])
    site.app.run(burst=True)
    assert site.app.plans.show(replay.id).delivered == 1


@pytest.mark.promise("erased-messages-stay-out")
@pytest.mark.parametrize("history", ["queued", "running", "replayed"])
def test_erased_tenants_task_is_not_stored(site: Site, history: str) -> None:
    site.app.init()
    reports, report, hour_us = site.new_writer(), failure("task-1"), 3600 * 10**6
    if history == "replayed":
        reports.add(report)
        site.import_all()
        (letter,) = site.app.operations.dead_letters().items
        report = replace(failure("task-1"), headers={**report.headers, "redrive-id": letter.delivery})
    if history != "queued":
        now = time.time_ns() // 1000
        report = replace(report, received_at=now + (hour_us if history == "replayed" else 0), at=now + hour_us)
    reports.add(report)
    site.app.erase_tenant("acme", reason="account closed", missing_ok=True)
    site.import_all()
    assert (site.stored_ids(), site.depths()) == ([], (0, 0))


own_ledger = pytest.mark.promise("celery-own-ledger")


@own_ledger
@pytest.mark.slow
@every_broker
@pytest.mark.parametrize("other", ["staging", "application", "copy"])
def test_failure_reaches_only_the_ledger_that_captured_it(site: Site, other: str) -> None:
    site.start()
    if other == "copy":
        opening.backup(site.app.url, "development", site.folder / "other.db")
    settings = {"application": "blog"} if other == "application" else {"environment": "staging"}
    neighbour = site.beside(**settings)
    if other == "copy":
        neighbour.app.adopt_ledger("development", reason="refresh")
    neighbour.start()
    site.fail("a", "b")
    neighbour.fail("x")
    site.fail("c")
    assert neighbour.imported_ids() == ["x"]
    assert site.imported_ids() == ["a", "b", "c"]
    assert site.depths() == neighbour.depths() == (0, 0)


@own_ledger
@pytest.mark.slow
@every_broker
def test_second_unnamed_application_is_refused_until_it_has_a_name(site: Site) -> None:
    site.start().fail("a")
    twin = site.beside(main="blog", task_default_queue="blog")
    twin.app.init()
    for start in (partial(twin.app.run, burst=True), twin.import_all):
        with pytest.raises(ClaimRefused):
            start()
    assert [status.is_up for status in (*site.app.queue_status(), *twin.app.queue_status())] == [True, False]
    twin.fail("x")  # a worker that started during an outage of its ledger keeps running
    until(lambda: twin.stored_ids() == ["x"])
    named = site.beside(application="blog").start()
    named.fail("y")
    assert (named.imported_ids(), site.imported_ids()) == (["x", "y"], ["a"])


@own_ledger
@pytest.mark.slow
@every_broker
def test_replacement_ledger_takes_over_the_queue_as_the_hint_says(site: Site, request: pytest.FixtureRequest) -> None:
    site.start().fail("a")
    replacement = site.beside()
    with pytest.raises(ClaimRefused) as refusal:
        replacement.start()
    words = shlex.split(refusal.value.hint.replace("'s", "").replace(",", ""))
    if "DEL" in words:
        with redis.Redis.from_url(site.celery.conf.broker_url) as client:
            client.execute_command(*words[-2:])
    elif "exchange" in words:
        with site.celery.connection_for_write() as connection:
            connection.default_channel.exchange_delete(words[words.index("exchange") + 1])
    else:
        with closing(boto3.client("sqs", endpoint_url=request.getfixturevalue("sqs_url"))) as client:
            client.untag_queue(QueueUrl=words[-3], TagKeys=[words[-1]])
    replacement.start().fail("x")
    assert replacement.imported_ids() == ["x"]
    until(lambda: replacement.depths() == (1, 0))


@own_ledger
def test_copy_that_was_not_adopted_imports_no_failure(site: Site) -> None:
    site.start().fail("a")
    opening.backup(site.app.url, "development", site.folder / "other.db")
    with pytest.raises(LedgerCopied):
        site.beside().import_all()
    assert site.imported_ids() == ["a"]


@own_ledger
@every_broker
def test_status_claims_no_queue(site: Site) -> None:
    onlooker = site.beside()
    onlooker.app.init()
    assert [status.state for status in onlooker.app.queue_status()] == ["ok"]
    site.start()


@own_ledger
@pytest.mark.slow
@pytest.mark.critical
def test_upgrade_imports_the_results_in_the_queues_of_earlier_releases(site: Site) -> None:
    site = site.beside(application="shop", main="shop")
    site.app.init()
    site.app.ledger.transact_sync(lambda tx, now: tx.run(sql("ledger_id_set"), ("development@1234",)))  # as migrated
    queue_id = hashlib.sha256(repr(("development", site.name, "shop", "celery")).encode()).hexdigest()[:12]
    owner = {"queue": queue_id, "location": "0123456789ab"}
    waiting = {
        "own": (queue_id, {**owner, "ledger": 1234}),
        "unreached": (queue_id, {**owner, "ledger": None}),
        "twin": (queue_id, {**owner, "ledger": 234}),
        "shared": ("", {**owner, "ledger": 1234}),
        "staging": ("", {**owner, "queue": "ba9876543210", "ledger": 1234}),
        "ownerless": ("", None),
    }
    with site.backup.connect() as transport:
        for task_id, (queue, result_owner) in waiting.items():
            letter = to_dead_letter(failure(task_id), site.queue, None)
            transport.publish(site.backup.name_of(queue), encode_result(letter, result_owner))
        assert site.imported_ids() == ["own", "ownerless", "shared", "unreached"]
        assert [transport.depth(site.backup.name_of(queue)) for queue in (queue_id, "")] == [1, 1]


@own_ledger
@pytest.mark.parametrize("settings", [{"environment": "staging"}, {"application": "blog"}], ids=["staging", "blog"])
def test_failure_waits_for_a_ledger_that_was_down_when_its_worker_started(site: Site, settings: Any) -> None:
    site.fail("a", queue="billing")
    assert site.beside(**settings).start().imported_ids() == []
    assert site.start().imported_ids() == ["a"]


@own_ledger
@pytest.mark.parametrize(
    "change", ["rename", "name", "default_queue", "mistyped_url", pytest.param("copy", marks=pytest.mark.postgres)]
)
def test_waiting_failure_follows_its_ledger_to_a_new_configuration(
    site: Site, change: str, request: pytest.FixtureRequest
) -> None:
    if change == "mistyped_url":
        site.beside("mistyped").fail("a")
        changed = site.start()
    else:
        site.start().fail("a", queue="billing")
    if change == "rename":
        changed = site.beside("redrive", environment="production")
        changed.app.rename_environment("development", reason="first release")
    elif change == "name":
        changed = site.beside("redrive", application="shop")
    elif change == "default_queue":
        changed = site.beside("redrive", task_default_queue="shop")
    elif change == "copy":
        changed = site.beside(url=request.getfixturevalue("database"))
        ok("ledger", "copy", "--ledger", site.app.url, "--to", changed.app.url, "--reason", "growth")
    changed.app.run(burst=True)
    assert changed.stored_ids() == ["a"]


def test_status_reports_unstorable_results_from_before_a_rename(site: Site) -> None:
    with site.start().backup.connect() as transport:
        transport.publish(site.backup.name_of(site.backup.queue_id, is_unstorable=True), b"damaged")
    renamed = site.beside("redrive", environment="production")
    renamed.app.rename_environment("development", reason="first release")
    assert [status.dead_messages for status in renamed.app.queue_status()] == [1]


@own_ledger
@pytest.mark.slow
def test_replay_gets_an_earlier_releases_success_and_foreign_reports_do_not_hide_a_silent_task(site: Site) -> None:
    staging = site.beside(environment="staging").start()
    site.start().fail("succeeds", "silent")
    site.app.run(burst=True)
    letters = {letter.key: from_text("dlv", letter.delivery) for letter in site.app.operations.dead_letters().items}
    replay = site.app.plans.create(Selection(), reason="fixed", start=True, attended=True)
    site.app.run(burst=True)
    with site.celery.connection_for_write() as connection:
        connection.default_channel.queue_purge("celery")
    success = TaskSuccess("succeeds", letters["succeeds"], at=time.time_ns() // 1000, name="shop.charge")
    with site.backup.connect() as transport:
        transport.publish(f"redrive.{site.name}.unsaved", encode_result(success))
        transport.publish(f"redrive.{site.name}.unsaved", encode_result(success, {"queue": "other"}))
    staging.import_all()
    site.skipped_us = 7200 * 10**6
    until(lambda: site.app.run(burst=True) and site.stored_ids() == ["silent"])
    assert site.app.plans.show(replay.id).delivered == 1


@own_ledger
@pytest.mark.slow
@pytest.mark.parametrize("kind", ["redis", RABBITMQ, SQS])
def test_broker_that_allows_only_the_shared_queues_still_keeps_failures_apart(
    kind: str, tmp_path: Path, request: pytest.FixtureRequest
) -> None:
    name, options = f"c{secrets.token_hex(4)}", {}
    with ExitStack() as stack:
        if kind == "redis":
            url = stack.enter_context(RedisServer()).url
            with redis.Redis.from_url(url) as client:
                keys = (f"~redrive.{name}.un*", "~_kombu*", "~unacked*")
                client.execute_command("ACL", "SETUSER", "default", "resetkeys", *keys)
        elif kind == "rabbitmq":
            server, allowed = stack.enter_context(RabbitServer()), rf"^(redrive\.{name}\.un\w+|amq\.default)$"
            server.control("set_permissions", "guest", allowed, allowed, allowed)
            url = server.url
        else:
            client = stack.enter_context(closing(boto3.client("sqs", endpoint_url=request.getfixturevalue("sqs_url"))))
            names = (f"redrive-{name}-unsaved", f"redrive-{name}-unstorable")
            queues = {queue: {"url": client.create_queue(QueueName=queue)["QueueUrl"]} for queue in names}
            options = {"region": "us-east-1", "is_secure": False, "predefined_queues": queues}
            url = request.getfixturevalue("sqs_url").replace("http", "sqs")
        site = Site(stack, tmp_path, url, options, name=name)
        staging = site.beside(environment="staging").start()
        site.fail("a")  # only the broker can keep it
        staging.fail("x")
        staging.app.run(burst=True)
        assert staging.stored_ids() == ["x"]
        assert site.start().imported_ids() == ["a"]
        assert [status.state for status in site.app.queue_status()] == ["ok"]


@own_ledger
@pytest.mark.parametrize("site", [SQS], indirect=True)
@pytest.mark.parametrize(("name_length", "prefix_length"), [(60, 0), (9, 50)])
def test_longest_names_that_sqs_allows_keep_their_backup(site: Site, name_length: int, prefix_length: int) -> None:
    site = site.beside(name=site.name.ljust(name_length, "x"), options={"queue_name_prefix": "p" * prefix_length})
    site.fail("a")
    assert site.start().imported_ids() == ["a"]


@pytest.mark.parametrize("site", [RABBITMQ], indirect=True)
def test_queue_is_a_quorum_queue_if_the_shared_one_is(site: Site) -> None:
    with site.celery.connection_for_write() as connection:
        channel, quorum = connection.default_channel, {"x-queue-type": "quorum"}
        Queue(f"redrive.{site.name}.unsaved", queue_arguments=quorum).declare(channel=channel)
        site.fail("a")
        Queue(site.backup.queue_name, queue_arguments=quorum).declare(channel=channel)  # refused for another type
    until(lambda: site.depths() == (1, 0))


@pytest.mark.usefixtures("broken_broker")
def test_failure_with_invalid_unicode_is_stored(site: Site) -> None:
    site.app.init()
    reports, invalid = site.new_writer(), "a\udc80\0"
    reports.add(replace(failure("task-1"), route=TaskRoute(invalid, "", invalid)))
    reports.add(replace(failure("task-2"), content_type=invalid))
    reports.add(replace(failure("task-3"), name=invalid, error=invalid, headers={"argsrepr": invalid}))
    assert site.stored_ids() == ["task-1", "task-2", "task-3"]


@pytest.mark.usefixtures("broken_broker")
def test_task_that_cannot_be_acknowledged_awaits_its_redelivery(site: Site) -> None:
    site.app.init()
    site.queue = replace(site.queue, idempotent=False)
    reports = site.new_writer()
    reports.add(failure("early"))
    reports.add(replace(failure("late"), at=time.time_ns() // 1000, redelivery_us=3_600_000_000))
    preview = site.app.plans.preview(Selection(allow_in_doubt=True))
    assert (preview.selected, preview.left_out) == (1, {"may_be_queued": 1})

"""The position at which redrive creates its consumer group on a Redis stream that already has entries."""

import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.support.broker_rig import connect
from tests.support.cli_rig import ok, run
from tests.support.source_rig import Source, captured_log

from redrive import LedgerCopied, Redrive
from redrive.brokers.broker import ClaimRefused
from redrive.errors import ConfigError


@pytest.fixture(autouse=True)
def app(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Redrive]:
    monkeypatch.chdir(tmp_path)
    with Redrive() as app:
        app.init()
        yield app


@pytest.fixture
def stream(request: pytest.FixtureRequest) -> Source:
    """A stream with the entries 0 to 4, of which the group ``legacy`` has processed the first three."""
    source = Source("redis-stream", request)
    source.publish(range(5))
    source.client.xgroup_create(source.queue, "legacy", "0")
    source.client.xreadgroup("legacy", "worker", {source.queue: ">"}, 3, noack=True)
    return source


def consume(app: Redrive, queues: dict[str, Any]) -> list[int]:
    payloads: list[int] = []
    app.add_queues(queues)
    app.handler("ship")(lambda ctx, payload: payloads.append(payload))
    app.run(burst=True)
    return sorted(payloads)


@pytest.mark.slow
@pytest.mark.parametrize("problem", ["no choice", "unknown group", "unacknowledged entries"])
@pytest.mark.full_except("no choice")
def test_consumer_does_not_start_without_a_valid_stream_start_position(
    stream: Source, app: Redrive, problem: str
) -> None:
    starts = {"unknown group": {"start": "group:typo"}, "unacknowledged entries": {"start": "group:legacy"}}
    queues = stream.configure(**starts.get(problem, {}))
    if problem == "unacknowledged entries":
        stream.client.xreadgroup("legacy", "worker", {stream.queue: ">"}, 1)
    with captured_log() as log:
        assert consume(app, queues) == []
    (finding,) = (check for check in run("check", "-o", "json").json["checks"] if check["check"] == "queue orders")
    assert finding["state"] == "failed"
    for text in (log.getvalue(), finding["value"], run("queue", "setup", "orders", "-o", "json").error["message"]):
        assert "start" in text.split()
    assert app.queue_status()[0].state == "missing"
    assert [group["name"] for group in stream.client.xinfo_groups(stream.queue)] == [b"legacy"]


@pytest.mark.full
@pytest.mark.parametrize(("start", "first"), [("beginning", 0), ("group:legacy", 3), ("end", 5)])
def test_start_option_selects_the_first_stream_entry_to_consume(
    stream: Source, app: Redrive, start: str, first: int
) -> None:
    queues = stream.create(start=start)
    stream.publish([5])
    assert consume(app, queues) == list(range(first, 6))
    stream.configure()
    ok("check")


@pytest.mark.slow
def test_redis_stream_start_position_is_optional_if_existing_consumer_groups_have_read_nothing(
    stream: Source, app: Redrive
) -> None:
    stream.client.xgroup_setid(stream.queue, "legacy", "0")
    assert consume(app, stream.configure()) == list(range(5))


def test_running_consumer_skips_no_entry_when_its_redis_consumer_group_is_deleted(stream: Source) -> None:
    with connect(stream.create(start="end")["orders"]) as client:
        stream.publish([5])
        client.ack(client.take(1))
        stream.client.xgroup_destroy(stream.queue, "redrive")
        stream.publish([6])
        assert client.take(1)[0].message.body == b"6"


@pytest.mark.slow
def test_worker_skips_no_entry_of_a_recreated_stream(stream: Source, app: Redrive) -> None:
    queues = stream.create(start="end")
    stream.client.delete(stream.queue)
    stream.publish([5, 6])
    assert consume(app, queues) == []
    assert app.queue_status()[0].state == "missing"
    app.add_queues(stream.configure(start="beginning"))
    app.run(burst=True)
    assert app.operations.status().accepted.count == 2


def test_worker_creates_its_group_at_the_end_of_an_empty_stream(stream: Source) -> None:
    stream.client.xtrim(stream.queue, 0, approximate=False)
    with connect(stream.configure(start="end")["orders"]) as client:
        assert not client.receive(1, 0)
        stream.publish([5])
        assert client.take(1)[0].message.body == b"5"


def test_printed_setup_commands_use_the_configured_start_position(stream: Source) -> None:
    stream.configure(start="group:legacy")
    assert run("queue", "setup", "orders", "--definitions", "-o", "json").error["param"] == "definitions"
    stream.configure(start="end")
    stream.client.execute_command(*shlex.split(ok("queue", "setup", "orders", "--definitions").out))
    stream.client.xgroup_destroy(stream.queue, "legacy")
    assert stream.remaining() == 0


@pytest.mark.parametrize("start", ["legacy", "group:", "group:redrive", 0])
def test_invalid_stream_start_position_is_rejected(stream: Source, app: Redrive, start: object) -> None:
    with pytest.raises(ConfigError, match="start"):
        app.add_queues(stream.configure(start=start))


@pytest.mark.slow
@pytest.mark.parametrize("remedy", ["another group", "renamed handler"])
def test_second_handler_cannot_take_entries_from_the_first_handlers_group(
    request: pytest.FixtureRequest, app: Redrive, remedy: str
) -> None:
    source = Source("redis-stream", request)
    with connect(source.create(consume="pay")["orders"]) as payments:
        payments.receive(1, 0)
    source.publish(range(3))
    with pytest.raises(ClaimRefused, match="handler pay"):
        consume(app, source.configure())
    assert source.remaining() == 3
    assert not app.queue_status()[0].is_up
    hint = run("queue", "setup", "orders", "-o", "json").error["hint"]
    if remedy == "another group":
        app.add_queues(source.configure(group="shipping"))
    else:
        source.client.execute_command(*shlex.split(hint[hint.index("XGROUP") :]))
    app.run(burst=True)
    assert app.operations.status().accepted.count == 3


@pytest.mark.slow
@pytest.mark.parametrize("commands", ["+@all", "+@all -@scripting"])
def test_second_ledger_cannot_take_entries_from_the_group_of_a_handler_with_the_same_name(
    request: pytest.FixtureRequest, app: Redrive, commands: str
) -> None:
    source = Source("redis-stream", request)
    queues = source.create(url=restricted_url(request, source, commands))
    assert consume(app, queues) == []
    source.publish(range(3))
    with Redrive("sqlite:///other.db") as other:
        other.init()
        with pytest.raises(ClaimRefused):
            consume(other, queues)
        assert source.remaining() == 3
        (status,) = other.queue_status()
        assert not status.is_up
        assert run("check", "--ledger", "sqlite:///other.db").code == 1
        assert app.queue_status()[0].is_up
        source.client.execute_command(*shlex.split(status.advice[status.advice.index("XGROUP") :]))
        other.run(burst=True)
        assert other.operations.status().accepted.count == 3


@pytest.mark.slow
def test_restored_ledger_keeps_its_group_and_a_staging_copy_is_refused(
    request: pytest.FixtureRequest, app: Redrive
) -> None:
    source = Source("redis-stream", request)
    queues = source.create()
    source.client.xgroup_createconsumer(source.queue, "redrive", "redrive-handler:ship")  # an earlier release's claim
    source.publish([0])
    assert consume(app, queues) == [0]
    for name in ("restored.db", "staging.db"):
        ok("ledger", "backup", name)
    source.publish([1])
    with Redrive("sqlite:///staging.db", environment="staging") as staging:
        staging.adopt_ledger(app.environment, reason="refresh", force=True)
        with pytest.raises(ClaimRefused):
            consume(staging, queues)
    with Redrive("sqlite:///restored.db") as restored:
        with pytest.raises(LedgerCopied):
            restored.run(burst=True)
        restored.declare_original(reason="restored")
        assert consume(restored, queues) == [1]


@pytest.mark.slow
def test_renamed_environment_keeps_its_group(request: pytest.FixtureRequest, app: Redrive) -> None:
    source = Source("redis-stream", request)
    queues = source.create()
    assert consume(app, queues) == []
    source.publish([0])
    with Redrive(environment="production") as renamed:
        renamed.rename_environment(app.environment, reason="first release")
        assert consume(renamed, queues) == [0]


@pytest.mark.slow
@pytest.mark.parametrize("denied", ["-xinfo -eval", "-xgroup"])
def test_user_who_cannot_check_the_groups_owner_must_declare_it_exclusive(
    request: pytest.FixtureRequest, app: Redrive, denied: str
) -> None:
    source = Source("redis-stream", request)
    source.create()
    source.publish([0])
    url = restricted_url(request, source, f"+@all {denied}")
    with pytest.raises(ClaimRefused) as refusal:
        consume(app, source.configure(url=url))
    assert ("exclusive_group" in refusal.value.hint, source.remaining()) == (True, 1)
    with Redrive() as declared:
        assert consume(declared, source.configure(url=url, exclusive_group=True)) == [0]


def restricted_url(request: pytest.FixtureRequest, source: Source, commands: str) -> str:
    source.client.execute_command("ACL", "SETUSER", source.queue, "on", ">secret", "~*", *commands.split())
    request.addfinalizer(lambda: source.client.execute_command("ACL", "DELUSER", source.queue))
    return source.url.replace("://", f"://{source.queue}:secret@")


@pytest.mark.slow
@pytest.mark.parametrize("change", ["stream deleted", "group renamed", "group from definitions"])
def test_repeated_setup_skips_no_entry(stream: Source, app: Redrive, change: str) -> None:
    if change == "group from definitions":
        stream.client.xgroup_create(stream.queue, "redrive", "$")
        assert consume(app, stream.configure(start="end")) == []
    else:
        stream.configure(start="end")
        ok("queue", "setup", "orders", "--dry-run")
        ok("queue", "setup", "orders")
    assert ok("queue", "setup", "orders", "-o", "json").json["created"] == []
    if change == "group renamed":
        stream.configure(start="end", group="shipping")
    else:
        stream.client.delete(stream.queue)
    stream.publish([5, 6])
    groups = stream.client.xinfo_groups(stream.queue)
    result = run("queue", "setup", "orders", "-o", "json")
    assert stream.client.xinfo_groups(stream.queue) == groups
    assert run("queue", "setup", "orders", "--dry-run").code == result.code != 0
    hint = result.error["hint"]
    stream.client.execute_command(*shlex.split(hint[hint.index("XGROUP") :]))
    ok("queue", "setup", "orders")


def test_setup_needs_the_ledger_only_to_skip_entries(stream: Source) -> None:
    stream.configure(start="end")
    without_ledger = ("queue", "setup", "orders", "--ledger", "sqlite:///missing.db")
    assert run(*without_ledger).code != 0
    ok("queue", "setup", "orders")
    ok(*without_ledger)

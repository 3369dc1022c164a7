"""Exporting dead letters with their payloads."""

import json
import tracemalloc
from collections.abc import Iterator
from datetime import UTC, datetime
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest
from starlette.testclient import TestClient
from tests.support.cli_rig import ok, run
from tests.support.reads_support import REFUSED, LedgerHarness, opened

from redrive import Redrive
from redrive.console import Console
from redrive.domain.actor import Actor, Role
from redrive.domain.message import CONTENT_TYPE, QueueMessage, TypedHeader, decode, encode
from redrive.errors import Forbidden, LedgerUnavailable
from redrive.operations.dead_letters import export

EXPORT = ("dead", "export", "--file", "out.jsonl", "-o", "json")


@pytest.fixture
def harness(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[LedgerHarness]:
    (tmp_path / "exports").mkdir()
    monkeypatch.chdir(tmp_path / "exports")
    with opened(tmp_path / "ledger.db") as ledger_harness:
        monkeypatch.setenv("REDRIVE_LEDGER", ledger_harness.url)
        monkeypatch.setenv("REDRIVE_ENVIRONMENT", "test")
        yield ledger_harness


def fail(harness: LedgerHarness, key: str, body: bytes = b"{}", **fields: Any) -> None:
    harness.attempt(REFUSED, harness.enqueue(key, body, **fields).seq)


def exported() -> list[Any]:
    return [json.loads(line) for line in Path("out.jsonl").read_text().splitlines()]


def audited_counts(harness: LedgerHarness) -> list[int]:
    rows = harness.ask("SELECT after FROM @audit WHERE action = 'dead.exported'")
    return [json.loads(after)["dead_letters"] for (after,) in rows]


@pytest.mark.promise("dead-export")
def test_export_keeps_binary_bodies_and_typed_headers(harness: LedgerHarness) -> None:
    headers = {"n": TypedHeader("long", 7), "raw": b"\xff", "price": Decimal("1.50"), "$bytes": "not a tag"}
    message = QueueMessage(b"\x00\xfe", {**headers, "at": datetime(2026, 1, 1, tzinfo=UTC)}, "group", {"priority": 3})
    harness.enqueue("message", encode(message), handler="queue.orders", content_type=CONTENT_TYPE)
    harness.end(harness.reserve(1, routes=(("queue.orders", 1),))[0], REFUSED)
    fail(harness, "job", '{"name": "é\u2028"}'.encode())
    assert (ok(*EXPORT, "--dry-run").json["count"], list(Path().iterdir()), audited_counts(harness)) == (2, [], [])
    assert ok(*EXPORT).json["count"] == 2
    job, imported = exported()
    assert (job["key"], job["payload"]) == ("job", {"body": '{"name": "é\u2028"}'})
    assert decode(json.dumps(imported["payload"]).encode()) == message
    assert (Path("out.jsonl").stat().st_mode & 0o777, audited_counts(harness)) == (0o600, [2])
    assert run(*EXPORT).error["code"] == "conflict"
    assert ok("dead", "count", "-o", "json").json["total"] == 2


def test_export_needs_the_operator_role_and_covers_only_the_actors_tenant(harness: LedgerHarness) -> None:
    fail(harness, "own", tenant="acme")
    fail(harness, "other", tenant="zenith")
    with Redrive(harness.url, environment="test") as app:
        with pytest.raises(Forbidden):
            next(app.dead_letters.export(actor=Actor("vi", Role.VIEWER, "api")))
        operator = Actor("op", Role.OPERATOR, "api").within("acme")
        assert [item["key"] for item in app.dead_letters.export(actor=operator)] == ["own"]


def test_export_omits_an_erased_payload(harness: LedgerHarness) -> None:
    harness.attempt(REFUSED, *harness.publish("order-1", ["dst_1"]))
    with Redrive(harness.url, environment="test") as app:
        assert [item["payload"] for item in app.dead_letters.export()] == [{"body": '{"n":1}'}]
        app.endpoints("acme").erase_payload("order-1")
    ok(*EXPORT, "--state", "discarded")
    assert [item["payload"] for item in exported()] == [None]


@pytest.mark.slow
def test_console_previews_and_downloads_an_export(harness: LedgerHarness) -> None:
    fail(harness, "own", tenant="acme")
    fail(harness, "other", tenant="zenith")
    with Redrive(harness.url, environment="test") as app:
        browser = TestClient(Console(app), headers={"sec-fetch-site": "same-origin"})
        browser.post("/sign-in", data={"token": app.tokens.create("ops", Role.OPERATOR)[0]})
        assert 'value="export"' in browser.get("/deliveries?state=dead").text
        preview = browser.get("/bulk?action=export&apply=matching&state=dead&tenant=acme")
        assert (preview.url.path, preview.status_code, audited_counts(harness)) == ("/bulk/export", 200, [])
        download = browser.post(preview.url, headers={"content-type": "application/x-www-form-urlencoded"})
        assert download.status_code == 200, download.text
        assert [json.loads(line)["key"] for line in download.text.splitlines()] == ["own"]
    assert audited_counts(harness) == [1]


@pytest.mark.promise("dead-export")
def test_interrupted_export_leaves_no_file(harness: LedgerHarness, monkeypatch: pytest.MonkeyPatch) -> None:
    fail(harness, "first")
    fail(harness, "second")
    read_page = export.read_page

    def fail_on_second_page(tx: Any, filters: Any, after: str | None, actor: str) -> Any:
        if after is not None:
            assert not Path("out.jsonl").exists()
            raise LedgerUnavailable("connection lost")
        return read_page(tx, filters, after, actor)

    monkeypatch.setattr(export, "PAGE_BYTES", 1)
    monkeypatch.setattr(export, "read_page", fail_on_second_page)
    assert (run(*EXPORT).error["code"], list(Path().iterdir())) == (LedgerUnavailable.code, [])


@pytest.mark.full
def test_export_holds_only_one_page_in_memory(harness: LedgerHarness, monkeypatch: pytest.MonkeyPatch) -> None:
    for number in range(60):
        fail(harness, str(number), b'"%s"' % (b"x" * 200_000))
    monkeypatch.setattr(export, "PAGE_BYTES", 400_000)
    ok("dead", "export", "--file", "warm-up.jsonl", "--key", "0")
    tracemalloc.start()
    try:
        ok(*EXPORT)
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert [item["key"] for item in exported()] == [str(number) for number in reversed(range(60))]
    assert peak < 4_000_000

"""Every export parses back to the stored values, including text that a spreadsheet would run as a formula."""

import base64
import csv
import io
import json
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

import pytest
from starlette.testclient import TestClient
from tests.support.cli_rig import CliResult, ok
from tests.support.console_rig import INVALID, ConsoleRig, console_rig
from tests.support.reads_support import LEDGERS, ledger_location

from redrive.access.audit import csv_lines
from redrive.api import Api
from redrive.operations.replays.preview import Selection

pytestmark = pytest.mark.slow

TENANT = '=SUM(1,2) "Müller"'
EVENT_IDS = ['@SUM(A1),"x"', "-1", "Bestellung 注文 \\ 7"]
REASON = '+1, "quoted"\r\nsecond line\u2028third'
FORMULAS = (TENANT, *EVENT_IDS[:2], REASON)
sqlite_only = pytest.mark.parametrize("scenario", ["sqlite"], indirect=True)


@pytest.fixture(params=LEDGERS)
def scenario(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[ConsoleRig]:
    """Yield a ledger with a replay that delivered three events, a resend of them that failed, and their history."""
    with console_rig(ledger_location(request, tmp_path)) as ledger:
        ledger.destination("crm", TENANT)
        for event_id in EVENT_IDS:
            ledger.app.publish("order.paid", {"text": REASON}, event_id=event_id, tenant=TENANT)
        ledger.work(INVALID)
        ledger.app.plans.create(Selection(), reason=REASON, start=True)
        ledger.release()
        ledger.app.resend(tenant=TENANT, reason=REASON)
        ledger.release(INVALID)
        yield ledger


def parse_csv(text: str) -> list[dict[str, str]]:
    headings, *rows = csv.reader(io.StringIO(text.removeprefix("\ufeff"), newline=""), strict=True)
    return [dict(zip(headings, row, strict=True)) for row in rows]


def as_cells(records: Iterable[Mapping[str, Any]]) -> list[dict[str, str]]:
    def cell(value: object) -> str:
        return "" if value is None else f"'{value}" if value in FORMULAS else str(value)

    return [{name: cell(value) for name, value in record.items()} for record in records]


def cli(scenario: ConsoleRig, *arguments: str) -> CliResult:
    return ok(*arguments, env={"REDRIVE_LEDGER": scenario.app.url, "REDRIVE_ENVIRONMENT": "test"})


def test_replay_and_resend_csv_exports_contain_every_field_of_each_item(scenario: ConsoleRig) -> None:
    browser, plans = scenario.browser(), scenario.app.plans.list()
    assert [plan.is_resend for plan in plans] == [True, False]
    for plan in plans:
        rows = parse_csv(browser.get(f"/redrives/{plan.id}.csv").text)
        assert rows == as_cells(item.as_dict() for item in scenario.app.plans.items(plan.id)[0])
        assert sorted(row["event_id"].removeprefix("'") for row in rows) == sorted(EVENT_IDS)
        for row in rows:
            assert (row["tenant"], row["event"]) == (
                f"'{TENANT}",
                scenario.app.operations.show(row["delivery"]).event_id,
            )


@sqlite_only
def test_csv_has_the_requested_columns_in_order(scenario: ConsoleRig) -> None:
    entries = list(scenario.app.audit.export())
    rows = parse_csv("".join(csv_lines(entries, ["action", "entry"])))
    assert rows == [{"action": entry.action, "entry": str(entry.entry)} for entry in entries]


@sqlite_only
def test_audit_exports_match_the_log(scenario: ConsoleRig) -> None:
    browser = scenario.browser()
    entries = [entry.as_dict() for entry in scenario.app.audit.export()]
    assert REASON in {entry["reason"] for entry in entries}
    assert (
        cli(scenario, "ledger", "audit", "export").lines
        == cli(scenario, "ledger", "audit", "export", "-o", "jsonl").lines
        == entries
    )
    assert cli(scenario, "ledger", "audit", "export", "-o", "json").json["items"] == entries
    assert parse_csv(browser.get("/audit.csv").content.decode()) == as_cells(entries)
    printed = cli(scenario, "ledger", "audit", "export", "--csv").out  # the test runner converts line endings
    assert parse_csv(printed) == parse_csv(browser.get("/audit.csv").text.replace("\r\n", "\n"))


@sqlite_only
def test_json_lists_match_in_the_cli_and_the_api(scenario: ConsoleRig) -> None:
    api = TestClient(Api(scenario.app), headers={"authorization": f"Bearer {scenario.token('ada')}"})
    replay = scenario.app.plans.list()[-1].id
    delivery = scenario.app.plans.items(replay)[0][0].delivery
    for command, path, field, value in (
        (("delivery", "list"), "/deliveries", "event_key", EVENT_IDS[0]),
        (("dead", "list"), "/dead-letters", "tenant", TENANT),
        (("destination", "list", "--tenant", TENANT), "/destinations", "tenant", TENANT),
        (("replay", "list"), "/redrives", "reason", REASON),
        (("replay", "items", replay), f"/redrives/{replay}/items", "event_id", EVENT_IDS[2]),
        (("ledger", "audit", "list"), "/audit", "reason", REASON),
    ):
        items = cli(scenario, *command, "-o", "json").json["items"]
        assert cli(scenario, *command, "-o", "jsonl").lines == items
        assert value in [item[field] for item in items]
        assert [item[field] for item in api.get(f"/api/v1{path}").json()["items"]] == [item[field] for item in items]
    entries = [entry.as_dict() for entry in scenario.app.operations.timeline(delivery)]
    assert cli(scenario, "show", "--timeline", delivery, "-o", "jsonl").lines == entries
    assert cli(scenario, "show", "--timeline", delivery, "-o", "json").json["entries"] == entries
    payload = cli(scenario, "show", delivery, "--payload", "-o", "json").json["payload_base64"]
    assert json.loads(base64.b64decode(payload)) == {"text": REASON}

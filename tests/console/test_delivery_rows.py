"""The arguments, keys and columns of listed deliveries, in the console and the CLI."""

import json
import re
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace

import pytest
from tests.support.cli_rig import ok, run
from tests.support.console_forms import press, visible
from tests.support.console_rig import ConsoleRig, console_rig
from tests.support.policies import full_policy
from tests.support.reads_support import ledger_location

from redrive import UNIQUE
from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role
from redrive.domain.argument_summary import MAX_LENGTH, summarize_arguments
from redrive.domain.outcome import Category, Outcome, OutcomeKind
from redrive.errors import Forbidden, InvalidInput, LedgerReadOnly, NotFound
from redrive.ledger.lifecycle import turns

pytestmark = pytest.mark.promise("payload-audited")
RAISED = Outcome(OutcomeKind.RETRYABLE, Category.HANDLER_ERROR, error="KeyError", location="shop.py:3 in job")


@pytest.fixture(params=["sqlite"])
def rig(request, tmp_path) -> Iterator[ConsoleRig]:
    with console_rig(ledger_location(request, tmp_path)) as rig:
        yield rig


def enqueue(rig: ConsoleRig, payload: object, tenant: str = "acme", **options) -> str:
    once = full_policy(max_attempts=1)
    return rig.app.enqueue(
        "job", payload, key=UNIQUE, tenant=tenant, policy=once, allow_unknown=True, **options
    ).delivery_id


def audited(rig: ConsoleRig) -> list[list[str]]:
    entries = (entry for entry in rig.app.audit.export() if entry.action == "delivery.arguments_viewed")
    return [json.loads(entry.after)["deliveries"] for entry in entries]


@pytest.mark.parametrize(
    ("payload", "summary"),
    [
        ({"order": 1234567890, "to": "zoë@example.com"}, 'order=1234567890, to="zoë@example.com"'),
        ({"task": "shop.mail", "args": [7], "kwargs": {"cc": None}, "priority": 0}, "7, cc=null"),
        ({"credentials": ["a", "b"], "user": {"password": "c"}}, 'credentials=***, user={"password": ***}'),
        ("postgres://app:hunter2@db", '"postgres://app:***@db"'),
        ({"body": "x" * 500, "id": 7}, f'body="{"x" * 53}…, id=7'),
        ({"\x1b[2J": "\u202e\n"}, ' [2J=" \\n"'),
        (None, ""),
    ],
)
def test_summary_keeps_identifiers_and_masks_credentials(payload: object, summary: str) -> None:
    assert summarize_arguments(json.dumps(payload).encode()) == summary


@pytest.mark.slow
@pytest.mark.parametrize("rig", ["sqlite", "postgres"], indirect=True)
def test_only_operators_read_arguments_and_only_of_their_tenants_jobs(rig: ConsoleRig) -> None:
    rig.destination("orders")
    small, large = enqueue(rig, {"order": 7}), enqueue(rig, {"api_key": "planted", "body": "é" * 100_000})
    ids, foreign = [small, large, *rig.publish()], enqueue(rig, {"order": 8}, "other")
    with closing(AsgiServer(Api(rig.app), "127.0.0.1", 0, only=True)) as server:
        with Client(server.address, rig.token("al", Role.OPERATOR, ["acme"])) as client:
            summaries = client.operations.arguments(ids)
            with pytest.raises(NotFound):
                client.operations.arguments([small, foreign])
            for invalid in (["nonsense"], [small] * 1001):
                with pytest.raises(InvalidInput):
                    client.operations.arguments(invalid)
        with (
            Client(server.address, rig.token("ev", Role.OPERATOR, event_types=["lease.*"])) as client,
            pytest.raises(NotFound),
        ):
            client.operations.arguments(ids)
        with Client(server.address, rig.token("vi", Role.VIEWER)) as client, pytest.raises(Forbidden):
            client.operations.arguments(ids)
    assert audited(rig) == [list(summaries)] == [[small, large]]
    assert (summaries[small], len(summaries[large]), "planted" in summaries[large]) == ("order=7", MAX_LENGTH, False)


@pytest.mark.slow
def test_console_shows_arguments_on_request_and_audits_each_page(rig: ConsoleRig, monkeypatch) -> None:
    job, browser, viewer = enqueue(rig, {"to": "<i>planted"}), rig.browser(), rig.browser("vi", Role.VIEWER)
    page = browser.get("/deliveries?handler=job").text
    assert "planted" not in page
    assert rig.app.operations.show(job).key not in page
    page = press(browser, page, "Show arguments")
    assert ('to="<i>planted"' in visible(page), "<i>planted" in page) == (True, False)
    assert "planted" in browser.get("/deliveries?state=waiting").text
    for headers in ({"sec-purpose": "prefetch"}, {"redrive-refresh": "1"}):
        assert "planted" not in browser.get("/deliveries", headers=headers).text
    viewer.cookies.set("redrive_arguments", "1")
    page = viewer.get("/deliveries").text
    assert (job in page, "planted" in page) == (True, False)

    def refuse(*args, **kwargs) -> None:
        raise LedgerReadOnly("the database is read-only")

    with monkeypatch.context() as patch:
        patch.setattr("redrive.operations.deliveries.arguments.append_audit", refuse)
        page = browser.get("/deliveries").text
    assert (job in page, "planted" in page) == (True, False)
    assert "planted" not in press(browser, page, "Hide arguments")
    assert audited(rig) == [[job], [job]]


def test_console_has_only_the_columns_that_some_row_fills(rig: ConsoleRig) -> None:
    browser, headings = rig.browser(), []
    for rows, options in enumerate(({}, {"lock": "a", "sequence": "b", "scope": "c", "destination": "d"}), 1):
        enqueue(rig, None, **options)
        page = browser.get("/deliveries").text
        headings.append(set(re.findall(r'scope="col">(.*?)<', page)))
        assert page.count("<td") == rows * len(headings[-1])
    assert headings[1] - headings[0] == {"Lock", "Sequence", "Scope", "Destination"}


@pytest.mark.slow
def test_commands_show_arguments_on_request_and_name_the_sequence(rig: ConsoleRig) -> None:
    job = enqueue(rig, {"order": 7}, sequence="account-3")
    rig.app.ledger.transact_sync(turns.advance)
    rig.work(RAISED)
    pipe = {"REDRIVE_LEDGER": rig.desk.url, "REDRIVE_ENVIRONMENT": "test"}
    terminal = {**pipe, "FORCE_COLOR": "1", "TERM": "xterm", "COLUMNS": "160"}
    for group in ("delivery", "dead"):
        plain = ok(group, "list", env=terminal).out
        assert ("account-3" in plain, "order=7" in plain, rig.app.operations.show(job).key in plain) == (
            True,
            False,
            False,
        )
        assert "order=7" in ok(group, "list", "--arguments", env=terminal).out
        assert ok(group, "list", "--arguments", env=pipe).out.split()[-3:] == ["-", "account-3", "order=7"]
        assert run(group, "list", "--arguments", "-o", "json", env=pipe).error["param"] == "arguments"
        assert "account-3" in ok("show", job, env=pipe).out
    assert audited(rig) == [[job]] * 4
    assert ["DESTINATION" in ok("dead", "count", env=env).out for env in (pipe, terminal)] == [True, False]


@pytest.mark.slow
@pytest.mark.parametrize("message", [None, "'email'"])
def test_a_failure_without_its_message_names_the_setting(rig: ConsoleRig, message: str | None) -> None:
    job, browser = enqueue(rig, None), rig.browser()
    rig.work(replace(RAISED, message=message))
    env = {"REDRIVE_LEDGER": rig.desk.url, "REDRIVE_ENVIRONMENT": "test"}
    texts = [browser.get(path).text for path in (f"/deliveries/{job}", "/errors")]
    texts += [ok(*arguments, env=env).err for arguments in (("show", job), ("dead", "errors"))]
    assert ["store_error_message" in text for text in texts] == [message is None] * 4
    assert rig.app.operations.show(job).policy_version not in texts[0]

"""Bulk actions through the CLI, the REST API and the console."""

import html
import re
from pathlib import Path
from typing import Any

import pytest
from tests.support.bulk_rig import CONFIRM, SLOW, submit
from tests.support.bulk_rig import address as address
from tests.support.bulk_rig import cli as cli
from tests.support.bulk_rig import testbed as testbed
from tests.support.cli_rig import ok, run
from tests.support.console_rig import BUSY, HOUR, INVALID, SECOND, UNSURE, ConsoleRig
from tests.support.fleet_support import execute
from tests.support.waiting import until

from redrive.client import Client
from redrive.console.pages import bulk
from redrive.domain.actor import Role
from redrive.errors import Conflict, Forbidden
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.operations.replays.preview import Selection

pytestmark = pytest.mark.slow


def states(rig: ConsoleRig, ids: list[str]) -> list[str]:
    return [rig.app.operations.show(delivery_id).disposition for delivery_id in ids]


@pytest.mark.usefixtures("cli")
def test_cli_retry_previews_the_deliveries_and_requires_confirmation(testbed: ConsoleRig) -> None:
    ids = testbed.publish(3)
    testbed.work(BUSY)
    hint = ok("replay", "--destination", "crm")
    assert "redrive recover --destination crm" in hint.out + hint.err
    assert re.search(r"is due (now|in \d|\d)", ok("delivery", "retry", ids[0]).out)
    assert ok("delivery", "retry", "--destination", "crm", "-o", "json").json["count"] == 3
    assert run("delivery", "retry", "--destination", "crm", "--reason", "fixed", "-o", "json").error["param"] == "yes"
    assert testbed.work() == 0
    testbed.app.pause(ids[2], reason="checking")
    assert run("delivery", "retry", "--destination", "crm", *CONFIRM).code == 5
    testbed.desk.pass_time(SECOND)
    assert testbed.work() == 2


@pytest.mark.usefixtures("cli")
@pytest.mark.parametrize("command", ["delivery retry", "cancel", "cancel --dead", "replay", "resend"])
def test_bulk_command_that_selects_no_deliveries_is_an_error(command: str) -> None:
    for selection in ((), ("-",), ("--destination", ""), ("@missing.txt",)):
        assert run(*command.split(), *selection, *CONFIRM, "-o", "json", stdin="\n").error["code"] == "invalid_input"


@pytest.mark.usefixtures("cli")
def test_bulk_commands_read_delivery_ids_from_a_file_or_stdin(testbed: ConsoleRig) -> None:
    dead = testbed.publish(3)
    testbed.work(INVALID)
    waiting = testbed.publish(3)
    Path("ids.txt").write_text("\r\n".join(waiting[:2]), encoding="utf-8-sig")
    ok("cancel", "@ids.txt", *CONFIRM)
    assert states(testbed, waiting) == ["cancelled", "cancelled", "waiting"]
    assert ok("replay", "-", "-o", "json", stdin="\n".join(dead)).json["selected"] == 3
    assert run("cancel", "--dead", "-", *CONFIRM, "-o", "json", stdin="\n".join(dead)).error["param"] == "approval"
    ok("dead", "approve-discard", *dead, *CONFIRM, env={"REDRIVE_TOKEN": testbed.token("bob", Role.APPROVER)})
    discarded = ok("cancel", "--dead", "-", *CONFIRM, stdin="\n".join(dead))
    assert "crm: 3" in discarded.out + discarded.err
    assert testbed.app.operations.dead_letters().items == []


@pytest.mark.usefixtures("cli")
def test_resend_reads_ids_from_a_file_and_stdin(testbed: ConsoleRig) -> None:
    ids = testbed.publish(4)
    testbed.work()
    Path("ids.txt").write_text("\n".join(ids[:2]))
    assert ok("resend", "@ids.txt", "-", "-o", "json", stdin=ids[2]).json["selected"] == 3


def test_approval_to_discard_dead_letters_needs_a_second_user_expires_and_covers_only_that_selection(
    testbed: ConsoleRig, address: str
) -> None:
    testbed.publish(3)
    testbed.work(INVALID)
    selection = Selection(DeadLetterFilter(tenant="acme"))
    with (
        Client(address, testbed.token("ann", Role.OPERATOR)) as ann,
        Client(address, testbed.token("bob", Role.APPROVER)) as bob,
    ):

        def assert_refused(client: Client) -> None:
            with pytest.raises(Conflict):
                client.cancel(tenant="acme", dead=True, reason="test data")

        with pytest.raises(Forbidden):
            ann.dead_letters.approve_discard(selection, reason="agreed")
        bob.dead_letters.approve_discard(selection, reason="agreed")
        assert_refused(bob)
        testbed.publish()
        testbed.work(INVALID)
        assert_refused(ann)
        bob.dead_letters.approve_discard(selection, reason="agreed")
        testbed.desk.pass_time(3 * HOUR)
        assert_refused(ann)
        bob.dead_letters.approve_discard(selection, reason="agreed")
        assert ann.cancel(tenant="acme", dead=True, reason="test data").cancelled == 4


def test_acknowledging_is_audited_and_confined_to_the_users_tenants(testbed: ConsoleRig, address: str) -> None:
    testbed.destination("bank", "zoe")
    testbed.publish(2)
    testbed.publish(tenant="zoe")
    testbed.work(INVALID)
    browser = testbed.browser("ann", Role.OPERATOR, ["acme"])
    preview = browser.get("/bulk?action=acknowledge&state=dead&apply=matching", follow_redirects=True)
    submit(browser, preview)
    with Client(address, testbed.token("bob", Role.OPERATOR)) as bob:
        assert bob.dead_letters.acknowledge(Selection(DeadLetterFilter(handler="webhook")), reason="known") == 1
    entries = execute(testbed.app.url, "SELECT actor FROM {s}audit WHERE action = 'dead.acknowledged' ORDER BY audit")
    assert (entries, len(testbed.app.operations.dead_letters().items)) == ([("ann",), ("bob",)], 3)


def test_console_cancels_only_previewed_deliveries_of_its_tenant(testbed: ConsoleRig) -> None:
    testbed.destination("bank", "zoe")
    ids = testbed.publish(2) + testbed.publish(tenant="zoe")
    browser = testbed.browser("ann", Role.OPERATOR, ["acme"])
    assert "seen-count" not in browser.get("/bulk?action=cancel&state=waiting&apply=selected").text
    assert browser.get("/bulk", params={"action": "cancel", "row": ids}).status_code == 404
    preview = browser.get("/bulk?action=cancel&state=waiting&apply=matching")
    testbed.desk.pass_time(SECOND)
    ids += testbed.publish()
    assert submit(browser, preview).status_code == 200
    assert states(testbed, ids) == ["cancelled", "cancelled", "waiting", "waiting"]


def test_console_computes_the_preview_of_a_large_bulk_retry_in_the_background(
    testbed: ConsoleRig, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(bulk, "MAX_INLINE_DELIVERIES", 2)
    testbed.publish(3)
    testbed.work(BUSY)
    browser = testbed.browser("ann", Role.OPERATOR)
    (link,) = re.findall(r'href="(/bulk/retry[^"]*)"', browser.get("/redrives/new?tenant=acme").text)
    url = browser.get(html.unescape(link)).url
    assert "task" in url.params
    until(lambda: "seen-count" in browser.get(url).text)
    assert submit(browser, browser.get(url), rate="50").status_code == 403
    assert "3 moved forward" in submit(browser, browser.get(url)).text


def test_console_replays_selected_dead_letters_and_discards_the_rest_after_approval(testbed: ConsoleRig) -> None:
    ids = testbed.publish(5)
    testbed.work(INVALID)
    ann, bob = testbed.browser("ann", Role.OPERATOR), testbed.browser("bob", Role.APPROVER)
    submit(ann, ann.get("/bulk", params={"action": "replay", "row": ids[:2]}))
    testbed.release()
    assert states(testbed, ids) == ["delivered"] * 2 + ["dead"] * 3
    preview = ann.get("/bulk?action=discard&state=dead&apply=matching")
    assert submit(ann, preview).status_code == 403
    later = testbed.publish()
    testbed.work(INVALID)
    assert submit(bob, submit(bob, bob.get(preview.url))).status_code == 409, "the approver cannot also discard"
    submit(ann, ann.get(preview.url))
    assert [dead_letter.delivery for dead_letter in testbed.app.operations.dead_letters().items] == later


def test_discarding_all_matches_applies_the_same_time_filter_as_the_list(testbed: ConsoleRig) -> None:
    old = testbed.publish()
    testbed.desk.pass_time(2 * HOUR)
    testbed.publish()
    testbed.work(INVALID)
    browser = testbed.browser()
    submit(browser, browser.get("/bulk?action=discard&state=all&since=1h&apply=matching"))
    assert [dead_letter.delivery for dead_letter in testbed.app.operations.dead_letters().items] == old


def test_console_previews_and_discards_only_dead_letters_of_its_tenant(testbed: ConsoleRig) -> None:
    testbed.destination("bank", "zoe")
    testbed.publish(tenant="zoe")
    other_tenant_ids = testbed.publish()
    testbed.work(INVALID)
    browser = testbed.browser("zoe", Role.OPERATOR, ["zoe"])
    preview = browser.get("/bulk?action=discard&state=dead&apply=matching")
    assert ("bank" in preview.text, "crm" in preview.text) == (True, False)
    submit(browser, preview)
    assert [dead_letter.delivery for dead_letter in testbed.app.operations.dead_letters().items] == other_tenant_ids


def test_console_corrects_a_payload(testbed: ConsoleRig) -> None:
    testbed.destination("bank", "zoe")
    (dead,) = testbed.publish(tenant="zoe")
    testbed.work(UNSURE)
    browser, path = testbed.browser("ann", Role.OPERATOR), f"/deliveries/{dead}/correct"
    assert path in browser.get(f"/deliveries/{dead}").text
    assert '{"n":1}' not in html.unescape(browser.get(path).text)
    assert '{"n":1}' in html.unescape(browser.post(path, data={"load": ""}).text)
    assert testbed.app.audit.list(limit=1).items[0].entry.target == dead
    form = {"payload": '{\r\n"n": "</textarea>"}', "reason": "typo"}
    unchecked = browser.post(path, data=form)
    assert (unchecked.status_code, unchecked.text.count("</textarea>")) == (409, 1)
    assert browser.post(path, data={**form, "payload": "{", "allow_in_doubt": "on"}).status_code == 422
    created = browser.post(path, data={**form, "allow_in_doubt": "on"}).url.path.rpartition("/")[2]
    assert testbed.app.operations.payload(created)[1] == b'{\n"n": "</textarea>"}'


@pytest.mark.parametrize("name", ["key", "scope", "tenant", "destination", "handler"])
def test_console_bulk_filter_treats_the_word_all_as_a_name_and_not_a_wildcard(testbed: ConsoleRig, name: str) -> None:
    base_job: dict[str, Any] = {"handler": "export", "key": "one", "policy": SLOW, "allow_unknown": True}
    ids = [testbed.app.enqueue(**job).delivery_id for job in (base_job, {**base_job, "key": "two", name: "all"})]
    browser = testbed.browser()
    submit(browser, browser.get(f"/bulk?action=cancel&state=all&category=all&apply=matching&{name}=all"))
    assert states(testbed, ids) == ["waiting", "cancelled"]


def test_overview_offers_recovery_of_waiting_and_dead_deliveries(testbed: ConsoleRig) -> None:
    testbed.publish(6)
    for is_waiting in (True, True, False):
        testbed.desk.pass_time(HOUR)
        testbed.work(BUSY)
        page = testbed.browser().get("/").text
        assert ("Pause crm" in page, "/recover?" in page, "state=waiting" in page) == (True, True, is_waiting)

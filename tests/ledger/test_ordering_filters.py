"""Showing and selecting deliveries by lock and sequence."""

import html
import re
from collections.abc import Iterator
from contextlib import closing

import pytest
from tests.support.cli_rig import ok, run
from tests.support.console_forms import link, press
from tests.support.console_rig import REFUSED, ConsoleRig, console_rig
from tests.support.policies import full_policy
from tests.support.reads_support import ledger_location

from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role
from redrive.domain.delivery import Disposition
from redrive.errors import InvalidInput
from redrive.health import bounded_queries
from redrive.ledger.lifecycle import turns
from redrive.ledger.queries import builder
from redrive.ledger.queries.criteria import DeadLetterFilter, DeliveryFilter
from redrive.operations.replays.preview import Selection

pytestmark = [pytest.mark.slow, pytest.mark.critical, pytest.mark.promise("search-keyset")]
NAME = "<o> '1' & %"
JOBS = {
    "a": {"sequence": NAME, "on_dead": "block"},
    "b": {"sequence": NAME, "lock": NAME},
    "c": {"sequence": NAME, "tenant": "other"},
    "d": {"sequence": NAME, "tenant": "other"},
    "e": {"lock": 7},
    "f": {"lock": 7},
    "g": {},
}
"""The jobs by key. The fixture dead-letters a, c, e and g."""


@pytest.fixture(params=["sqlite", "postgres"])
def rig(request, tmp_path) -> Iterator[ConsoleRig]:
    with console_rig(ledger_location(request, tmp_path)) as rig:
        for key, options in JOBS.items():
            job = rig.app.enqueue(
                "job", key=key, policy=full_policy(), allow_unknown=True, **{"tenant": "acme", **options}
            )
            rig.ids[key] = job.delivery_id
        rig.app.ledger.transact_sync(turns.advance)
        leases = rig.desk.reserve(len(JOBS))
        assert len(leases) == 4
        for lease in leases:
            rig.desk.end(lease, REFUSED)
        yield rig


def keys(page) -> str:
    return "".join(sorted(item.key for item in page.items))


def cancelled(rig: ConsoleRig) -> str:
    return keys(rig.app.operations.search(DeliveryFilter(dispositions=[Disposition.CANCELLED])))


@pytest.mark.parametrize("small", [1, 2, 5_000])
def test_every_access_path_finds_the_same_deliveries(rig: ConsoleRig, monkeypatch, small: int) -> None:
    monkeypatch.setattr(builder, "_SMALL_SCOPE", small)
    monkeypatch.setattr(builder, "_MEDIUM_SCOPE", small)
    monkeypatch.setattr(bounded_queries, "_CHUNK_ROWS", 2)
    monkeypatch.setattr(bounded_queries, "_TIME_LIMIT_S", 60)
    operations, bounded = rig.app.operations, bounded_queries.BoundedQueries(rig.app.ledger)
    for filters, expected, dead in [
        ({"sequence": NAME}, "abcd", "ac"),
        ({"sequence": NAME, "tenant": "other"}, "cd", "c"),
        ({"lock": NAME}, "b", ""),
        ({"lock": 7}, "ef", "e"),
        ({"lock": 7, "sequence": NAME}, "", ""),
        ({"sequence": "%"}, "", ""),
    ]:
        assert keys(bounded.deliveries(DeliveryFilter(**filters), after=None, limit=9)) == expected
        assert keys(bounded.dead_letters(DeadLetterFilter(**filters), after=None, limit=9)) == dead
        assert bounded.count(DeadLetterFilter(**filters)).count == len(dead)
        assert sum(group.count for group in operations.dead_letter_counts(DeadLetterFilter(**filters))) == len(dead)
        assert rig.app.preview_cancellation(**filters).count == len(expected) - len(dead)


def test_client_selects_only_its_tenants_sequence(rig: ConsoleRig) -> None:
    with (
        closing(AsgiServer(Api(rig.app), "127.0.0.1", 0, only=True)) as server,
        Client(server.address, rig.token("al", Role.ADMIN, ["acme"])) as client,
    ):
        views = client.operations.search(DeliveryFilter(sequence=NAME)).items
        assert [(view.lock, view.sequence) for view in views] == [(NAME, NAME), (None, NAME)]
        assert client.operations.show(rig.ids["b"]) == views[0]
        assert [view.lock for view in client.operations.dead_letters(DeadLetterFilter(lock=7)).items] == ["7"]
        assert client.preview_recovery(lock=7).replay.selected == 1
        plan = client.plans.create(Selection(DeadLetterFilter(sequence=NAME)), reason="fixed")
        assert (plan.selected, plan.selection["sequence"]) == (1, NAME)
        with pytest.raises(InvalidInput):
            client.cancel(handler="job", sequence="", reason="unset variable")
        client.cancel(sequence=NAME, reason="obsolete")
    assert cancelled(rig) == "b"


@pytest.mark.parametrize("rig", ["sqlite"], indirect=True)  # on PostgreSQL, commands do not see the test clock
def test_commands_keep_the_filter(rig: ConsoleRig) -> None:
    env = {"REDRIVE_LEDGER": rig.desk.url, "REDRIVE_ENVIRONMENT": "test"}
    assert [item["key"] for item in ok("delivery", "list", "--lock", "7", "-o", "jsonl", env=env).lines] == ["f", "e"]
    assert ok("dead", "count", "--lock", "7", "-o", "json", env=env).json["total"] == 1
    cancel = ("cancel", "--tenant", "acme", "--reason", "obsolete", "--yes", "--sequence")
    assert run(*cancel, "", env=env).code == 2
    ok(*cancel, NAME, env=env)
    assert cancelled(rig) == "b"


def test_console_forms_keep_the_filter(rig: ConsoleRig) -> None:
    browser = rig.browser()
    page = browser.get("/deliveries", params={"search": f'tenant:acme sequence:"{NAME}"'}).text
    assert [key for key, delivery_id in rig.ids.items() if delivery_id in page] == ["a", "b"]
    assert "<o>" not in page
    assert "sequence=" in link(page, "Recover")
    bulk_form = page.partition('<form id="bulk"')[2].partition("</form>")[0]
    fields = {
        name: html.unescape(value) for name, value in re.findall(r'hidden" name="(\w+)" value="(.*?)"', bulk_form)
    }
    preview = browser.get("/bulk", params={**fields, "apply": "matching", "action": "cancel"}).text
    press(browser, preview, "Cancel", reason="obsolete")
    assert cancelled(rig) == "b"

"""An event that names a destination which will not receive it."""

import shlex
from contextlib import closing
from dataclasses import replace

import psycopg
import pytest
from tests.support.cli_rig import ok

from redrive import DestinationSettings
from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role

pytestmark = [pytest.mark.slow, pytest.mark.promise("unsent-reported")]


@pytest.fixture
def crm(saas):
    settings = DestinationSettings(saas.hooks.url("/crm"), event_types=("invoice.*",), allow_http=True)
    return saas.app.destinations.add("crm", settings, tenant="acme")


def unsent(saas, tenant=None):
    blockers = saas.app.insight.health(tenant=tenant).blockers
    return {blocker.name: (blocker.severity, blocker.waiting.count) for blocker in blockers if blocker.code == "unsent"}


def test_result_and_status_report_it_until_a_backfill_sends_it(saas, crm):
    publications = [saas.publish(destination="crm") for _ in range(2)]
    assert all(publication.created and "order.paid" in publication.warning for publication in publications)
    assert unsent(saas) == unsent(saas, "acme") == {crm.destination_id: ("warning", 2)}
    assert unsent(saas, "zenith") == {}
    assert (saas.publish().warning, unsent(saas)[crm.destination_id][1]) == (None, 2), "it names no destination"

    [blocker] = saas.app.insight.health().blockers
    saas.app.destinations.update(crm.destination_id, replace(crm.settings, event_types=()))
    assert ok(*shlex.split(blocker.command)[1:], "--ledger", saas.url, "-o", "json").json["selected"] == 3
    saas.app.resend(destination=crm.destination_id, backfill=True, reason="subscribed")
    for _ in range(4):
        saas.work(after=30)
    assert (len(saas.received()), unsent(saas)) == (3, {})
    assert saas.publish(destination="crm").warning is None


@pytest.mark.parametrize("saas", ["sqlite"], indirect=True)
def test_customers_choice_or_a_removal_is_no_problem_and_reports_end_after_a_week(saas, crm):
    endpoint = saas.acme.create(saas.hooks.url("/acme"), event_types=["invoice.*"])
    saas.app.destinations.remove(crm.destination_id, reason="replaced")
    token = saas.app.tokens.create("ada", Role.OPERATOR)[0]
    server = AsgiServer(Api(saas.app), "127.0.0.1", 0, only=True)
    with closing(server), Client(server.address, token) as client:
        for destination in (endpoint.id, crm.destination_id):
            assert client.publish(
                "order.paid", {}, event_id=destination, tenant="acme", destination=destination
            ).warning
    assert unsent(saas) == {endpoint.id: ("info", 1), crm.destination_id: ("info", 1)}
    saas.clock.advance("8d")
    assert unsent(saas) == {}


@pytest.mark.parametrize("saas", ["postgres"], indirect=True)
def test_sql_returns_no_deliveries_and_warns_without_aborting_the_transaction(saas, crm):
    notices = []
    with psycopg.connect(saas.url) as conn:
        conn.add_notice_handler(lambda notice: notices.append(notice.severity_nonlocalized))
        query = "SELECT decided, deliveries FROM redrive.publish('order.paid', '{}', '1', 'acme', destination => 'crm')"
        assert conn.execute(query).fetchall() == [("created", [])]
    assert (notices, unsent(saas)) == (["WARNING"], {crm.destination_id: ("warning", 1)})

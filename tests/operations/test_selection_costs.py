"""An operation reads what it selects, with a number of statements that does not depend on the selection's size."""

from functools import partial

import pytest
from benchmarks.support import ledger_fill
from tests.support.page_reads import measure

from redrive import DestinationSettings, Redrive
from redrive.domain.policy import JOBS
from redrive.ledger.postgres.tx import PsycopgTx
from redrive.ledger.queries.criteria import DeadLetterFilter, DeliveryFilter
from redrive.ledger.statements import sql
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.preview import Selection

OTHERS = 2_000
EVENTS = 60
SETTINGS = DestinationSettings("https://example.com/hooks")
pytestmark = pytest.mark.slow


@pytest.fixture
def app(database):
    ledger_fill.prepare(database)
    with Redrive(database) as opened:
        yield opened


def count_statements(action, monkeypatch):
    rows, statements = PsycopgTx.rows, []

    def counted_rows(tx, statement, params=()):
        statements.append(statement)
        return rows(tx, statement, params)

    with monkeypatch.context() as patch:
        patch.setattr(PsycopgTx, "rows", counted_rows)
        action()
    return len(statements)


def test_selections_by_replay_event_id_or_tenant_do_not_look_up_other_deliveries(app):
    app.destinations.add("crm", SETTINGS, tenant="acme")
    (webhook,) = app.publish("order.paid", {}, event_id="order-1", tenant="acme").deliveries
    app.enqueue("mail", {}, key=1, tenant="acme", policy=JOBS, allow_unknown=True)
    ledger_fill.fill(app.url, 3, "bill", dead=True)
    plan = app.plans.create(Selection(DeadLetterFilter(handler="bill")), reason="fixed", pacing=Pacing(canary=0))
    app.releases.start(plan.id)
    ledger_fill.fill(app.url, OTHERS, "other", dead=True)
    ledger_fill.settle(app.url)
    reads = {
        "search by replay": lambda: app.operations.search(DeliveryFilter(redrive=plan.id)),
        "search by event ID": lambda: app.operations.search(DeliveryFilter(event_key="order-1")),
        "resend by event ID": lambda: app.preview_resend(event_id="order-1"),
        "cancel by replay": lambda: app.preview_cancellation(redrive=plan.id),
        "cancel by tenant": lambda: app.preview_cancellation(tenant="acme"),
    }
    pages = {name: measure("blocks_fetched", read) for name, read in reads.items()}
    assert {name: count for name, count in pages.items() if count > OTHERS / 2} == {}
    assert [view.id for view in reads["search by event ID"]().items] == [webhook]


def test_actions_by_event_id_do_not_look_up_the_backlog(app):
    for tenant in ("acme", "globex"):
        app.destinations.add("crm", SETTINGS, tenant=tenant)
        app.publish("order.paid", {}, event_id="order-1", tenant=tenant)
    ledger_fill.fill(app.url, OTHERS, "failed", dead=True)
    ledger_fill.fill(app.url, OTHERS, "waiting")
    ledger_fill.settle(app.url)
    for preview in (app.preview_cancellation, app.preview_retry, app.preview_recovery):
        assert measure("blocks_fetched", partial(preview, event_id="order-1")) < OTHERS / 2, preview.__name__
    assert app.preview_cancellation(event_id="order-1").count == 2


def test_rekey_does_not_fetch_every_plain_payload(database, monkeypatch):
    ledger_fill.prepare(database)
    monkeypatch.setenv("REDRIVE_SECRET_KEY", "any text of 32 characters or more")
    with Redrive(database) as app:
        app.configure_webhooks(secret_keys=["env:REDRIVE_SECRET_KEY"])
        app.destinations.rekey()
        ledger_fill.fill(database, OTHERS, "other", finished=True)
        before = count_statements(app.destinations.rekey, monkeypatch)
        ledger_fill.fill(database, OTHERS, "other", finished=True)
        assert count_statements(app.destinations.rekey, monkeypatch) == before


def test_purge_does_not_read_the_dead_letters_of_other_spans(app):
    ledger_fill.fill(app.url, OTHERS, "other", finished=True)
    ledger_fill.fill(app.url, 5 * OTHERS, "failed", dead=True)
    ledger_fill.settle(app.url)
    scan_span = partial(app.ledger.read_sync, lambda tx: tx.rows(sql("retention_look"), (0, OTHERS, OTHERS)))
    assert measure("tuples_returned", scan_span) < 5 * OTHERS


def test_export_reads_a_page_of_payloads_at_once(app, monkeypatch):
    ledger_fill.fill(app.url, EVENTS, "bill", dead=True)
    exported = []
    assert count_statements(lambda: exported.extend(app.dead_letters.export()), monkeypatch) < EVENTS / 2
    assert len(exported) == EVENTS


@pytest.mark.parametrize("cancelled", [False, True])
def test_backfill_reads_a_page_of_receipts_at_once(app, monkeypatch, cancelled):
    app.destinations.add("old", SETTINGS)
    for number in range(EVENTS):
        app.publish("order.paid", {}, event_id=number)
    if cancelled:  # the attempts then decide whether the receiver has an event
        app.destinations.remove("old", reason="moved")
    app.destinations.add("new", SETTINGS)
    previews = []
    count = count_statements(lambda: previews.append(app.preview_resend(destination="new", backfill=True)), monkeypatch)
    assert count < EVENTS / 2
    assert (previews[0].selected, sum(previews[0].left_out.values())) == ((EVENTS, 0) if cancelled else (0, EVENTS))

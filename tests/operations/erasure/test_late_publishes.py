"""A publish whose transaction commits after its tenant's erasure has finished."""

import psycopg
import pytest
from tests.support.duties import run_duties

from redrive.ledger.stats.duties import DutyKind


@pytest.mark.slow
@pytest.mark.parametrize("saas", ["postgres"], indirect=True)
@pytest.mark.parametrize("delay", [None, "1h"])
def test_late_webhooks_are_deleted_and_a_new_tenant_of_the_name_keeps_its_work(saas, delay):
    saas.acme.create(saas.hooks.url("/old"))
    saas.clock.advance("1m")
    with psycopg.connect(saas.url) as connection:
        saas.app.publish("order.paid", ["private"], event_id="late", tenant="acme", delay=delay, connection=connection)
        assert saas.app.erase_tenant("acme", reason="account closed").state == "done"
    assert not saas.app.publish("order.paid", [], event_id="unsent", tenant="acme").deliveries
    saas.acme.create(saas.hooks.url("/new"))
    (kept,) = saas.publish().deliveries
    saas.work()
    run_duties(saas.app, DutyKind.HOLDS)
    with psycopg.connect(saas.url) as connection:
        assert connection.execute("SELECT count(*) FROM redrive.dead_letter").fetchone() == (0,)
        assert connection.execute("SELECT event_key FROM redrive.event ORDER BY event_seq").fetchall() == [
            ("unsent",),
            ("1",),
        ]
    assert saas.received() == [saas.app.operations.show(kept).id]

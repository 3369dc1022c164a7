"""Ledger retention of removed endpoints."""

import pytest
from tests.support.table_scan import find_text, read_tables

from redrive import ConfigError
from redrive.ledger.tables.retention import RetentionRules


@pytest.mark.slow
def test_removed_endpoint_is_deleted_after_its_period_and_its_last_delivery_only_if_configured(saas):
    def purge(dry_run=False, **rules):
        return saas.app.operations.purge(RetentionRules.parse(rules), actor="ops", dry_run=dry_run).removed_endpoints

    user = "private-user@example.com"
    removed = saas.acme.create(saas.hooks.url("/private-token"), description="private-description", actor=user)
    disabled = saas.acme.create(saas.hooks.url("/disabled"), event_types=["other"])
    saas.publish()
    saas.work()
    saas.acme.disable(disabled)
    saas.acme.disable(removed, actor=user)
    saas.acme.remove(removed, actor=user)
    saas.clock.advance("10d")
    assert purge(delivered="30d", removed_endpoints="7d") == 0
    assert purge(delivered="7d", removed_endpoints="30d") == 0
    assert purge(delivered="7d") == 0
    assert purge(delivered="7d", removed_endpoints="7d", dry_run=True) == 1
    assert len(find_text(read_tables(saas.url), r"private-\w+")) == 3

    assert purge(delivered="7d", removed_endpoints="7d") == 1
    assert find_text(read_tables(saas.url) | {"audit": []}, r"private-\w+") == {}
    assert find_text(read_tables(saas.url), "private-token") == {}
    assert [endpoint.id for endpoint in saas.acme.list()] == [disabled.id]
    assert saas.app.audit.verify().ok


def test_period_of_removed_endpoints_is_refused_if_deliveries_are_kept_forever():
    with pytest.raises(ConfigError):
        RetentionRules.parse({"removed_endpoints": "7d"})

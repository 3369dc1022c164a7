"""The current code takes over the replays, schedules, sweeps and tokens that the first builds with sweeps left."""

import pytest
from tests.compatibility.upgrades import ROUTES, check_upgrade, load_ledger

from redrive import Redrive

pytestmark = [
    pytest.mark.slow,
    pytest.mark.critical,
    pytest.mark.real_migrations,
    pytest.mark.promise("deploy-earlier-ledger", "ledger-copy"),
]


@pytest.mark.parametrize("route", ROUTES)
@pytest.mark.parametrize("version", ["0.3.0+35eea32", "0.4.0", "0.6.0.dev0+1167db8"])
@pytest.mark.full_except("0.3.0+35eea32")
def test_unfinished_replays_schedules_and_sweeps_continue(
    request: pytest.FixtureRequest, version: str, route: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    url, shop_url, before = load_ledger(version, route, request)

    def reconfigured(_: str, cleanup: dict[str, dict[str, object]], **options: object) -> Redrive:
        """Use the copied ledger, and keep sweeping the tables in the SQLite file."""
        policies = {name: {**policy, "database": shop_url} for name, policy in cleanup.items()}
        return Redrive(url, cleanup=policies, **options)

    if url != shop_url:
        monkeypatch.setattr("redrive.Redrive", reconfigured)
    check_upgrade(shop_url, before, monkeypatch)

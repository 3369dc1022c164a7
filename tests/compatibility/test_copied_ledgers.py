"""SQLite ledgers of earlier releases keep their history and finish their work after a copy to PostgreSQL."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.compatibility.upgrades import (
    BASELINE,
    HERE,
    RELEASES,
    check,
    check_upgrade,
    migrate_and_copy,
    restore,
)

from redrive import Redrive

pytestmark = [pytest.mark.real_migrations, pytest.mark.critical, pytest.mark.promise("ledger-copy")]


@pytest.mark.parametrize("release", RELEASES)
@pytest.mark.full
def test_copied_ledger_still_deduplicates_and_completes_its_pending_jobs(
    release: str, tmp_path: Path, database: str
) -> None:
    url, description = restore(HERE / release, tmp_path)
    migrate_and_copy(url, description, database)
    check(release, description, database)


@pytest.mark.slow
def test_replays_schedules_and_sweeps_continue_after_a_ledger_copy(
    tmp_path: Path, database: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    source, description = restore(BASELINE, tmp_path)
    migrate_and_copy(source, description, database)

    def reconfigured(url: str, cleanup: dict[str, dict[str, object]], **options: object) -> Redrive:
        """Use the new ledger, and keep sweeping the tables in the SQLite file."""
        policies = {name: {**policy, "database": url} for name, policy in cleanup.items()}
        return Redrive(database, cleanup=policies, **options)

    monkeypatch.setattr("redrive.Redrive", reconfigured)
    check_upgrade("sqlite", source, monkeypatch)

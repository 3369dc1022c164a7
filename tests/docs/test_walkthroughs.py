"""Each guide runs from top to bottom in an empty directory, and prints the output that it shows."""

import os
import sqlite3
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from tests.support.pages import ROOT
from tests.support.services.brokers import RedisServer
from tests.support.walkthrough import Walkthrough, first_missing_line, walkthrough

from redrive import Redrive

pytestmark = [pytest.mark.slow, pytest.mark.real_migrations]


@pytest.fixture
def reader(tmp_path: Path) -> Iterator[Walkthrough]:
    with walkthrough(tmp_path) as reader:
        yield reader


@pytest.fixture
def broker(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Point ``BROKER_URL`` at an empty Redis, because the guides' queue names are fixed."""
    for name in [name for name in os.environ if name.startswith("CELERY_")]:  # these override Celery's broker
        monkeypatch.delenv(name)
    with RedisServer() as server:
        monkeypatch.setenv("BROKER_URL", server.url)
        yield


@pytest.mark.parametrize("page", ["jobs/tasks", "operate/limits", "operate/python", "sweeps/holds", "sweeps/running"])
def test_guide_prints_the_output_that_it_shows(reader: Walkthrough, page: str) -> None:
    reader.follow(page)


def test_coordination_guide_merges_debounced_jobs_and_stops_the_blocked_sequence(reader: Walkthrough) -> None:
    reader.follow("jobs/coordination")
    assert reader.output.count("reindexed product 9") == 2
    assert "order 2: close" not in reader.output


def test_retry_guide_charges_the_card_once(reader: Walkthrough) -> None:
    reader.follow("jobs/retries")
    assert reader.output.count("charged 4200 cents") == 1
    assert reader.output.count("report 7 failed") == 1


def test_schedule_guide_runs_the_report_once(reader: Walkthrough) -> None:
    reader.follow("jobs/schedules", until="Use an external scheduler")  # tests/jobs/schedules runs that section
    assert reader.output.count("days before 2026-08-21") == 1


def test_webhook_guide_rotates_the_secret_and_changes_the_timeout(reader: Walkthrough) -> None:
    reader.follow("webhooks/sending")
    with Redrive("sqlite:///shop.db") as app:
        settings = app.destinations.get("accounting", tenant="acme").settings
    assert (settings.timeouts.total, len(settings.secrets)) == (60, 2)


@pytest.mark.usefixtures("broker")
def test_queue_guide_ships_the_duplicated_order_once(reader: Walkthrough) -> None:
    reader.follow("brokers/queues")
    assert reader.output.count("shipping 1001") == 1


@pytest.mark.usefixtures("broker")
def test_dead_letter_guide_recovers_and_corrects_the_bullmq_jobs(reader: Walkthrough) -> None:
    reader.follow("brokers/dead-letters", until="Capture Celery tasks")


@pytest.mark.usefixtures("broker")
def test_dead_letter_guide_captures_and_recovers_the_celery_task(reader: Walkthrough) -> None:
    reader.follow("brokers/dead-letters", start="Capture Celery tasks")


def test_archive_guide_restores_the_rows_and_its_task_removes_a_deleted_rows_file(reader: Walkthrough) -> None:
    reader.follow("sweeps/archives")
    attachment = Path("files/1.pdf")
    attachment.parent.mkdir()
    attachment.touch()
    policy = Path("redrive.toml")
    policy.write_text(policy.read_text().replace('"20y"', '"10d"').replace('archive = "30d"\n', ""))
    for command in ("sweep install", "sweep run notes", "worker --burst"):
        reader.enter(f"redrive {command} --app shop:app")
    assert not attachment.exists()


@pytest.mark.critical
def test_upgrade_guide_migrates_a_ledger_of_the_previous_release(reader: Walkthrough) -> None:
    with closing(sqlite3.connect("redrive.db")) as ledger:
        ledger.executescript((ROOT / "tests/compatibility/0.8.0/sqlite.sql").read_text("utf-8"))
    key = Path("secret.key").absolute()
    key.write_text("the key that encrypts the secrets of this shop")
    Path("redrive.toml").write_text(f'secret_keys = ["file:{key}"]')
    reader.follow("operate/upgrading")


@pytest.mark.parametrize(
    ("shown", "missing"),
    [
        ("deleted  2 rows in 5 ms\nkept ...", None),
        ("deleted 3 rows in 5 ms", "deleted 3 rows in 5 ms"),
        ("deleted 2 rows", "deleted 2 rows"),
        ("kept 1 row\ndeleted ...", "deleted ..."),
    ],
)
def test_shown_output_may_differ_only_in_times_and_omissions(shown: str, missing: str | None) -> None:
    assert first_missing_line(shown, "started\ndeleted 2 rows in 1.5 s\nkept 1 row\n") == missing

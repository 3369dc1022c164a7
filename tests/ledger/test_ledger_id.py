"""A ledger's ID: which operations keep it, and which replace it."""

from contextlib import closing

import pytest
from tests.support import stored
from tests.support.copies import copy_of
from tests.support.fleet_support import execute

from redrive import Redrive
from redrive.ledger import opening
from redrive.ledger.tables.ledger_id import read_ledger_id
from redrive.ledger.transfer.copy import copy_ledger

pytestmark = [pytest.mark.slow, pytest.mark.real_migrations]


def ledger_id(url, environment="development"):
    with closing(opening.open_ledger(url, environment)) as ledger:
        return ledger.read_sync(read_ledger_id)


@pytest.mark.critical
def test_ledgers_created_at_the_same_time_have_different_ids(url, tmp_path):
    other_url = f"{url}{'&' if '?' in url else '?'}schema=other" if "postgres" in url else f"sqlite:///{tmp_path}/b.db"
    for each in (url, other_url):
        opening.create(each, "development", lambda: 1_800_000_000_000_000)
    assert ledger_id(url) != ledger_id(other_url)
    assert len(ledger_id(url)) == 32


@pytest.mark.critical
def test_migration_keeps_the_name_under_which_redis_groups_were_claimed(url):
    stored.load("1.0.0rc2.dev0+244cc2f", url)
    ((created_at,),) = execute(url, "SELECT created_at FROM {s}ledger")
    opening.create(url, "development", force=True)
    assert ledger_id(url) == f"development@{created_at}"


def test_new_environment_name_keeps_the_id_and_adoption_replaces_it(url, request):
    opening.create(url, "development")
    original_id = ledger_id(url)
    with Redrive(url, environment="production") as app:
        app.rename_environment("development", reason="first release", force=True)
    assert ledger_id(url, "production") == original_id
    with copy_of(url, request) as copy_url:
        with Redrive(copy_url, environment="staging") as app:
            app.adopt_ledger("production", reason="refresh staging")
        assert ledger_id(copy_url, "staging") != original_id


def test_copy_to_postgresql_keeps_the_id(tmp_path, database):
    source_url = f"sqlite:///{tmp_path}/source.db"
    opening.create(source_url, "development")
    original_id = ledger_id(source_url)
    copy_ledger(source_url, database, environment="development", actor="ada", reason="growth")
    assert ledger_id(database) == original_id

"""The record of installed policies restores from any dump, and never takes one table for another."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from tests.support.ledger_templates import empty_database
from tests.support.services.postgres import PostgresServer
from tests.support.swept_support import HOLDS, POLICY, Swept
from tests.sweeps.archive_support import ARCHIVED, add_notes, end_undo_period, run_sweep, upkeep

from redrive import Redrive
from redrive.sweeps.catalog.policy_records import read_records

pytestmark = [pytest.mark.slow, pytest.mark.critical, pytest.mark.promise("holds-outlive-migrations")]


@contextmanager
def restored(swept: Swept, postgres: PostgresServer, folder: Path, *options: str) -> Iterator[Swept]:
    dump = subprocess.check_output([postgres.bin / "pg_dump", "--format=custom", *options, swept.url], timeout=60)
    with empty_database(postgres) as url:
        restore = [postgres.bin / "pg_restore", "--single-transaction", f"--dbname={url}"]
        subprocess.run(restore, input=dump, check=True, timeout=60)
        copy = Swept.at(url, folder)
        yield copy
        copy.engine.dispose()


def current_names(swept: Swept) -> dict[str, str | None]:
    with swept.engine.begin() as db:
        return dict(read_records(db)[0].current_names)


def test_dump_without_a_swept_table_restores(swept_postgres: Swept, postgres: PostgresServer, tmp_path: Path) -> None:
    swept_postgres.make()
    with (
        swept_postgres.app(notes={**POLICY, "holds": HOLDS}),
        restored(swept_postgres, postgres, tmp_path, "--exclude-table=note") as copy,
    ):
        assert current_names(copy) == {"hold": "public.hold", "note": "public.note"}


def test_oids_of_another_database_match_no_table(swept_postgres: Swept) -> None:
    swept = swept_postgres
    swept.make()
    with swept.app(notes={**POLICY, "holds": HOLDS}) as app:
        swept.do("ALTER TABLE note RENAME TO memo")
        assert current_names(swept)["note"] == "public.memo"
        app.sweeps.install()
        swept.do(
            "UPDATE redrive_policy SET relations = ARRAY[relations[2], relations[1]]"
        )  # as a restore may find them
        assert current_names(swept) == {"hold": "public.hold", "note": "public.memo"}


@pytest.mark.parametrize("change", ["RENAME", "DROP"])
@pytest.mark.parametrize("state", ["restored", "installed_again"])
@pytest.mark.full_except("restored-RENAME")
def test_hold_table_that_vanishes_from_a_restored_database_keeps_its_holds(
    swept_postgres: Swept, postgres: PostgresServer, tmp_path: Path, state: str, change: str
) -> None:
    swept_postgres.make()
    add_notes(swept_postgres, 1, 2)
    with swept_postgres.app(notes=ARCHIVED) as app:
        sweep = run_sweep(app)
    with (
        restored(swept_postgres, postgres, tmp_path) as copy,
        Redrive(copy.ledger, cleanup={"notes": {**ARCHIVED, "database": copy.url}}) as app,
    ):
        if state == "installed_again":
            app.sweeps.install()
        copy.do("INSERT INTO hold VALUES (1, 'acme', 1, NULL)", "DROP TABLE note")
        copy.do("ALTER TABLE hold RENAME TO lawsuit" if change == "RENAME" else "DROP TABLE hold")
        end_undo_period(copy)
        upkeep(app)
        remaining = 2 if state == "restored" else {"RENAME": 1, "DROP": 0}[change]
        assert app.sweeps.show(sweep).archive.records == remaining

"""An erasure redacts the tenant's audit entries without hiding tampering."""

import json
import re
import sqlite3
from pathlib import Path

import psycopg
import pytest
from tests.support.erasure_rig import rig as rig
from tests.support.fleet_support import execute

from redrive.domain.actor import Actor, Role
from redrive.errors import LedgerError
from redrive.ledger.statements import sql

pytestmark = pytest.mark.promise("erasure-audit-chain")
on_sqlite = pytest.mark.parametrize("url", ["sqlite"], indirect=True)
REDACT = "actor = '[erased]', target = '[erased]', reason = NULL, before = NULL, after = NULL"


def write_entries(rig):
    for tenant in ("zenith", "acme", "acme", "zenith"):
        rig.app.audit._refuse(Actor("admin", Role.CUSTOMER, "portal", frozenset({tenant})), "publish", "not allowed")


def tamper(rig, change):
    table = "" if rig.app.url.startswith("sqlite") else " ON {s}audit"
    execute(rig.app.url, f"DROP TRIGGER IF EXISTS audit_no_update{table}")
    execute(rig.app.url, f"UPDATE {{s}}audit SET {change}")


@on_sqlite
def test_saved_checkpoint_passes_and_names_the_redactions_that_it_does_not_cover(rig, tmp_path, monkeypatch):
    write_entries(rig)
    saved = rig.app.audit.checkpoint()
    rig.erase()
    report, entries = rig.app.audit.verify([saved]), list(rig.app.audit.export())
    assert (report.ok, report.redacted, report.new_redactions) == (True, 2, (6,))
    assert [entry.actor for entry in entries[:4]] == ["admin", "[erased]", "[erased]", "admin"]
    assert rig.app.audit.verify(f"{saved}\n{report.checkpoint}").new_redactions == ()
    assert len(rig.app.audit.list().items) == len(entries)

    manual = (Path(__file__).parents[3] / "docs/reference/audit.md").read_text()
    monkeypatch.chdir(tmp_path)
    Path("audit.jsonl").write_text("\n".join(json.dumps(entry.as_dict()) for entry in entries))
    exec(re.search(r"import hashlib.*?(?=```)", manual, re.DOTALL)[0], {})


@on_sqlite
@pytest.mark.parametrize(
    ("entry", "change", "is_before_erasure"),
    [(2, "reason = 'forged'", True), (2, "action = 'forged'", False), (3, "digest = x'00'", False), (4, REDACT, False)],
    ids=["edited-before", "edited-after", "digest", "redacted-without-seal"],
)
def test_tampering_is_still_detected(rig, entry, change, is_before_erasure):
    write_entries(rig)
    if not is_before_erasure:
        rig.erase()
    tamper(rig, f"{change} WHERE audit = {entry}")
    rig.erase()
    assert [problem.entry for problem in rig.app.audit.verify().wrong] == [entry]


@pytest.mark.full_except("sqlite")
def test_database_allows_no_other_change(rig):
    write_entries(rig)
    with pytest.raises((sqlite3.Error, psycopg.Error), match="append-only"):
        execute(rig.app.url, f"UPDATE {{s}}audit SET {REDACT}")
    table = "audit" if rig.app.url.startswith("sqlite") else "{schema}.audit"
    for change in ("reason = 'forged'", "tenant = 'acme'", f"{REDACT}, at = 0"):
        statements = [sql("purge_begin"), f"UPDATE {table} SET {change}"]
        with pytest.raises(LedgerError, match="append-only"):
            rig.app.ledger.transact_sync(lambda tx, now, statements=statements: list(map(tx.run, statements)))


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_entries_of_earlier_releases_are_redacted_or_reported(rig):
    rig.populate("acme", "zenith")
    write_entries(rig)
    neighbour = [entry for entry in rig.app.audit.export() if "zenith" in str(entry)]
    tamper(rig, "tenant = NULL")
    report = rig.erase()
    assert rig.rows_with("acme-private") == []
    assert [entry for entry in rig.app.audit.export() if "zenith" in str(entry)] == neighbour
    assert {remainder.kind: remainder.count for remainder in report.remaining}["unattributed_audit_entries"] == 4
    assert rig.app.audit.verify().ok

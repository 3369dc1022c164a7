"""What is on record of a sweep: enough to prove what it did, and nothing of what the rows said."""

import hashlib
import hmac
import itertools
import re
from typing import Any

import pytest
import sqlalchemy as sa
from tests.support.cleanup_rig import AT, POLICY, SWEEP, Shop, run_worker
from tests.support.cli_rig import ok, run
from tests.support.wording import mentions

from redrive.sweeps.selection.target import describe_violation

pytestmark = pytest.mark.slow

TENANTS = 'tenants = { table = "agency", column = "id" }\n'


def digest(secret: str, rows: Any) -> str:
    """The standard library's HMAC of rows' keys, as docs/reference/sweeps.md says receipts have it."""
    return hmac.new(secret.encode(), ",".join(sorted(map(str, rows))).encode(), "sha256").hexdigest()


@pytest.mark.promise("sweep-receipts")
@pytest.mark.parametrize("extra_toml", ["", 'anonymise = ["body"]\n'])
@pytest.mark.full_except("sqlite-")
def test_deletion_receipts_store_an_hmac_of_the_deleted_row_ids(shop: Shop, extra_toml: str) -> None:
    shop.do("ALTER TABLE note ADD COLUMN body TEXT", "CREATE TABLE line (id INTEGER PRIMARY KEY, note INTEGER)")
    shop.do("CREATE INDEX line_note ON line (note)")
    notes = shop.add("acme", 200, 12)
    shop.do("UPDATE note SET body = 'x'")
    shop.settings(POLICY + extra_toml)
    ok("sweep", "run", "notes", "--at", AT)
    run_worker()
    (receipt,), (sweep,) = shop.rows("redrive_receipt"), shop.rows("redrive_sweep")
    assert receipt.ids == digest(sweep.secret, notes)
    listed = ",".join(sorted(map(str, notes)))
    guesses = [listed, f"{SWEEP}:{listed}", f"acme:{listed}", *map(str, notes)]
    assert receipt.ids not in {hashlib.sha256(text.encode()).hexdigest() for text in guesses}
    assert receipt.ids not in {digest(text, notes) for text in ("", SWEEP, "acme", "notes", sweep.policy_version)}
    ok("sweep", "verify", SWEEP)
    shop.do(f"UPDATE redrive_receipt SET ids = '{digest(sweep.secret, notes[1:])}'")
    assert mentions(run("sweep", "verify", SWEEP).out, "partition 1", "acme", "receipt 1", "changed")


@pytest.mark.promise("sweep-report")
@pytest.mark.full
def test_sweep_report_includes_policy_and_legal_hold_versions_failures_and_duration(shop: Shop) -> None:
    shop.do("CREATE TABLE note_line (id INTEGER PRIMARY KEY, note_id INTEGER)")
    shop.refuse_notes_with_lines()
    shop.do("CREATE INDEX note_line_note ON note_line (note_id)")
    acme, bad = shop.add("acme", 200, 3), shop.add("northgate", 200, 4)
    shop.do("INSERT INTO legal_hold (tenant_id, note_id) VALUES ('acme', -1)")
    shop.do("DELETE FROM redrive_hold_change")  # as if this case had been there before the triggers
    ok("sweep", "install")
    shop.do(f"INSERT INTO note_line VALUES (1, {bad[0]})")
    shop.release(shop.place("acme", acme[0]))
    shop.release(shop.place(None, None))
    shop.place("acme", acme[1])
    ok("sweep", "run", "notes", "--at", AT)
    run_worker()
    report = ok("sweep", "report", SWEEP, "-o", "json").json
    version = report["policy_version"]
    by_tenant = {row["tenant"]: row for row in report["tenants"]}
    assert report["duration_us"] is None, "a dead letter is not done"
    names = ("eligible", "deleted", "held", "failed", "remaining", "policy_version", "hold_version")
    assert [by_tenant["acme"][name] for name in names] == [3, 2, 1, 0, 0, version, 6]
    assert [by_tenant["northgate"][name] for name in names[:5]] == [4, 3, 0, 1, 1]
    table = ok("sweep", "report", SWEEP).out
    assert all(word in table for word in ("FAILED", "HOLD VERSION", "DURATION", version, "in progress"))
    shop.do("DELETE FROM note_line")
    run("replay", by_tenant["northgate"]["delivery"], "--reason", "its lines are gone", "--yes", "--wait", "0s")
    run_worker()
    report = ok("sweep", "report", SWEEP, "-o", "json").json
    assert report["duration_us"] > 0
    assert [(row["failed"], row["hold_version"]) for row in report["tenants"]] == [(0, 6), (0, 2)]
    assert all(row["took_us"] > 0 for row in report["tenants"])
    assert "; took " in ok("sweep", "report", SWEEP).out
    page = shop.folder / "report.html"
    for bad_path in ("/nonexist/report.html", "."):
        result = run("sweep", "report", SWEEP, "--html", bad_path)
        assert (result.code, f"{bad_path} cannot be written" in result.err) == (2, True), result.err
    ok("sweep", "report", SWEEP, "--html", str(page))
    assert '<td role="cell" class="n" data-of="hold version">6</td>' in page.read_text()
    assert all(word in page.read_text() for word in ("<dt>Duration</dt>", version, ">Failed</th>"))


@pytest.mark.full
@pytest.mark.promise("sweep-report")
def test_report_counts_rows_under_legal_hold_for_waiting_and_cancelled_sweeps(shop: Shop) -> None:
    notes = shop.add("acme", 200, 5)
    for note in notes[:2]:
        shop.place("acme", note)
    ok("sweep", "run", "notes", "--at", AT)

    def summary() -> list[Any]:
        report = ok("sweep", "report", SWEEP, "-o", "json").json
        (tenant,) = report["tenants"]
        return [tenant["state"], report["held"], *(tenant[name] for name in ("eligible", "held", "remaining"))]

    assert summary() == ["waiting", 2, 5, 2, 3]
    assert "2 held" in ok("sweep", "report", SWEEP).out
    ok("sweep", "cancel", SWEEP, "--reason", "wait")
    run_worker()
    assert summary() == ["cancelled", 2, 5, 2, 3]


@pytest.mark.promise("sweep-report")
@pytest.mark.full_except("sqlite")
def test_sweep_report_counts_undeleted_rows_when_the_cleanup_policy_is_disabled_mid_sweep(shop: Shop) -> None:
    notes = shop.add("acme", 200, 3)
    shop.place("acme", notes[0])
    ok("sweep", "run", "notes", "--at", AT)
    shop.settings(POLICY + "enabled = false\n")
    run_worker()
    (tenant,) = ok("sweep", "report", SWEEP, "-o", "json").json["tenants"]
    assert [tenant[name] for name in ("state", "eligible", "held", "remaining")] == ["disabled", 3, 1, 2]
    assert mentions(ok("show", SWEEP).out, "ended", "switched off", "1 partition")
    page = shop.folder / "report.html"
    ok("sweep", "report", SWEEP, "--html", str(page))
    assert mentions(page.read_text(), "0 of 1", "disabled")
    shop.settings(POLICY.replace('"note"', '"legal_hold"').replace("created_at", "released_at"))
    (tenant,) = ok("sweep", "report", SWEEP, "-o", "json").json["tenants"]
    assert (tenant["eligible"], "not counted" in tenant["problem"]) == (0, True)


@pytest.mark.promise("sweep-receipts")
@pytest.mark.full
def test_sweep_verify_detects_deleted_per_tenant_progress_records(shop: Shop) -> None:
    for tenant, count in (("acme", 5), ("banks", 2), ("quay", 3)):
        shop.add(tenant, 200, count)
    ok("sweep", "run", "notes", "--at", AT)
    run_worker()
    assert ok("sweep", "verify", SWEEP, "-o", "json").json["deleted"] == 10
    shop.do("DELETE FROM redrive_partition WHERE tenant = 'quay'")
    partition, receipts = run("sweep", "verify", SWEEP, "-o", "json").json["problems"]
    assert mentions(partition, "partition 3", "missing")
    assert mentions(receipts, "receipts", "missing", "1", "3")
    shop.do("DELETE FROM redrive_partition WHERE tenant = 'acme'", "DELETE FROM redrive_receipt")
    problems = run("sweep", "verify", SWEEP, "-o", "json").json["problems"]
    assert [problems[0], problems[-1]] == ["partition 1 is missing", "partition 3 is missing"]


@pytest.mark.promise("sweep-no-ops")
@pytest.mark.full
def test_sweep_report_distinguishes_a_deleted_tenant_from_a_tenant_without_rows(shop: Shop) -> None:
    shop.do("CREATE TABLE agency (id VARCHAR(40) PRIMARY KEY)", "INSERT INTO agency VALUES ('left'), ('quiet')")
    shop.settings(POLICY + TENANTS)
    shop.add("left", 200, 2)
    shop.add("quiet", 200, 2)
    ok("sweep", "run", "notes", "--at", AT)
    shop.do("DELETE FROM note", "DELETE FROM agency WHERE id = 'left'")
    run_worker()
    report = ok("sweep", "report", SWEEP, "-o", "json").json
    assert {row["tenant"]: row["state"] for row in report["tenants"]} == {"left": "gone", "quiet": "empty"}
    deliveries = ok("delivery", "list", "-o", "json").json["items"]
    assert {(delivery["disposition"], delivery["attempt"]) for delivery in deliveries} == {("no_op", 1)}


@pytest.mark.promise("sweep-tells-nothing-of-rows")
@pytest.mark.parametrize("url", ["postgres"], indirect=True)
def test_constraint_violation_is_described_without_the_rows_key(shop: Shop) -> None:
    shop.do("CREATE TABLE parent (id INTEGER PRIMARY KEY)", "CREATE TABLE child (id INTEGER REFERENCES parent)")
    shop.do("INSERT INTO parent VALUES (7070001)", "INSERT INTO child VALUES (7070001)")
    with pytest.raises(sa.exc.IntegrityError, match="7070001") as error:
        shop.do("DELETE FROM parent")
    description = describe_violation(error.value) or ""
    assert ("child_id_fkey" in description, "7070001" in description) == (True, False)


@pytest.mark.promise("sweep-tells-nothing-of-rows")
def test_sweep_stores_no_row_data_credentials_or_urls(shop: Shop, monkeypatch: pytest.MonkeyPatch) -> None:
    app_tables = {"note", "note_line", "legal_hold"}
    shop.do("ALTER TABLE note ADD COLUMN body TEXT", "ALTER TABLE legal_hold ADD COLUMN reason TEXT")
    shop.do("CREATE TABLE note_line (id INTEGER PRIMARY KEY, body TEXT, note_id INTEGER)")
    shop.refuse_notes_with_lines()
    shop.do("CREATE INDEX note_line_note ON note_line (note_id)")
    with shop.engine.begin() as db:
        insert = sa.text("INSERT INTO note VALUES (:id, :tenant, '2020-01-01 00:00:00+00:00', 'planted-body')")
        db.execute(insert, [{"id": 7070001 + n, "tenant": ("acme", "northgate")[n % 2]} for n in range(8)])
    shop.do("INSERT INTO note_line VALUES (1, 'planted-line', 7070002)")
    shop.do("INSERT INTO legal_hold (id, tenant_id, note_id, reason) VALUES (1, 'acme', 7070003, 'planted-reason')")
    monkeypatch.setenv("SHOP_DATABASE", shop.url.replace("postgres@", "postgres:planted-password@"))
    shop.settings(POLICY + 'database = "env:SHOP_DATABASE"\n')
    ok("sweep", "run", "notes", "--at", AT)
    run_worker()
    states = {row["tenant"]: row["state"] for row in ok("sweep", "report", SWEEP, "-o", "json").json["tenants"]}
    assert states == {"acme": "done", "northgate": "dead"}
    contents: dict[str, str] = {}
    inspector = sa.inspect(shop.engine)
    for schema in {*inspector.get_schema_names()} - {"information_schema"}:
        for table in {*inspector.get_table_names(schema)} - app_tables:
            with shop.engine.begin() as db:
                rows = db.execute(sa.select(sa.text("*")).select_from(sa.table(table, schema=schema))).all()
            contents[table] = " ".join(
                value.decode("latin-1") if isinstance(value, bytes) else str(value)
                for value in itertools.chain.from_iterable(rows)
            )
    assert {"delivery", "audit", "redrive_sweep", "redrive_partition", "redrive_receipt"} <= set(contents)
    assert SWEEP in contents["redrive_partition"]
    # A row's key counts only as a whole number: timestamps and digests can contain the same digits.
    forbidden = re.compile(r"planted|(?<![0-9a-f])707000\d(?![0-9a-f])|://|SHOP_DATABASE")
    assert {table: text for table, text in contents.items() if forbidden.search(text)} == {}

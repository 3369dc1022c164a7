"""Legal holds as applications have them: whatever their columns are like, no row goes that a case may still hold."""

import pytest
from tests.support.swept_support import HOLDS, POLICY, Swept
from tests.support.wording import mentions

from redrive import Redrive
from redrive.errors import ConfigError

pytestmark = pytest.mark.slow


@pytest.mark.promise("sweep-keeps-what-is-held")
@pytest.mark.full_except("postgres")
def test_legal_hold_is_released_only_by_a_true_flag_or_a_past_time(swept: Swept) -> None:
    cases = [
        ("BOOLEAN DEFAULT false NOT NULL", "false", True),
        ("BOOLEAN", "NULL", True),
        ("BOOLEAN", "true", False),
        ("TIMESTAMP", "'2999-01-01 00:00:00'", True),
        ("TIMESTAMP", "'2020-01-01 00:00:00'", False),
        ("TIMESTAMP DEFAULT '9999-12-31' NOT NULL", "'9999-12-31'", True),
        ("TIMESTAMP NOT NULL", "'0001-01-01 00:00:00'", True),  # the time that Go has where there is none
        ("DATE", "CURRENT_DATE", True),  # it may be the day's last moment
        ("DATE", "'2020-01-01'", False),
    ]
    if swept.engine.name == "sqlite":
        cases += [("TEXT", "'no'", True), ("TEXT", "'2020'", True), ("", "0", True), ("INTEGER", "1", False)]
    else:
        cases += [("TIMESTAMPTZ", "'infinity'", True), ("TIMESTAMPTZ", "now()", False)]
    policies = {}
    for number, (released, value, _) in enumerate(cases):
        note, hold = f"note{number}", f"hold{number}"
        swept.make(released, note, hold)
        swept.do(
            f"INSERT INTO {note} VALUES (1, 'acme', '2020-01-01'), (2, 'acme', '2020-01-01')",
            f"INSERT INTO {hold} VALUES (1, 'acme', 1, {value})",
        )
        policies[note] = {**POLICY, "table": note, "holds": {**HOLDS, "table": hold}}
    swept.sweep(**policies)
    remaining = {f"{released} {value}": swept.notes(f"note{n}") for n, (released, value, _) in enumerate(cases)}
    assert remaining == {f"{released} {value}": [1] if holds else [] for released, value, holds in cases}


@pytest.mark.promise("sweep-keeps-what-is-held")
@pytest.mark.parametrize(
    ("unit", "old", "future"),
    [
        ("s", 1_600_000_000, 32_503_680_000),
        ("ms", 1_600_000_000_000, 1_900_000_000),  # which counts in seconds, by a mistake: no millisecond of 1970
    ],
)
@pytest.mark.full_except("postgres-s-1600000000-32503680000")
def test_numeric_legal_hold_release_times_use_the_unit_of_the_age_column(
    swept: Swept, unit: str, old: int, future: int
) -> None:
    swept.make("BIGINT")
    swept.do(
        "DROP INDEX note_age",
        "ALTER TABLE note DROP COLUMN at",
        f"ALTER TABLE note ADD COLUMN at BIGINT DEFAULT {old} NOT NULL",
        "CREATE INDEX note_age ON note (tenant, at, id)",
        "INSERT INTO note (id, tenant) VALUES (1, 'acme'), (2, 'acme'), (3, 'acme')",
        f"INSERT INTO hold VALUES (1, 'acme', 1, 0), (2, 'acme', 2, {future}), (3, 'acme', 3, {old})",
    )
    swept.sweep(notes={**POLICY, "unit": unit, "holds": HOLDS})
    assert swept.notes() == [1, 2]


@pytest.mark.promise("sweep-fails-closed")
def test_policies_on_one_table_cannot_use_different_tenant_columns_for_legal_holds(swept: Swept) -> None:
    swept.make()
    swept.do(
        "ALTER TABLE note ADD COLUMN client TEXT",
        "INSERT INTO note (id, tenant, at, client) VALUES (1, 'acme', '2020-01-01', 'zoe')",
        "INSERT INTO hold VALUES (1, 'zoe', 1, NULL)",
    )
    client_policy = {**POLICY, "tenant": "client", "holds": HOLDS}
    with (
        swept.app(notes={**POLICY, "holds": False}, clients=client_policy) as app,
        pytest.raises(ConfigError, match=r"only one .*tenant"),
    ):
        app.sweeps.run("notes")
    assert swept.notes() == [1]


@pytest.mark.promise("sweep-fails-closed", "retention-check")
@pytest.mark.full_except("postgres")
def test_policy_check_detects_a_broken_legal_hold_setup_by_inserting_a_trial_hold(swept: Swept) -> None:
    swept.make("TIMESTAMP DEFAULT CURRENT_TIMESTAMP")  # it closes each new case
    swept.do("INSERT INTO note VALUES (1, 'acme', '2020-01-01')")
    with swept.app(notes={**POLICY, "holds": HOLDS}) as app:
        (blocker,) = [finding for finding in app.sweeps.rehearse()[0].findings if finding.stops]
        assert "not protect" in blocker.what
        with pytest.raises(ConfigError, match="not protect"):
            app.sweeps.run("notes")
    assert swept.count("hold") == 0, "it is taken back"


@pytest.mark.promise("retention-check")
@pytest.mark.full_except("postgres")
def test_policy_check_fills_required_columns_of_its_trial_legal_hold_from_an_existing_row(swept: Swept) -> None:
    swept.make()
    swept.do(
        "ALTER TABLE hold ADD COLUMN court INTEGER NOT NULL DEFAULT 0",
        "CREATE TABLE legal_case (id INTEGER PRIMARY KEY)",
        "DROP TABLE hold",
        f"CREATE TABLE hold (id INTEGER PRIMARY KEY NOT NULL, tenant VARCHAR(40) NOT NULL, note INTEGER NOT NULL, "
        f"reason VARCHAR(9) NOT NULL, since {swept.time} NOT NULL, legal_case INTEGER NOT NULL REFERENCES legal_case, "
        f"released {swept.time})",
        "CREATE INDEX hold_note ON hold (note)",
        "INSERT INTO note VALUES (1, 'acme', '2020-01-01'), (2, 'acme', '2020-01-01')",
    )
    with swept.app(notes={**POLICY, "holds": HOLDS}) as app:
        (finding,) = app.sweeps.rehearse()[0].findings
        assert (finding.stops, "trial hold" in finding.what) == (False, True)
        swept.do(
            "INSERT INTO legal_case VALUES (7)", "INSERT INTO hold VALUES (1, 'acme', 1, 'x', '2020-01-01', 7, NULL)"
        )
        assert app.sweeps.rehearse()[0].findings == ()


@pytest.mark.promise("retention-check")
def test_text_column_is_rejected_as_the_release_marker_of_a_legal_hold(swept_postgres: Swept) -> None:
    swept = swept_postgres
    swept.make()
    swept.do("ALTER TABLE hold ALTER released TYPE text")
    with swept.app(notes={**POLICY, "holds": HOLDS}) as app:
        (finding,) = app.sweeps.check()
        assert mentions(finding.what, "hold.released cannot", "TEXT")


@pytest.mark.promise("sweep-fails-closed")
def test_nothing_is_deleted_when_row_level_security_hides_legal_holds(swept_postgres: Swept) -> None:
    swept = swept_postgres
    swept.make()
    swept.do(
        "INSERT INTO note VALUES (1, 'acme', '2020-01-01'), (2, 'acme', '2020-01-01')",
        "INSERT INTO hold VALUES (1, 'acme', 1)",
    )
    policy = {**POLICY, "holds": HOLDS}
    with swept.app(notes=policy) as app:
        app.sweeps.run("notes")
    role = "pg_read_all_stats"  # a role of every version that nobody logs in as
    swept.do(
        f"GRANT USAGE ON SCHEMA public, redrive_cleanup TO {role}",
        f"GRANT ALL ON ALL TABLES IN SCHEMA public, redrive_cleanup TO {role}",
        "ALTER TABLE hold ENABLE ROW LEVEL SECURITY",
    )
    url = f"{swept.url}{'&' if '?' in swept.url else '?'}options=-c%20role%3D{role}"
    with Redrive(swept.ledger, cleanup={"notes": {**policy, "database": url}}) as app:
        app.run(burst=True)
        assert swept.notes() == [1, 2]
        (blocker,) = [finding for finding in app.sweeps.check() if finding.stops]
        assert "row-level security" in blocker.what


@pytest.mark.promise("sweep-keeps-what-is-held")
@pytest.mark.full_except("postgres")
def test_legal_holds_match_case_insensitive_keys_and_tenants(swept: Swept) -> None:
    kind = "TEXT COLLATE NOCASE" if swept.engine.name == "sqlite" else "CITEXT"
    if kind == "CITEXT":
        swept.do("CREATE EXTENSION citext")
    swept.do(
        f"CREATE TABLE note (id {kind} PRIMARY KEY, tenant {kind} NOT NULL, at {swept.time} NOT NULL)",
        "CREATE INDEX note_age ON note (tenant, at, id)",
        f"CREATE TABLE hold (tenant TEXT, note {'TEXT' if kind != 'CITEXT' else kind}, released {swept.time})",
        "CREATE INDEX hold_note ON hold (note)",
        "INSERT INTO note VALUES ('Doc-1', 'Acme', '2020-01-01'), ('Doc-2', 'Acme', '2020-01-01')",
        "INSERT INTO note VALUES ('Doc-3', 'Other', '2020-01-01')",
        "INSERT INTO hold VALUES ('acme', 'doc-1', NULL), ('OTHER', NULL, NULL)",
    )
    assert swept.sweep(notes={**POLICY, "holds": HOLDS}) == {"Acme": "done", "Other": "held"}
    assert swept.notes() == ["Doc-1", "Doc-3"]


@pytest.mark.promise("sweep-keeps-what-is-held", "retention-check")
@pytest.mark.full_except("sqlite")
def test_tables_and_columns_may_have_capitals(swept: Swept) -> None:
    swept.do(
        'CREATE TABLE "Note" (id INTEGER PRIMARY KEY, "tenantId" VARCHAR(40) NOT NULL, '
        f'"createdAt" {swept.time} NOT NULL)',
        f'CREATE TABLE "LegalHold" ("tenantId" VARCHAR(40), "noteId" INTEGER, "releasedAt" {swept.time})',
        """INSERT INTO "Note" VALUES (1, 'acme', '2020-01-01'), (2, 'acme', '2020-01-01')""",
        """INSERT INTO "LegalHold" VALUES ('acme', 1, NULL)""",
    )
    holds = {"table": "LegalHold", "object": "noteId", "tenant": "tenantId", "released": "releasedAt"}
    policy = {"table": "Note", "tenant": "tenantId", "age": "createdAt", "keep": "180d", "holds": holds}
    hints = swept.findings(notes=policy).values()
    swept.do(*(str(hint).partition(": ")[2] for hint in hints))
    swept.sweep(notes=policy)
    assert swept.notes("Note") == [1]


@pytest.mark.promise("retention-check")
def test_view_is_rejected_as_a_legal_hold_table(swept: Swept) -> None:
    swept.make()
    swept.do("CREATE VIEW open_hold AS SELECT * FROM hold")
    with pytest.raises(ConfigError, match="open_hold is a view"):
        swept.findings(notes={**POLICY, "holds": {**HOLDS, "table": "open_hold"}})


@pytest.mark.promise("sweep-fails-closed")
def test_nondeterministic_collations_and_mismatched_key_types_are_refused(swept_postgres: Swept) -> None:
    swept_postgres.make()
    swept_postgres.do(
        "CREATE COLLATION loose (provider = icu, locale = 'und-u-ks-level1', deterministic = false)",
        "ALTER TABLE hold ALTER tenant TYPE text COLLATE loose",
    )
    (error,) = swept_postgres.findings(notes={**POLICY, "holds": HOLDS})
    assert mentions(error, "hold.tenant cannot", "collation")
    swept_postgres.do("CREATE EXTENSION citext", "ALTER TABLE note ALTER id TYPE citext")
    (error,) = swept_postgres.findings(notes={**POLICY, "holds": HOLDS})
    assert error.startswith("hold.note and note.id")


@pytest.mark.promise("retention-check")
@pytest.mark.full
def test_policies_may_share_a_legal_hold_table_with_and_without_its_tenant_column(swept: Swept) -> None:
    swept.make()
    swept.do(
        "INSERT INTO note VALUES (1, 'acme', '2020-01-01'), (2, 'acme', '2020-01-01')",
        "INSERT INTO hold VALUES (1, 'acme', 1, NULL)",
    )
    untenanted_holds = {name: column for name, column in HOLDS.items() if name != "tenant"}
    policies = {"one": {**POLICY, "holds": HOLDS}, "two": {**POLICY, "holds": untenanted_holds}}
    assert swept.findings(**policies) == {}
    swept.sweep(**policies)
    assert swept.notes() == [1]


@pytest.mark.promise("retention-check")
@pytest.mark.full_except("sqlite")
def test_policy_check_reports_active_legal_holds_that_match_no_row(swept: Swept) -> None:
    swept.make(released=swept.time)
    swept.do("INSERT INTO note VALUES (1, '17', '2020-01-01')", "INSERT INTO hold VALUES (1, 'acme', 1, NULL)")
    (hint,) = swept.findings(notes={**POLICY, "holds": HOLDS}).values()
    assert "hold.tenant and note.tenant" in str(hint)
    swept.do("INSERT INTO note VALUES (2, 'acme', '2020-01-01')")  # so the case may be about something else's number 1
    assert swept.findings(notes={**POLICY, "holds": HOLDS}) == {}
    swept.do("UPDATE hold SET note = 170001")  # the number that people know the note by
    with swept.app(notes={**POLICY, "holds": HOLDS}) as app:
        assert [(finding.stops, "no open hold" in finding.what) for finding in app.sweeps.check()] == [(False, True)]
    swept.do("UPDATE hold SET released = '2020-01-01'")
    with swept.app(notes={**POLICY, "holds": HOLDS}) as app:
        assert [finding.what for finding in app.sweeps.check() if "case" in finding.what] == []


@pytest.mark.promise("retention-check")
def test_policy_check_reports_a_trigger_that_silently_drops_inserts_into_the_legal_hold_table(swept: Swept) -> None:
    swept.make()
    swept.do("INSERT INTO note VALUES (1, 'acme', '2020-01-01')")
    if swept.engine.name == "sqlite":
        swept.do("CREATE TRIGGER never BEFORE INSERT ON hold BEGIN SELECT RAISE(IGNORE); END")
    else:
        swept.do(
            "CREATE FUNCTION never() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'",
            "CREATE TRIGGER never BEFORE INSERT ON hold FOR EACH ROW EXECUTE FUNCTION never()",
        )
    with swept.app(notes={**POLICY, "holds": HOLDS}) as app:
        messages = [finding.what for finding in app.sweeps.rehearse()[0].findings if "trial" in finding.what]
    assert ["added no row" in message for message in messages] == [True]

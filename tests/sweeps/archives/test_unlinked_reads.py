"""A policy whose ``where`` reads an archived table needs a reference, or it would delete what a restore needs."""

import json
import re
import tomllib
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from tests.alerts.rig import survey_after
from tests.support.cli_rig import ok
from tests.support.swept_support import Swept
from tests.sweeps.archive_support import AT, end_undo_period, run_sweep, upkeep

from redrive import Redrive
from redrive.errors import ConfigError
from redrive.sweeps.catalog.read_tables import tables_read_by
from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.catalog.schema import read_schema
from redrive.sweeps.deletion import removal
from redrive.sweeps.policies.options import build
from redrive.testing.clock import Clock

OPTIONS = {"tenant": False, "age": "at", "keep": "1y", "holds": False}
UNUSED = "NOT EXISTS (SELECT 1 FROM conversations WHERE contact_id = contacts.id)"
CONVERSATIONS = OPTIONS | {"table": "conversations", "archive": "30d"}
CONTACTS = OPTIONS | {"table": "contacts", "where": UNUSED}
DECLARATION = 'references = ["conversations.contact_id -> contacts"]'


@pytest.fixture(autouse=True)
def _tables(swept: Swept) -> None:
    """Contact 1 has an expired conversation, contact 2 has a recent one, and contact 3 is unused."""
    swept.do(
        f"CREATE TABLE contacts (id INTEGER PRIMARY KEY, at {swept.time}, conversations INTEGER)",
        f"CREATE TABLE conversations (id INTEGER PRIMARY KEY, at {swept.time}, contact_id INTEGER)",
        "CREATE INDEX conversations_contact ON conversations (contact_id)",
        "INSERT INTO contacts (id, at) VALUES (1, '2001-01-01'), (2, '2001-01-01'), (3, '2001-01-01')",
        "INSERT INTO conversations VALUES (1, '2001-01-01', 1), (2, '2999-01-01', 2)",
    )


def status(app: Redrive) -> dict[str, str]:
    return {blocker.severity: blocker.summary for blocker in app.insight.health().blockers if blocker.scope == "policy"}


@pytest.mark.slow
@pytest.mark.parametrize(("option", "kept"), [("references", [1, 2]), ("not_references", [2])])
@pytest.mark.full_except("sqlite-references-kept0", "postgres-references-kept0", "sqlite-not_references-kept1")
def test_policy_is_refused_until_the_reference_is_declared_or_dismissed(
    swept: Swept, option: str, kept: list[int]
) -> None:
    with swept.app(conversations=CONVERSATIONS, contacts=CONTACTS) as app:
        assert [finding.stops for finding in app.sweeps.check("contacts") if DECLARATION in str(finding.hint)] == [
            False
        ]
        archived = run_sweep(app, "conversations")
        (error,) = (finding.what for finding in app.sweeps.check("contacts") if finding.stops)
        with pytest.raises(ConfigError):
            app.sweeps.run("contacts")
        assert error in status(app)["warning"]
        app.enqueue("sweep", {"policy": "contacts"})
        app.run(burst=True)
        assert error in status(app)["incident"]
        assert swept.notes("contacts") == [1, 2, 3]

    (line,) = re.findall(rf"\b{option} = \[.*?\]", error)
    with swept.app(conversations=CONVERSATIONS, contacts=CONTACTS | tomllib.loads(line)) as app:
        run_sweep(app, "contacts")
        assert swept.notes("contacts") == kept
        if option == "references":
            app.sweeps.restore(archived, reason="mistake")
            assert swept.notes("conversations") == [1, 2]


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_policy_runs_again_once_the_archive_is_empty(swept: Swept) -> None:
    with swept.app(conversations=CONVERSATIONS, contacts=CONTACTS) as app:
        run_sweep(app, "conversations")
        end_undo_period(swept)
        upkeep(app)
        run_sweep(app, "contacts")
    assert swept.notes("contacts") == [2]


@pytest.mark.slow
@pytest.mark.parametrize("is_scheduled", [False, True])
@pytest.mark.full_except("sqlite-False", "postgres-True")
def test_running_sweep_stops_when_the_archive_gets_its_first_row(swept: Swept, is_scheduled: bool) -> None:
    clock = Clock()
    with swept.app(clock, conversations=CONVERSATIONS, contacts=CONTACTS) as app:
        app.sweeps.run("contacts", AT)
        if is_scheduled:
            with app.sweeps._outcomes.starting(app.sweeps.policy("contacts"), int(AT.timestamp() * 1e6)):
                pass
        archive_conversations(swept)
        app.run(burst=True)
        clock.advance("3m")
        upkeep(app)
        clock.advance("3m")
        assert DECLARATION in status(app)["incident" if is_scheduled else "warning"]
    assert swept.notes("contacts") == [1, 2, 3]


def archive_conversations(swept: Swept) -> None:
    """Archive the expired conversation through another ledger, whose worker leaves the application's jobs alone."""
    cleanup = {"conversations": CONVERSATIONS | {"database": swept.url}}
    with Redrive(f"{swept.ledger}.other", cleanup=cleanup) as other:
        other.init()
        run_sweep(other, "conversations")


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.parametrize("swept", ["postgres"], indirect=True)
def test_batch_is_rolled_back_if_rows_are_archived_concurrently(swept: Swept, monkeypatch: pytest.MonkeyPatch) -> None:
    remove = removal._remove

    def archive_first(*arguments: Any) -> removal.RemovedRows:
        monkeypatch.undo()
        with ThreadPoolExecutor() as pool:
            pool.submit(archive_conversations, swept).result()
        return remove(*arguments)

    with swept.app(conversations=CONVERSATIONS, contacts=CONTACTS) as app:
        app.sweeps.run("contacts")
        monkeypatch.setattr(removal, "_remove", archive_first)
        app.run(burst=True)
    assert (swept.notes("conversations"), swept.notes("contacts")) == ([2], [1, 2, 3])


def test_tables_are_found_in_subqueries_and_views_but_not_in_text(swept: Swept) -> None:
    swept.do("CREATE VIEW used AS SELECT contact_id FROM conversations", "CREATE VIEW busy AS SELECT * FROM used")
    cases = {
        UNUSED: {"conversations"},
        "id NOT IN (SELECT contact_id FROM busy)": {"conversations"},
        "(SELECT count(*) FROM CONVERSATIONS) = 0": {"conversations"},
        "id < (SELECT max(id) FROM contacts)": {"contacts"},
        "contacts.conversations = 0 AND 'a' LIKE '% FROM conversations :a' -- FROM conversations": set(),
    }
    if swept.url.startswith("postgres"):
        swept.do(
            "CREATE MATERIALIZED VIEW snapshot AS SELECT * FROM busy",
            "CREATE FUNCTION is_used(who contacts) RETURNS boolean LANGUAGE plpgsql"
            " AS 'BEGIN RETURN who.id IN (SELECT * FROM busy); END'",
            "CREATE TABLE events (at timestamptz) PARTITION BY RANGE (at)",
            "CREATE TABLE old_events PARTITION OF events FOR VALUES FROM (MINVALUE) TO ('2010-01-01')",
        )
        cases |= {
            "id IN (SELECT * FROM snapshot)": {"snapshot", "conversations"},
            "NOT is_used(contacts)": {"conversations"},
            "NOT EXISTS (SELECT FROM events WHERE at > now())": {"events"},
        }
    with swept.engine.begin() as db:
        assert {sql: tables_read_by(SchemaCatalog(db), "contacts", sql) for sql in cases} == cases


def test_only_references_that_protect_the_archive_count_as_known(swept: Swept) -> None:
    swept.do(
        "CREATE TABLE messages (id INTEGER PRIMARY KEY, thread INTEGER REFERENCES conversations)",
        "CREATE TABLE calls (id INTEGER PRIMARY KEY, caller INTEGER REFERENCES contacts, contact_id INTEGER)",
    )
    joined = "NOT EXISTS (SELECT 1 FROM messages JOIN conversations c ON c.id = thread WHERE contact_id = contacts.id)"
    called = "id NOT IN (SELECT contact_id FROM calls)"
    cases: list[tuple[dict[str, Any], list[str]]] = [
        ({"where": joined}, ["conversations", "messages"]),
        ({"where": joined} | tomllib.loads(DECLARATION), []),
        ({"children": [{"table": "conversations", "column": "contact_id"}]}, []),
        ({"not_references": ["conversations.contact_id"]}, ["conversations"]),
        ({"anonymise": ["conversations"]}, []),
        ({"where": called}, ["calls"]),
        ({"where": called, "not_references": ["calls.contact_id"]}, []),
        ({"where": "id < (SELECT max(id) FROM contacts)"}, ["contacts"]),
        (
            {"where": "true", "age": "(SELECT max(at) FROM conversations WHERE contact_id = contacts.id)"},
            ["conversations"],
        ),
    ]
    with swept.engine.begin() as db:
        for options, expected in cases:
            graph = read_schema(db, build("contacts", **CONTACTS | options))
            assert [read.table for read in graph.unlinked_reads] == expected, options


@pytest.mark.slow
@pytest.mark.parametrize("swept", ["sqlite"], indirect=True)
def test_alert_names_both_lines(swept: Swept) -> None:
    clock, notices = Clock(), []
    policies = {"conversations": CONVERSATIONS, "contacts": CONTACTS}
    cleanup = {name: policy | {"database": swept.url} for name, policy in policies.items()}
    with Redrive(swept.ledger, cleanup=cleanup, clock=clock, alerts="page") as app:
        app.handler("page")(lambda context, notice: notices.append(notice["summary"]))
        app.init()
        app.sweeps.install()
        run_sweep(app, "conversations")
        app.enqueue("sweep", {"policy": "contacts"})
        app.run(burst=True)
        for _ in range(3):
            survey_after(app, clock, "1m")
        app.run(burst=True)
    assert any(DECLARATION in summary and 'not_references = ["conversations"]' in summary for summary in notices)


@pytest.mark.slow
def test_plan_reports_the_refusal_and_does_not_suggest_a_run(swept: Swept, tmp_path: Path) -> None:
    with swept.app(conversations=CONVERSATIONS, contacts=CONTACTS) as app:
        assert app.sweeps.impact("contacts").refusal is None
        run_sweep(app, "conversations")
    config, options = tmp_path / "redrive.toml", CONTACTS | {"database": swept.url}
    config.write_text("[cleanup.contacts]\n" + "".join(f"{name} = {json.dumps(options[name])}\n" for name in options))
    result = ok("sweep", "plan", "contacts", "--ledger", swept.ledger, "--config", str(config), "-o", "table")
    assert DECLARATION in result.err
    assert "sweep run" not in result.out + result.err


@pytest.mark.slow
def test_polymorphic_column_is_declared_as_a_child_instead_of_a_reference(swept: Swept) -> None:
    swept.do(
        f"CREATE TABLE messages (id INTEGER PRIMARY KEY, at {swept.time}, sender_type TEXT, sender_id INTEGER)",
        "INSERT INTO messages VALUES (1, '2001-01-01', 'Contact', 1), (2, '2001-01-01', 'User', 3)",
    )
    messages = CONVERSATIONS | {"table": "messages"}
    unused = "NOT EXISTS (SELECT 1 FROM messages WHERE sender_type = 'Contact' AND sender_id = contacts.id)"
    contacts = CONTACTS | {"where": unused}
    with swept.app(messages=messages, contacts=contacts) as app:
        run_sweep(app, "messages")
        (error,) = (finding.what for finding in app.sweeps.check("contacts") if finding.stops)
    (line,) = re.findall(r"children = \[.*?\]", error)

    reference = {"references": ["messages.sender_id -> contacts"]}
    with pytest.raises(ConfigError, match="polymorphic"), swept.app(contacts=contacts | reference) as app:
        app.sweeps.run("contacts")
    child = tomllib.loads(line.replace("...", "Contact")) | {"delete_unexpired": ["messages"]}
    with swept.app(messages=messages, contacts=contacts | child) as app:
        run_sweep(app, "contacts")
    assert swept.notes("contacts") == [1]
    with swept.app(contacts=contacts | reference | {"not_references": ["messages.sender_type"]}) as app:
        assert not [finding for finding in app.sweeps.check("contacts") if finding.stops]

"""A reference that a policy declares acts as a foreign key without an action."""

from dataclasses import replace
from typing import Any

import pytest
import sqlalchemy as sa
from tests.support.swept_support import Swept
from tests.sweeps.archive_support import AT, end_undo_period, run_sweep, upkeep
from tests.sweeps.model_tables import FLAG, ID, OLD, table

from redrive.errors import ConfigError, InvalidInput
from redrive.process.dry_run import dry_run
from redrive.sweeps.catalog.schema import read_schema
from redrive.sweeps.deletion.removal import remove
from redrive.sweeps.policies.options import build
from redrive.sweeps.policies.scope import Scope
from redrive.sweeps.restores.restore_rehearsal import rehearse_restore
from redrive.sweeps.selection.rows import Rows

pytestmark = pytest.mark.promise("sweep-declared-references")

REFERENCE = "conversations.contact_id -> contacts"
CONTACTS = {"table": "contacts", "tenant": "account", "age": "at", "keep": "30d", "holds": False}
CONVERSATIONS = {**CONTACTS, "table": "conversations", "archive": "30d"}
DECLARING = {**CONVERSATIONS, "references": [REFERENCE]}
UNUSED = {**CONTACTS, "where": "NOT EXISTS (SELECT 1 FROM conversations c WHERE c.contact_id = contacts.id)"}


def create_tables(swept: Swept) -> None:
    """Create expired contacts 1 to 3, and an expired conversation for each of the first two."""
    columns = f"{ID}, account TEXT, at TIMESTAMP"
    contacts = [(number, "acme", OLD, f"{number}@example.com", False) for number in (1, 2, 3)]
    table(swept, "contacts", f"{columns}, mail TEXT UNIQUE, held BOOLEAN", *contacts, indexes=("account, at",))
    rows = (10, "acme", OLD, 1, "1@example.com"), (20, "acme", OLD, 2, None)
    columns += ", contact_id INTEGER NOT NULL, mail TEXT"
    table(swept, "conversations", columns, *rows, indexes=("account, at", "contact_id"))


@pytest.mark.slow
@pytest.mark.parametrize("declared_by", ["conversations", "contacts"])
@pytest.mark.full_except("sqlite-contacts", "postgres-conversations")
def test_sweep_of_unused_rows_keeps_the_parents_of_archived_rows(swept: Swept, declared_by: str) -> None:
    create_tables(swept)
    policies: dict[str, dict[str, Any]] = {"conversations": CONVERSATIONS, "contacts": UNUSED}
    policies[declared_by] = {**policies[declared_by], "references": [REFERENCE]}
    with swept.app(**policies) as app:
        sweep = run_sweep(app, "conversations")
        run_sweep(app, "contacts")
        assert (swept.notes("conversations"), swept.notes("contacts")) == ([], [1, 2])
        restore = app.sweeps.restore(sweep, reason="undo")
    assert (restore.restored, restore.conflicted, swept.notes("conversations")) == (2, 0, [10, 20])


@pytest.mark.slow
def test_restore_returns_a_row_without_its_parent_only_on_request(swept: Swept) -> None:
    create_tables(swept)
    with swept.app(conversations=DECLARING) as app:
        sweep = run_sweep(app, "conversations")
        swept.do("DELETE FROM contacts WHERE id = 2")
        (conflict,) = app.sweeps.restore(sweep, reason="undo").conflicts
        assert (conflict.key, conflict.kind, swept.notes("conversations")) == ("20", "parent_missing", [10])
        assert app.sweeps.restore(sweep, reason="undo", allow_incomplete=True).restored == 1


@pytest.mark.slow
@pytest.mark.parametrize("remaining", [{}, {"conversations": CONVERSATIONS}], ids=["policy", "entry"])
@pytest.mark.full_except("postgres-policy", "sqlite-entry")
def test_removed_reference_protects_archives_until_it_is_forgotten(swept: Swept, remaining: dict[str, Any]) -> None:
    create_tables(swept)
    with swept.app(conversations=DECLARING) as app:
        run_sweep(app, "conversations")
    with swept.app(contacts=CONTACTS, **remaining) as app:
        run_sweep(app, "contacts")
        assert swept.notes("contacts") == [1, 2]
        assert any("--forget conversations" in (finding.hint or "") for finding in app.sweeps.check("contacts"))
        with dry_run() as preview:
            script = app.sweeps.install_sql(forget=["conversations"])
        assert all("conversations.contact_id" in text for text in (script, str(preview.changes)))
        app.sweeps.install(forget=["conversations"])
    swept.sweep(contacts=CONTACTS)
    assert swept.notes("contacts") == []


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_reference_carries_the_tenant_and_holds_and_its_archive_expires_once_forgotten(swept: Swept) -> None:
    create_tables(swept)
    swept.do("UPDATE contacts SET account = 'zoe', held = (id = 1)")
    contacts = {**CONTACTS, "holds": FLAG, "enabled": False}
    conversations = {**DECLARING, "tenant": {"via": "contact_id", "column": "account"}}
    assert list(swept.sweep(conversations=conversations)) == ["zoe"]
    swept.do(f"INSERT INTO conversations VALUES (30, 'acme', '{OLD}', 1, NULL), (40, 'acme', '{OLD}', 2, NULL)")
    with swept.app(contacts=contacts, conversations=conversations) as app:
        run_sweep(app, "conversations")
    assert swept.notes("conversations") == [30]
    swept.do("UPDATE contacts SET held = false")
    with swept.app(contacts=contacts) as app:
        app.sweeps.install(forget=["conversations"])
        end_undo_period(swept)
        upkeep(app)
    assert swept.count("redrive_archive_part") == 0


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_referred_value_is_not_anonymised_or_passed_to_a_function(swept: Swept) -> None:
    create_tables(swept)
    policy = {**CONTACTS, "references": ["conversations.mail -> contacts.mail"]}
    swept.sweep(anonymous={**policy, "anonymise": ["mail"]})
    with swept.engine.connect() as db:
        assert db.exec_driver_sql("SELECT id FROM contacts WHERE mail IS NOT NULL").all() == [(1,)]

    def delete(db: sa.Connection, keys: list[int]) -> None:
        db.exec_driver_sql(f"DELETE FROM contacts WHERE id IN ({', '.join(map(str, keys))})")

    swept.sweep(custom={**policy, "function": delete})
    assert swept.notes("contacts") == [1]


def test_invalid_reference_of_any_policy_is_named_with_its_fault(swept: Swept) -> None:
    create_tables(swept)
    faults = {
        "chats.contact_id -> contacts": "no table chats",
        "conversations.contact_id -> people": "no table people",
        "conversations.person_id -> contacts": "no column person_id",
        "conversations.mail -> contacts.email": "no column email",
        "conversations.contact_id -> contacts.mail": "cannot be compared",
        "conversations.account -> contacts(account)": "not unique",
        "conversations(account, contact_id) -> contacts": "which columns",
    }
    for line, fault in faults.items():
        peer = build("conversations", **CONVERSATIONS, references=line)
        policy = replace(build("contacts", **CONTACTS), peers=(peer,))
        with swept.engine.begin() as db, pytest.raises(ConfigError, match=fault) as error:
            read_schema(db, policy)
        assert line in error.value.message
        assert error.value.hint


@pytest.mark.parametrize("line", ["contact_id -> contacts", "a.b", "a.b -> c; --", "a(b, b) -> c", "a.b -> c()", 7])
def test_malformed_reference_is_rejected(line: object) -> None:
    with pytest.raises(InvalidInput, match="references"):
        build("contacts", **CONTACTS, references=[line])


def test_only_references_change_the_version_of_a_policy() -> None:
    version = build("contacts", **CONTACTS).version
    assert build("contacts", **CONTACTS, references=[], not_references=["contacts.mail"]).version == version
    assert build("contacts", **CONTACTS, references=[REFERENCE]).version != version


@pytest.mark.slow
def test_reference_applies_to_a_partition_of_its_target(swept_postgres: Swept) -> None:
    swept = swept_postgres
    swept.do(
        f"CREATE TABLE contacts ({ID}, account TEXT, at TIMESTAMP) PARTITION BY RANGE (id)",
        "CREATE TABLE contacts_rest PARTITION OF contacts DEFAULT",
        f"INSERT INTO contacts VALUES (1, 'acme', '{OLD}'), (2, 'acme', '{OLD}')",
    )
    table(swept, "conversations", "contact_id INTEGER", (1,))
    swept.sweep(contacts={**CONTACTS, "table": "contacts_rest", "references": [REFERENCE]})
    assert swept.notes("contacts") == [1]


@pytest.mark.slow
@pytest.mark.critical
def test_row_that_gains_a_referrer_despite_the_lock_keeps_its_children(swept_postgres: Swept) -> None:
    swept = swept_postgres
    create_tables(swept)
    table(swept, "labels", f"{ID}, contact_id INTEGER REFERENCES contacts", (1, 3))
    policy = build("contacts", **CONTACTS, references=REFERENCE, children=[{"table": "labels", "column": "contact_id"}])
    with swept.engine.begin() as db:
        rows = Rows.reflect(db, policy)

        @sa.event.listens_for(db, "savepoint", once=True)
        def add_referrer(*_: object) -> None:
            swept.do(f"INSERT INTO conversations VALUES (30, 'acme', '{OLD}', 3, NULL)")

        remove(db, rows, policy, Scope("acme", int(AT.timestamp() * 1e6)), 10, "")
    assert (swept.notes("contacts"), swept.notes("labels")) == ([1, 2, 3], [1])


@pytest.mark.slow
@pytest.mark.critical
def test_restore_locks_the_parents_of_its_rows(swept_postgres: Swept) -> None:
    swept = swept_postgres
    create_tables(swept)
    with swept.app(conversations=DECLARING) as app:
        sweep = run_sweep(app, "conversations")
        with app.cleanup_policies._target("conversations").dry_run_transaction() as db:
            rehearse_restore(db, app.sweeps.policy("conversations"), sweep)
            swept.do("DELETE FROM contacts WHERE id IN (SELECT id FROM contacts FOR UPDATE SKIP LOCKED)")
    assert swept.notes("contacts") == [1, 2]

"""``suggest`` and ``check`` propose the references that a schema without foreign keys lacks."""

import re
import tomllib
from typing import Any

import pytest
from tests.support.swept_support import Swept
from tests.sweeps.archive_support import run_sweep

from redrive import Redrive
from redrive.errors import ConfigError
from redrive.sweeps.catalog.proposals import ReferenceProposals, declaration
from redrive.sweeps.catalog.references import SchemaCatalog

CONVERSATIONS = {"table": "conversations", "tenant": False, "age": "created_at", "keep": "1y", "holds": False}


def create_tables(swept: Swept, **tables: str) -> None:
    swept.do(*(f'CREATE TABLE "{name}" (id INTEGER PRIMARY KEY, {columns})' for name, columns in tables.items()))


def create_conversations(swept: Swept) -> None:
    """Conversations 1 and 2 have expired, and only the first has children."""
    create_tables(
        swept,
        conversations=f"created_at {swept.time} NOT NULL",
        messages="conversation_id INTEGER NOT NULL",
        attachments="message_id INTEGER NOT NULL",
        surveys="conversation_id INTEGER",
    )
    swept.do(
        "INSERT INTO conversations VALUES (1, '2001-01-01'), (2, '2001-01-01'), (3, '2999-01-01')",
        *(f"INSERT INTO {table} VALUES (1, 1), (3, 3)" for table in ("messages", "attachments", "surveys")),
    )


def draft(swept: Swept, table: str, *, with_children: bool) -> dict[str, Any]:
    with Redrive(swept.ledger) as app:
        text = app.sweeps.suggest(table, database=swept.url)
    assert max(map(len, text.splitlines())) < 200
    (policy,) = tomllib.loads(text.replace("  # {", "  {") if with_children else text)["cleanup"].values()
    return {name: value for name, value in policy.items() if name != "max_share"}


def warnings(swept: Swept, policy: dict[str, Any]) -> dict[str, str]:
    with swept.app(rows=policy) as app:
        findings = app.sweeps.check()
    assert not [finding for finding in findings if finding.stops]
    return {finding.what: str(finding.hint) for finding in findings if re.search("like.* reference", finding.what)}


def test_references_are_proposed_by_name_and_type(swept: Swept) -> None:
    plain_tables = ("people", "addresses", "cases", "categories", "analyses", "users", "admin_users", "BlogPost")
    create_tables(
        swept,
        **dict.fromkeys((*plain_tables, "chat_contactinbox", "chat_topic", "forum_topic"), "name TEXT"),
        links="person_id INTEGER, address_id BIGINT, case_id INTEGER, category_id INTEGER, analysis_id INTEGER,"
        ' invited_user_id INTEGER, "blogPostId" INTEGER, parent_id INTEGER',
        chat_message="contact_inbox_id INTEGER, topic_id INTEGER",
        decoys="user_id TEXT, case_id INTEGER, case_type TEXT, person_id INTEGER REFERENCES users, decoy_id INTEGER,"
        " external_id INTEGER",
    )
    with swept.engine.begin() as db:
        proposals = ReferenceProposals(SchemaCatalog(db))
        tables = (*plain_tables, "chat_contactinbox", "chat_topic", "forum_topic", "links", "decoys")
        assert {declaration(link) for table in tables for link in proposals.to(table)} == {
            "links.person_id -> people",
            "links.address_id -> addresses",
            "links.case_id -> cases",
            "links.category_id -> categories",
            "links.analysis_id -> analyses",
            "links.invited_user_id -> users",
            "links.blogPostId -> BlogPost",
            "links.parent_id -> links",
            "chat_message.contact_inbox_id -> chat_contactinbox",
            "chat_message.topic_id -> chat_topic",
        }


@pytest.mark.parametrize("swept", ["sqlite"], indirect=True)
def test_ledger_in_the_same_file_is_not_proposed(swept: Swept) -> None:
    create_tables(swept, api_keys=f"created_at {swept.time}")
    with Redrive(swept.url) as app:
        app.init()
        assert "key_id" not in app.sweeps.suggest("api_keys")


@pytest.mark.slow
@pytest.mark.parametrize(("with_children", "kept"), [(False, [1, 3]), (True, [3])])
def test_draft_leaves_no_orphans(swept: Swept, with_children: bool, kept: list[int]) -> None:
    create_conversations(swept)
    with swept.app(rows=draft(swept, "conversations", with_children=with_children)) as app:
        assert not [finding for finding in app.sweeps.check() if "orphans" in finding.what]
        run_sweep(app, "rows")
    assert [swept.notes(table) for table in ("conversations", "messages", "attachments")] == [kept] * 3
    with swept.engine.begin() as db:
        surveys = db.exec_driver_sql("SELECT conversation_id FROM surveys ORDER BY id").scalars().all()
    assert surveys == [None if with_children else 1, 3]


@pytest.mark.slow
def test_check_names_a_column_until_any_of_its_lines_is_pasted(swept: Swept) -> None:
    create_conversations(swept)
    policy = CONVERSATIONS | {"not_references": ["surveys.conversation_id"]}
    ((message, hint),) = warnings(swept, policy).items()
    assert "messages.conversation_id" in message
    reference, child, column = tomllib.loads(f"""lines = [{", ".join(re.findall(r'{.*}|".*?"', hint))}]""")["lines"]
    assert not warnings(swept, policy | {"not_references": [column, *policy["not_references"]]})
    (message,) = warnings(swept, policy | {"children": [child]})
    assert "attachments.message_id" in message
    assert not warnings(swept, policy | {"references": [reference]})


@pytest.mark.slow
@pytest.mark.parametrize("swept", ["sqlite"], indirect=True)
def test_check_reports_a_mistyped_dismissal_and_ignores_hold_tables(swept: Swept) -> None:
    create_tables(swept, conversations=f"created_at {swept.time}", disputes="conversation_id INTEGER")
    holds = {"table": "disputes", "object": "conversation_id"}
    with swept.app(rows=CONVERSATIONS | {"holds": holds, "not_references": ["disputes", "disputes.typo"]}) as app:
        (message,) = (finding.what for finding in app.sweeps.check() if "reference" in finding.what)
    assert "disputes.typo" in message


@pytest.mark.slow
@pytest.mark.parametrize("swept", ["sqlite"], indirect=True)
def test_output_stays_short_for_a_tenants_table_with_74_children(swept: Swept) -> None:
    tables = {f"part{n}s": f"account_id INTEGER NOT NULL, part{n // 2}_id INTEGER NOT NULL" for n in range(1, 75)}
    create_tables(swept, accounts=f"created_at {swept.time}", **tables)
    messages = warnings(swept, CONVERSATIONS | {"table": "accounts"})
    assert len(messages) < 10
    assert set(re.findall(r"(\w+)\.account_id", " ".join(messages))) == set(tables)
    policy = draft(swept, "accounts", with_children=True)
    assert sorted(policy["children"], key=str) == sorted(
        ({"table": t, "column": "account_id"} for t in tables), key=str
    )
    assert len(policy["references"]) == 74 + 73


def test_draft_points_out_narrower_holds_and_kept_children(swept: Swept) -> None:
    create_tables(
        swept,
        accounts=f"created_at {swept.time} NOT NULL",
        events="actor_account_id INTEGER",
        templates="account_id INTEGER",
        legal_holds="account_id INTEGER NOT NULL, conversation_id INTEGER, placed_by_id INTEGER",
    )
    with Redrive(swept.ledger) as app:
        text = app.sweeps.suggest("accounts", database=swept.url)
    assert "where" not in tomllib.loads(text)["cleanup"]["accounts"]["holds"]
    assert '#   where = "conversation_id IS NULL"' in text.splitlines()
    assert re.search("REVIEW.*set_null", text)
    assert re.findall(r'table = "(\w+)".*set_null', text) == ["events"]
    assert re.search(r"REVIEW.*templates\.account_id", text)


def test_names_without_an_underscore_are_proposed_unless_they_are_words(swept: Swept) -> None:
    tables = ("posts", "channels", "mdl_course", "pas", "vals", "uus", "gus", "rows", "approvals")
    create_tables(
        swept,
        **dict.fromkeys(tables, "name TEXT"),
        reactions="postid INTEGER, last_channelid INTEGER, courseid INTEGER, approvalid INTEGER, parentid INTEGER",
        decoys="paid INTEGER, valid INTEGER, is_valid INTEGER, uuid INTEGER, post_guid INTEGER, rowid INTEGER",
    )
    with swept.engine.begin() as db:
        proposals = ReferenceProposals(SchemaCatalog(db))
        assert {declaration(link) for table in (*tables, "reactions") for link in proposals.to(table)} == {
            "reactions.postid -> posts",
            "reactions.last_channelid -> channels",
            "reactions.courseid -> mdl_course",
            "reactions.approvalid -> approvals",
            "reactions.parentid -> reactions",
        }


@pytest.mark.slow
@pytest.mark.parametrize("swept", ["sqlite"], indirect=True)
def test_draft_and_check_name_a_referring_column_without_an_underscore(swept: Swept) -> None:
    create_tables(swept, posts=f"created_at {swept.time}", reactions="postid INTEGER NOT NULL")
    assert draft(swept, "posts", with_children=True)["children"] == [{"table": "reactions", "column": "postid"}]
    (message,) = warnings(swept, CONVERSATIONS | {"table": "posts"})
    assert "reactions.postid" in message


@pytest.mark.slow
@pytest.mark.promise("retention-check")
@pytest.mark.parametrize("table", ["chats", "accounts", "messages"])
@pytest.mark.full_except("sqlite-chats", "postgres-messages")
def test_wrong_proposal_as_a_child_deletes_no_rows_of_another_tenant(swept: Swept, table: str) -> None:
    at = f"created_at {swept.time} NOT NULL"
    create_tables(
        swept,
        accounts=at,
        chats=f"{at}, account_id INTEGER NOT NULL",
        messages=f"{at}, chat INTEGER NOT NULL REFERENCES chats",
        bots=f"account_id INTEGER NOT NULL, telegram_{table[:-1]}_id INTEGER NOT NULL",
    )
    swept.do(
        "INSERT INTO accounts VALUES (1, '2001-01-01'), (2, '2999-01-01')",
        *(f"INSERT INTO {name} VALUES (1, '2001-01-01', 1)" for name in ("chats", "messages")),
        "INSERT INTO bots VALUES (1, 2, 1)",
    )
    policy = draft(swept, table, with_children=True)
    with swept.app(rows=policy) as app, pytest.raises(ConfigError, match=r"bots\.account_id"):
        run_sweep(app, "rows")
    assert swept.notes("bots") == [1]
    confirmed = [child | {"where": "true"} if child["table"] == "bots" else child for child in policy["children"]]
    assert swept.findings(rows=policy | {"children": confirmed}) == {}
    swept.do(*(f"INSERT INTO bots VALUES ({number}, 1, 1)" for number in range(2, 30)))
    with swept.app(rows=policy) as app:  # one row that has moved to another tenant is only a warning
        assert [finding.stops for finding in app.sweeps.check() if "sampled" in finding.what] == [False]


@pytest.mark.parametrize("swept", ["sqlite"], indirect=True)
def test_draft_does_not_choose_among_the_possible_parents_of_a_column(swept: Swept) -> None:
    create_tables(
        swept,
        sessions=f"created_at {swept.time} NOT NULL",
        page_events="session_id INTEGER NOT NULL",
        click_events="session_id INTEGER NOT NULL",
        revenue="event_id INTEGER NOT NULL",
    )
    policy = draft(swept, "sessions", with_children=True)
    assert "revenue" not in str(policy)
    with Redrive(swept.ledger) as app:
        assert "revenue.event_id -> page_events" in app.sweeps.suggest("sessions", database=swept.url)
    assert "revenue.event_id" in " ".join(warnings(swept, policy))

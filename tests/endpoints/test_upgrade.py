"""Earlier ledgers gain endpoints without losing data."""

import sqlite3
from contextlib import closing

import pytest
from standardwebhooks import Webhook
from tests.support import stored
from tests.support.cli_rig import receiver
from tests.support.endpoints_rig import KEY, Saas
from tests.support.raw_sql import execute

from redrive import Redrive
from redrive.access.tokens import Tokens
from redrive.domain.actor import Role

pytestmark = [pytest.mark.real_migrations, pytest.mark.critical, pytest.mark.promise("deploy-earlier-ledger")]
APPLICATION_SCHEMA = """
CREATE TABLE operator_token_copy (note TEXT);
INSERT INTO operator_token_copy VALUES ('mine');
CREATE VIEW token_names AS SELECT actor FROM operator_token;
CREATE TABLE deleted (id INTEGER);
CREATE VIEW broken AS SELECT id FROM deleted;
DROP TABLE deleted;
"""
APPLICATION_OBJECTS = "SELECT * FROM sqlite_schema WHERE name IN ('operator_token_copy', 'token_names', 'broken')"


@pytest.mark.slow
def test_rebuilding_the_sqlite_token_table_keeps_its_rows_and_the_applications_objects(tmp_path):
    url = f"sqlite:///{tmp_path}/shop.db"
    with closing(sqlite3.connect(tmp_path / "shop.db")) as connection:
        connection.executescript((stored.STORED / "0.5.0/sqlite.sql").read_text(encoding="utf-8"))
        connection.executescript(APPLICATION_SCHEMA)
    execute(
        url,
        "INSERT INTO operator_token VALUES "
        """(900, 'tok_900', 'session', x'00ff', '123', 'viewer', '["acme"]', 1, 'root', 2, 7, 3, 'root', '["a.*"]')""",
    )
    queries = [APPLICATION_OBJECTS, *(f"SELECT * FROM {name}" for name in ("operator_token", "operator_token_copy"))]
    queries.append("SELECT * FROM token_names")
    token_objects = "SELECT name FROM sqlite_schema WHERE tbl_name = 'operator_token'"
    before, objects_before = [execute(url, query) for query in queries], set(execute(url, token_objects))
    with Redrive(url) as app:
        app.init()
    assert [execute(url, query) for query in queries] == before
    assert objects_before <= set(execute(url, token_objects))


@pytest.mark.full
def test_ledger_that_predates_endpoints_gains_them(url, monkeypatch):
    monkeypatch.setenv("REDRIVE_SECRET_KEY", KEY)
    stored.load("0.6.0.dev0+1167db8", url, "empty")
    with receiver() as hooks, (saas := Saas(url, hooks)).app:
        tokens = Tokens(saas.app.ledger)
        assert tokens.authenticate(tokens.create("acme", Role.CUSTOMER, tenants=["acme"])[0]).role is Role.CUSTOMER
        saas.clock.advance(30)
        endpoint = saas.acme.create(hooks.url("/"))
        assert saas.publish(destination=endpoint.id).created
        saas.work()
        ((_, headers, body),) = hooks.seen
        Webhook(endpoint.secret).verify(body, headers)

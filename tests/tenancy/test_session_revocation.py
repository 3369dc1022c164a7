"""Revoking sign-in links and sessions ends those of the selected tenant or user, and no others."""

import contextlib
import json
import threading
from concurrent.futures import ThreadPoolExecutor, wait

import psycopg
import pytest
from tests.support import stored
from tests.support.portal_rig import MOUNT, Visitor, shop_rig

from redrive import Redrive
from redrive.access import tokens
from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.actor import Actor, Role
from redrive.domain.selectors import without_none
from redrive.errors import InvalidInput, Unauthenticated

pytestmark = pytest.mark.promise("session-revocation")
SIMILAR = 'acme", "é%'
CONSOLE = None
VISITORS = {("acme", "bob"), ("acme", "eve"), ("zenith", "bob"), (SIMILAR, "bob"), (CONSOLE, "bob")}
SELECTIONS = [
    ({"tenant": "acme", "user": "bob"}, None, {("acme", "bob")}),
    ({"tenant": "acme"}, None, {("acme", "bob"), ("acme", "eve")}),
    ({"tenant": SIMILAR}, None, {(SIMILAR, "bob")}),
    ({"user": "bob"}, None, VISITORS - {("acme", "eve")}),
    ({"user": "bob"}, ["acme"], {("acme", "bob")}),
    ({"user": "bob"}, ["acme", "zenith"], {("acme", "bob"), ("zenith", "bob")}),
]
"""The arguments, the caller's tenants, and the visitors who are signed out."""


@pytest.fixture
def shop(request, tmp_path, monkeypatch):
    on_postgres = getattr(request, "param", "sqlite") == "postgres"
    url = request.getfixturevalue("database") if on_postgres else f"sqlite:///{tmp_path}/shop.db"
    with shop_rig(url, monkeypatch) as rig:
        yield rig


def create_link(app, tenant, user):
    if tenant is CONSOLE:
        return app.tokens._create_sign_in_link(user, Role.ADMIN)
    return app.endpoints(tenant).portal_link("/", user=user).partition("token=")[2]


def source(tenant):
    return "console" if tenant is CONSOLE else "portal"


def is_refused(method, secret, tenant):
    try:
        method(secret, source=source(tenant))
    except Unauthenticated:
        return True
    return False


@pytest.mark.full_except("sqlite-client", "postgres-library")
@pytest.mark.parametrize("interface", ["library", "client"])
@pytest.mark.parametrize("shop", ["sqlite", "postgres"], indirect=True)
def test_only_the_selected_links_and_sessions_are_revoked(shop, interface):
    app = shop.app
    bobs_token = app.tokens.create("bob", Role.CUSTOMER, tenants=["acme"])[0]
    with contextlib.closing(AsgiServer(Api(app), "127.0.0.1", 0, only=True)) as server:
        for arguments, tenants, expected in SELECTIONS:
            create_link(app, "acme", "bob")
            shop.clock.advance("13h")  # expired links and sessions are not counted
            links = {key: create_link(app, *key) for key in VISITORS}
            sessions = {key: app.tokens._sign_in(create_link(app, *key), source=source(key[0])) for key in VISITORS}
            if interface == "library":
                actor = Actor("ada", Role.ADMIN, tenants=tenants and frozenset(tenants))
                result = app.tokens.revoke_sessions(**arguments, reason="left", actor=actor)
            else:
                with Client(
                    server.address, app.tokens.create("ada", Role.ADMIN, **without_none(tenants=tenants))[0]
                ) as client:
                    result = client.tokens.revoke_sessions(**arguments, reason="left")
            assert (result.links, result.sessions) == (len(expected), len(expected))
            for method, secrets in ((app.tokens._sign_in, links), (app.tokens.authenticate, sessions)):
                assert {key for key, secret in secrets.items() if is_refused(method, secret, key[0])} == expected
            entry = app.audit.list().items[0].entry
            assert (entry.action, entry.actor, entry.reason) == ("token.sessions_revoked", "ada", "left")
            assert json.loads(entry.after).items() >= {"user": arguments.get("user"), **result.as_dict()}.items()
    assert app.tokens.authenticate(bobs_token) == "bob"


def test_open_form_is_refused_after_revocation(shop):
    visitor = Visitor(shop.app, None)
    visitor.client.get(shop.acme.portal_link(MOUNT))
    account = visitor.account()
    for selection in ({}, {"tenant": ""}, {"tenant": "acme", "user": ""}, {"user": 17}):
        with pytest.raises(InvalidInput):
            shop.app.tokens.revoke_sessions(**selection)
    assert shop.app.tokens.revoke_sessions(tenant="acme").sessions == 1
    assert visitor.post("/endpoints/new", account=account, url=shop.hooks.url("/a")).status_code == 403
    assert shop.acme.list() == []
    assert visitor.client.get(shop.acme.portal_link(MOUNT)).status_code == 200


@pytest.mark.parametrize("shop", ["postgres"], indirect=True)
def test_sign_in_that_is_under_way_does_not_survive_revocation(shop, database, monkeypatch):
    link, insert_token = create_link(shop.app, "acme", "bob"), tokens._insert_token
    link_used, may_commit = threading.Event(), threading.Event()

    def insert_later(*arguments, **options):
        link_used.set()
        assert may_commit.wait(60)
        return insert_token(*arguments, **options)

    monkeypatch.setattr(tokens, "_insert_token", insert_later)
    waiting = "SELECT 1 FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"
    with (
        ThreadPoolExecutor(2) as executor,
        shop.application() as other_server,
        psycopg.connect(database, autocommit=True) as observer,
    ):
        session = executor.submit(shop.app.tokens._sign_in, link, source="portal")
        assert link_used.wait(60)
        revocation = executor.submit(other_server.tokens.revoke_sessions, tenant="acme")
        while not revocation.done() and not observer.execute(waiting).fetchall():
            wait([revocation], 0.02)
        may_commit.set()
        assert revocation.result().sessions == 1
        assert is_refused(shop.app.tokens.authenticate, session.result(), "acme")


@pytest.mark.full
def test_links_and_sessions_of_the_previous_release_are_revoked(tmp_path):
    url = f"sqlite:///{tmp_path}/shop.db"
    stored.load("0.6.0", url, "sessions")
    link, session, now_us = stored.read_json("0.6.0", url, "sessions").values()
    with Redrive(url, clock=lambda: now_us) as app:
        app.init()
        assert app.tokens.authenticate(session, source="portal") == "bob"
        app.tokens.revoke_sessions(tenant="äcme", user="bob")
        assert is_refused(app.tokens._sign_in, link, "äcme")
        assert is_refused(app.tokens.authenticate, session, "äcme")

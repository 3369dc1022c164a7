"""Customers' secrets are stored encrypted, appear nowhere else, and are required for every request."""

import html
import json
import logging
import subprocess
from base64 import b64encode
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path
from urllib.parse import quote

import psycopg
import pytest
from standardwebhooks import Webhook
from tests.endpoints.worker_thread import running
from tests.support.cli_rig import ok, run
from tests.support.endpoints_rig import KEY
from tests.support.raw_sql import execute
from tests.support.services.needs import required
from tests.support.waiting import until

from redrive import AddressPolicy, DestinationSettings, InvalidInput, Redrive, SigningSecret
from redrive.ledger import opening
from redrive.testing.inbox import SandboxReceiver
from redrive.webhooks.secret_keys import SecretKeys
from redrive.webhooks.secrets import SecretUnavailable
from redrive.webhooks.stored_secrets import check_keys

pytestmark = pytest.mark.promise("stored-secrets")
NEW_KEY = "another text of 32 characters or more"


def dump(url):
    if path := opening.path(url):
        # In another process, because closing a file releases this process's SQLite locks on it.
        return subprocess.check_output(["cat", *Path(path).parent.glob(f"{Path(path).name}*")])
    return subprocess.check_output([required("PostgreSQL") / "pg_dump", url.partition("?")[0]])


def table(saas, name):
    return name if opening.path(saas.url) else f"redrive.{name}"


def work_with(saas, secret_keys, after=0):
    saas.clock.advance(after)
    with saas.application(secret_keys=secret_keys) as worker:
        worker.run(burst=True)


def assert_signed(saas, secret, count=1):
    assert len(saas.hooks.seen) == count
    for _, headers, body in saas.hooks.seen:
        # The library's verify() compares the timestamp with the real clock.
        sent_at = datetime.fromtimestamp(int(headers["webhook-timestamp"]), UTC)
        assert Webhook(secret).sign(headers["webhook-id"], sent_at, body.decode()) in headers["webhook-signature"]


def key_check(saas, **variables):
    checks = run("check", "-o", "json", env={"REDRIVE_LEDGER": saas.url, **variables}).json["checks"]
    (check,) = [check for check in checks if check["check"] == "secret keys"]
    return check


@pytest.mark.slow
@pytest.mark.critical
def test_no_secret_is_in_a_dump_log_audit_entry_error_or_repr(saas, caplog):
    caplog.set_level(logging.DEBUG)
    secret, new_secret, user, password = "plover sign", "walrus sign", "heron", 'otter&"/\u00e9'
    header_value, token = 'badger"<1>/x', "marten.7"
    basic = b64encode(f"{user}:{password}".encode()).decode()
    results = []
    with closing(SandboxReceiver()) as inbox:
        policy = AddressPolicy.build(["127.0.0.0/8"], [inbox.port], allow_http=True)
        with saas.application(endpoint_address_policy=policy, secret_keys=KEY) as app:
            app.signer("oauth")(lambda webhook: results.append(webhook) or {"X-Grant": token})
            acme, url = app.endpoints("acme"), inbox.url.replace("://", f"://{user}:{quote(password, safe='')}@")
            endpoint = acme.create(
                url, headers={"X-Plan": header_value}, secret=secret, signatures=["standard", "oauth"]
            )
            results += [endpoint, acme.rotate_secret(endpoint, secret=new_secret)]
            assert app.destinations.test(endpoint.id).delivered
            sent = inbox.requests[0].headers
            assert (sent["authorization"], sent["x-plan"], sent["x-grant"]) == (f"Basic {basic}", header_value, token)
            echo = " ".join([sent["x-plan"], sent["x-grant"], basic, user, password, secret, new_secret])
            for text in (echo, json.dumps(echo), html.escape(echo)):
                inbox.queue_response(500, body=f"refused {text}".encode(), headers={"X-Seen": token}, times=2)
                results.append(app.destinations.test(endpoint.id))
                (delivery_id,) = app.publish("order.paid", {}, event_id=len(results), tenant="acme").deliveries
                app.run(burst=True)
                (attempt,) = acme.attempts(delivery_id)
                assert attempt.response.startswith("refused")
                results += [attempt, app.operations.timeline(delivery_id)]
            for mistake in (
                lambda: acme.create(url.replace("127.0.0.1", "10.0.0.1")),
                lambda: acme.create(url.replace("http", "ftp")),
                lambda: acme.create(url + " x"),
                lambda: acme.create(url, headers={"Authorization": header_value}),
                lambda: acme.update(endpoint, headers={"X-Plan": f"{header_value}\nx"}),
                lambda: acme.rotate_secret(endpoint, secret=f"whsec_{secret}"),
                lambda: Redrive(saas.url, secret_keys=KEY[:31]),
            ):
                with pytest.raises(InvalidInput) as raised:
                    mistake()
                results.append((raised.value, str(raised.value)))
            results += [acme.list(), app.destinations.list(), app.audit.list(limit=100), app._signing, vars(app)]
            output = dump(saas.url) + repr(results).encode() + caplog.text.encode()
    assert endpoint.id.encode() in dump(saas.url)
    planted = ("plover", "walrus", "heron", "otter", "badger", "marten", basic, KEY[:31])
    assert [text for text in planted if text.encode() in output] == []


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_values_that_look_like_references_are_used_as_text(saas):
    headers = {"x-a": "env:HOME", "x-b": "file:/x", "x-c": "stored:secret-1", "x-d": "100%s {body}", "x-e": ""}
    url = saas.hooks.url("/").replace("://", "://env:HOME@")
    endpoint = saas.acme.create(url, headers=headers, secret="env:HOME")
    saas.publish()
    saas.work()
    assert_signed(saas, b"env:HOME")
    assert saas.hooks.seen[0][1].items() >= {**headers, "authorization": "Basic ZW52OkhPTUU="}.items()
    assert saas.acme.reveal_secret(endpoint) == "env:HOME"


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_ciphertext_copied_to_another_endpoint_or_header_is_refused(saas):
    source = saas.acme.create(saas.hooks.url("/source"), event_types=["other"])
    sibling, foreign = saas.acme.create(saas.hooks.url("/")), saas.zenith.create(saas.hooks.url("/"))
    leaking = saas.acme.create(saas.hooks.url("/"), headers={"X-A": "a"})
    moved = saas.acme.create(saas.hooks.url("/"))
    secrets = table(saas, "stored_secret")
    for original, target, number in ((source, sibling, 1), (source, foreign, 1), (leaking, leaking, 2)):
        ciphertext = f"SELECT ciphertext FROM {secrets} WHERE destination_id = '{original.id}' AND number = 1"
        where = f"destination_id = '{target.id}' AND number = {number}"
        execute(saas.url, f"UPDATE {secrets} SET ciphertext = ({ciphertext}) WHERE {where}")
    execute(saas.url, f"UPDATE {table(saas, 'destination')} SET tenant = 'zenith' WHERE destination_id = '{moved.id}'")
    assert len(saas.publish().deliveries + saas.publish(tenant="zenith").deliveries) == 4
    saas.work()
    assert saas.hooks.seen == []
    for endpoints, endpoint in ((saas.acme, sibling), (saas.zenith, foreign), (saas.zenith, moved)):
        with pytest.raises(SecretUnavailable):
            endpoints.reveal_secret(endpoint)


@pytest.mark.full_except("sqlite")
def test_ordinary_destination_cannot_refer_to_a_stored_secret(saas):
    for option in ({"secrets": (SigningSecret("stored:secret-1"),)}, {"headers": (("X-A", "stored:secret-1"),)}):
        with pytest.raises(InvalidInput) as raised:
            saas.app.destinations.add("crm", DestinationSettings(saas.hooks.url("/"), allow_http=True, **option))
        assert raised.value.param in option


@pytest.mark.full
def test_delivery_waits_for_days_without_the_key_and_keeps_its_only_attempt(saas, monkeypatch, caplog):
    monkeypatch.setenv("SHORT_KEY", "too short")
    saas.app.configure_webhooks(endpoint_template={"policy": {"max_attempts": 1}})
    endpoint = saas.acme.create(saas.hooks.url("/"))
    (delivery_id,) = saas.publish().deliveries
    for secret_keys in [None, ["env:UNSET_KEY"], ["env:SHORT_KEY"], [NEW_KEY]] * 6:  # more than 20 local faults
        work_with(saas, secret_keys, after="3h")
    view = saas.app.operations.show(delivery_id)
    assert (view.disposition, view.attempt, view.deferrals, view.last_category) == ("waiting", 0, 24, "own_fault")
    assert view.available_at - saas.clock() == 256_000_000
    assert (saas.hooks.seen, list(saas.acme.attempts(delivery_id))) == ([], [])
    assert saas.acme.get(endpoint).status == "active"
    assert execute(saas.url, f"SELECT * FROM {table(saas, 'failure_streak')}") == []
    assert "env:UNSET_KEY" in caplog.text
    assert "env:SHORT_KEY" in caplog.text
    saas.work(after="5m")
    assert_signed(saas, endpoint.secret)


@pytest.mark.full_except("sqlite")
def test_endpoint_is_not_created_without_a_readable_key(saas):
    for secret_keys in (None, ["env:UNSET_KEY", KEY]):
        with saas.application(secret_keys=secret_keys) as app, pytest.raises(SecretUnavailable):
            app.endpoints("acme").create(saas.hooks.url("/"))
    assert saas.acme.list() == saas.app.destinations.list() == []


@pytest.mark.full
def test_running_worker_sends_once_the_key_file_appears(saas, tmp_path):
    endpoint = saas.acme.create(saas.hooks.url("/"))
    (delivery_id,) = saas.publish().deliveries
    with saas.application(secret_keys=f"file:{tmp_path}/key", clock=None) as app, running(app):
        until(lambda: app.operations.show(delivery_id).deferrals)
        (tmp_path / "key").write_text(f"{KEY}\n")
        until(lambda: saas.hooks.seen)
    saas.clock.advance("5m")
    assert_signed(saas, endpoint.secret)


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.full_except("postgres")
def test_rekey_under_a_running_worker_loses_no_concurrent_change(saas, monkeypatch):
    monkeypatch.setattr("redrive.webhooks.stored_secrets._BATCH_SIZE", 5)
    endpoints = [saas.acme.create(saas.hooks.url(f"/{n}"), headers={"X-A": "a", "X-B": "b"}) for n in range(8)]
    with saas.application(secret_keys=[NEW_KEY, KEY]) as app, running(app), ThreadPoolExecutor(3) as pool:

        def change(endpoint):
            app.endpoints("acme").update(endpoint, headers={"X-A": endpoint.id, "X-B": None})
            return app.endpoints("acme").rotate_secret(endpoint).secret

        rekeys = [pool.submit(app.destinations.rekey) for _ in range(2)]
        changes = pool.map(change, endpoints[::-1])
        app.publish("order.paid", {}, event_id="during", tenant="acme")
        new_secrets = list(changes)[::-1]
        assert [rekey.result().unreadable for rekey in rekeys] == [0, 0]
        until(lambda: len(saas.hooks.seen) == 8)
        assert app.destinations.rekey().encrypted == 0
    saas.publish()
    work_with(saas, [NEW_KEY])
    assert len(saas.hooks.seen) == 16
    for index, (path, headers, body) in enumerate(saas.hooks.seen):
        endpoint = endpoints[int(path[1:])]
        Webhook(endpoint.secret).verify(body, headers)
        if index >= 8:
            Webhook(new_secrets[int(path[1:])]).verify(body, headers)
            assert (headers["x-a"], headers["x-b"]) == (endpoint.id, "b")


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.parametrize("saas", ["postgres"], indirect=True)
@pytest.mark.parametrize("operation", ["rekey", "update", "rotate", "remove"])
def test_changes_lock_the_registry_before_any_secret_so_that_they_cannot_deadlock(saas, operation):
    endpoint = saas.acme.create(saas.hooks.url("/"), headers={"X-A": "a"})
    waiting = "SELECT 1 FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"
    with saas.application(secret_keys=[NEW_KEY, KEY]) as app, ThreadPoolExecutor(1) as pool:
        changes = {
            "rekey": app.destinations.rekey,
            "update": lambda: saas.acme.update(endpoint, headers={}),
            "rotate": lambda: saas.acme.rotate_secret(endpoint, overlap=0),
            "remove": lambda: saas.acme.remove(endpoint),
        }
        with psycopg.connect(saas.url) as other_change:
            other_change.execute("UPDATE redrive.ledger SET registry = 1")
            change = pool.submit(changes[operation])
            until(lambda: execute(saas.url, waiting))
            lock = "SELECT 1 FROM redrive.stored_secret WHERE destination_id = %s FOR UPDATE SKIP LOCKED"
            unlocked = other_change.execute(lock, (endpoint.id,)).fetchall()
        change.result()
    assert len(unlocked) == 2


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_rekey_keeps_a_secret_that_replaced_the_one_that_it_read(saas, monkeypatch):
    endpoint = saas.acme.create(saas.hooks.url("/"), headers={"X-A": "old"})
    with saas.application(secret_keys=[NEW_KEY, KEY]) as app:
        encrypt = app._signing.keys.encrypt

        def encrypt_after_a_change(value, context):
            if value == b"old":  # the new value gets the same number
                for headers in ({}, {"X-A": "new"}):
                    app.endpoints("acme").update(endpoint, headers=headers)
            return encrypt(value, context)

        monkeypatch.setattr(app._signing.keys, "encrypt", encrypt_after_a_change)
        assert app.destinations.rekey().encrypted == 1
    saas.publish()
    work_with(saas, [NEW_KEY])
    assert [headers["x-a"] for _, headers, _ in saas.hooks.seen] == ["new"]


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_sensitive_event_waits_for_its_key_and_is_sent_after_a_rekey(saas):
    saas.acme.create(saas.hooks.url("/"))
    saas.publish(sensitive=True)
    work_with(saas, [NEW_KEY])
    assert saas.hooks.seen == []
    with saas.application(secret_keys=[NEW_KEY, KEY]) as app:
        assert app.destinations.rekey().encrypted == 2  # the signing secret and the event
    work_with(saas, [NEW_KEY], after=60)
    assert [(headers["content-type"], body) for _, headers, body in saas.hooks.seen] == [
        ("application/json", b'{"order":1}')
    ]


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_after_a_key_is_lost_new_secrets_release_the_waiting_deliveries(saas):
    url = saas.hooks.url("/").replace("://", "://user:password@")
    endpoint = saas.acme.create(url, headers={"X-A": "a"})
    saas.publish()
    with saas.application(secret_keys=[NEW_KEY]) as app:
        result = app.destinations.rekey()
        assert (result.encrypted, result.unreadable) == (0, 3)
        secret = app.endpoints("acme").rotate_secret(endpoint).secret
        app.run(burst=True)
        assert saas.hooks.seen == []
        app.endpoints("acme").update(endpoint, url=url, headers={"X-A": "a"})
        assert app.destinations.rekey().unreadable == 0
    work_with(saas, [NEW_KEY], after=5)
    assert_signed(saas, secret)


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_check_reports_missing_and_older_keys(saas, monkeypatch):
    monkeypatch.setenv("NEW_KEY", NEW_KEY)
    saas.acme.create(saas.hooks.url("/"))
    states = {
        "": "failed",
        "env:NEW_KEY": "failed",
        "env:UNSET_KEY,env:REDRIVE_SECRET_KEY": "failed",
        "env:NEW_KEY,env:REDRIVE_SECRET_KEY": "warning",
        "env:REDRIVE_SECRET_KEY": "ok",
    }
    for keys, state in states.items():
        (result,) = check_keys(saas.app.ledger, SecretKeys(keys.split(",") if keys else ()))
        assert result.state == state
        if opening.path(saas.url):  # the command stops earlier on the test server, which has fsync off
            assert key_check(saas, REDRIVE_SECRET_KEYS=keys)["state"] == state


@pytest.mark.full_except("sqlite")
def test_secrets_are_deleted_when_they_are_replaced_or_their_endpoint_is_removed(saas):
    def count():
        return execute(saas.url, f"SELECT count(*) FROM {table(saas, 'stored_secret')}")[0][0]

    first, second = (saas.acme.create(saas.hooks.url("/"), headers={"X-A": "a", "X-B": "b"}) for _ in range(2))
    assert count() == 6
    saas.acme.update(first, headers={"X-A": "c"})
    saas.acme.rotate_secret(first, overlap=0)
    assert count() == 5
    saas.acme.remove(first)
    saas.app.destinations.remove(second.id, reason="the customer left")
    assert count() == 0


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.parametrize("saas", ["sqlite"], indirect=True)
def test_backup_and_ledger_copy_keep_the_secrets_encrypted_and_usable(saas, tmp_path, database):
    endpoint = saas.acme.create(saas.hooks.url("/"), headers={"X-A": "badger"})
    saas.acme.create(saas.hooks.url("/other"))
    saas.publish(destination=endpoint.id)
    ok("ledger", "backup", str(tmp_path / "backup.db"), "--ledger", saas.url)
    ok("ledger", "copy", "--ledger", saas.url, "--to", database)
    for url in (f"sqlite:///{tmp_path}/backup.db", database):
        assert not any(text.encode() in dump(url) for text in ("badger", endpoint.secret, KEY))
        with Redrive(url, secret_keys=KEY, endpoint_address_policy=saas.app.address_policy) as app:
            if url != database:
                app.declare_original(reason="restored")
            app.run(burst=True)
            assert not app.publish(
                "order.paid", {"order": 1}, event_id=1, tenant="acme", destination=endpoint.id
            ).created
    assert_signed(saas, endpoint.secret, count=2)
    assert [headers["x-a"] for _, headers, _ in saas.hooks.seen] == ["badger"] * 2

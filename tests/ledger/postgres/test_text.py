"""What is text on one ledger is the same text on the other."""

import contextlib
import json
import sqlite3
from collections.abc import Iterator
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from tests.support.engine_support import make_app, show_delivery
from tests.support.postgres_callers import application, ledger, noop_handler, query
from tests.support.services.postgres import PostgresServer

from redrive import InvalidInput, Redrive
from redrive.errors import PayloadInvalid, RedriveError

TEXTS = [
    "a\0b",
    "\0",
    "\\u0000",
    "\\x00 \\\\ \\",
    "'; DROP TABLE delivery; -- $1 %s {schema} {}",
    "\N{SNOWMAN}\N{PILE OF POO}\U0010ffff\uffff\ufffe",
    "Zoe\u0308 \u00e9 e\u0301",
    "\N{RIGHT-TO-LEFT OVERRIDE}abc\N{ZERO WIDTH SPACE}",
    "\x01\x1f\x7f\x80\x9f\r\n\t",
    "\N{PILE OF POO}" * 250,
    "NULL",
    '{"a":1}',
]
FACTS = (
    "SELECT d.delivery_id, i.payload_hash, d.handler, d.tenant, d.scope, d.destination, d.key, d.content_type, "
    "d.payload FROM {0}delivery d JOIN {0}identity i ON i.delivery_id = d.delivery_id ORDER BY d.seq"
)
EVENTS = (
    "SELECT event_id, event_key, event_type, tenant, scope, content_type, payload_hash, payload "
    "FROM {0}event ORDER BY event_seq"
)


@pytest.fixture(scope="module")
def both_apps(tmp_path_factory: pytest.TempPathFactory, postgres: PostgresServer) -> Iterator[tuple[Redrive, Redrive]]:
    """The same application on a file and on a server."""
    with (
        make_app(tmp_path_factory.mktemp("text")) as sqlite_app,
        ledger(postgres) as url,
        application(url) as postgres_app,
    ):
        sqlite_app.handler("job")(noop_handler)
        yield sqlite_app, postgres_app


def stored_rows(app: Redrive, statement: str) -> list[tuple[Any, ...]]:
    if app.url.startswith("sqlite"):
        with contextlib.closing(sqlite3.connect(app.url.removeprefix("sqlite:///"))) as conn:
            return conn.execute(statement.format("")).fetchall()
    return query(app.url, statement.format("redrive."))


def result_or_error(app: Redrive, method: str, *arguments: Any, **kwargs: Any) -> Any:
    """What a call returned or refused, to be compared."""
    try:
        return getattr(app, method)(*arguments, **kwargs)
    except RedriveError as exc:
        return type(exc), exc.code, exc.param, exc.message


def call_on_both(apps: tuple[Redrive, Redrive], method: str, *arguments: Any, **kwargs: Any) -> Any:
    sqlite_result, postgres_result = (result_or_error(app, method, *arguments, **kwargs) for app in apps)
    assert sqlite_result == postgres_result
    return sqlite_result


@pytest.mark.slow
@pytest.mark.promise("postgres-same-text")
def test_sqlite_and_postgres_store_text_identically(both_apps: tuple[Redrive, Redrive]) -> None:
    for n, text in enumerate(TEXTS):
        call_on_both(both_apps, "enqueue", "job", {"text": text, text: [text]}, key=text)
        call_on_both(
            both_apps, "enqueue", "job", text, key=(text, n, (text, b"\0", None)), tenant=f"t{n} {text}".strip()[:200]
        )
        call_on_both(both_apps, "enqueue", "job", text, key=("scope", n), scope=f"s{n} {text}".strip()[:200])
        call_on_both(
            both_apps, "enqueue", "job", text, key=("destination", n), destination=f"d{n} {text}".strip()[:200]
        )
        call_on_both(both_apps, "publish", "a.b", {"text": text}, event_id=text)
        call_on_both(both_apps, "publish", "a.b", text, event_id=("raw", text), content_type="text/plain")
        call_on_both(
            both_apps,
            "publish",
            "a.b",
            json.dumps({text: text}),
            event_id=("json", n),
            tenant=f"t{n} {text}".strip()[:200],
        )
    assert stored_rows(both_apps[0], FACTS) == stored_rows(both_apps[1], FACTS)
    assert stored_rows(both_apps[0], EVENTS) == stored_rows(both_apps[1], EVENTS)
    keys = [row[6] for row in stored_rows(both_apps[1], FACTS)]
    assert keys[0] == "a\N{SYMBOL FOR NULL}b"
    assert "\N{PILE OF POO}" * 200 in keys
    assert not any("\0" in key for key in keys)


@pytest.mark.promise("postgres-same-text")
def test_sqlite_and_postgres_both_reject_invalid_text(both_apps: tuple[Redrive, Redrive]) -> None:
    for bad in ("\ud800", "a\udfff"):
        assert call_on_both(both_apps, "enqueue", "job", 1, key=bad)[0] is InvalidInput
        assert call_on_both(both_apps, "enqueue", "job", 1, key=1, tenant=bad)[0] is InvalidInput
        assert call_on_both(both_apps, "enqueue", "job", {"a": bad}, key=1)[0] is PayloadInvalid
        assert call_on_both(both_apps, "publish", "a.b", bad, event_id=1)[0] is InvalidInput
        assert call_on_both(both_apps, "publish", "a.b", json.dumps(bad), event_id=1)[0] is PayloadInvalid
    for bad in ("a\0b", "", " a", "a\n"):
        assert call_on_both(both_apps, "enqueue", "job", 1, key=1, tenant=bad)[0] is InvalidInput
        assert call_on_both(both_apps, "enqueue", "job", 1, key=1, scope=bad)[0] is InvalidInput


text = st.text(max_size=260)
keys = st.recursive(
    text | st.integers(-(2**255), 2**255) | st.binary(max_size=20) | st.booleans(), st.lists, max_leaves=4
)
payloads = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False, allow_infinity=False) | text,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(text, inner, max_size=3),
    max_leaves=5,
)


@pytest.mark.promise("postgres-same-text")
@settings(max_examples=60, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(keys, payloads, text | st.just("t"))
@pytest.mark.full
def test_sqlite_and_postgres_return_the_same_results_for_arbitrary_keys_and_payloads(
    both_apps: tuple[Redrive, Redrive], key: Any, payload: Any, tenant: str
) -> None:
    job = call_on_both(both_apps, "enqueue", "job", payload, key=key, tenant=tenant)
    call_on_both(both_apps, "enqueue", "job", [payload], key=key, tenant=tenant)
    call_on_both(both_apps, "publish", "a.b", payload, event_id=key, tenant=tenant)
    if not isinstance(job, tuple):
        sqlite_view, postgres_view = (show_delivery(app, job.delivery_id) for app in both_apps)
        assert (sqlite_view.key, sqlite_view.tenant) == (postgres_view.key, postgres_view.tenant)
        assert both_apps[0].operations.payload(job.delivery_id) == both_apps[1].operations.payload(job.delivery_id)


@pytest.mark.promise("postgres-same-text")
@pytest.mark.parametrize("bad", ["a\0b", "\ud800"])
def test_sqlite_and_postgres_both_reject_invalid_text_in_reasons_and_actor_names(
    both_apps: tuple[Redrive, Redrive], bad: str
) -> None:
    for n, kwargs in enumerate(({"reason": bad}, {"reason": "fine", "actor": bad})):
        refused = []
        for app in both_apps:
            job = app.enqueue("job", 1, key=("cancel", bad.encode("utf-8", "replace"), n))
            with pytest.raises(InvalidInput) as caught:
                app.cancel(job.delivery_id, **kwargs)
            refused.append((caught.value.param, caught.value.message))
            assert show_delivery(app, job.delivery_id).disposition == "waiting"
        assert refused[0] == refused[1]
        assert refused[0][0] in kwargs
    for app in both_apps:
        with pytest.raises(InvalidInput):
            Redrive(app.url, producer=bad)

"""The search of keys, arguments and payloads, through the library, the client and the CLI."""

import json
import zlib
from contextlib import closing

import httpx2
import pytest
from tests.support.cli_rig import ok
from tests.support.console_rig import INVALID, console_rig
from tests.support.policies import full_policy

from redrive import UNIQUE
from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain import message
from redrive.domain.actor import Actor, Role
from redrive.domain.delivery import Disposition
from redrive.domain.identity import event_id
from redrive.domain.search_text import SearchText, payload_matches
from redrive.endpoints.redelivery import erase_payload
from redrive.errors import Forbidden, InvalidInput
from redrive.ledger.queries import text_search
from redrive.ledger.queries.criteria import DeliveryFilter


@pytest.fixture
def rig(url, monkeypatch):
    monkeypatch.setattr(text_search, "_TIME_LIMIT_S", 600)
    with console_rig(url) as rig:
        yield rig


def enqueue(rig, payload, tenant="acme", key=UNIQUE, **options):
    options |= {"policy": full_policy(max_attempts=1), "allow_unknown": True}
    return rig.app.enqueue("job", payload, key=key, tenant=tenant, **options).delivery_id


def find_all(operations, text, filters=None, **options):
    ids, after = [], None
    for _ in range(50):
        page = operations.find(text, filters, after=after, **options)
        ids += [view.id for view in page.items]
        assert (page.reached_at is None) == (page.next is None)
        if (after := page.next) is None:
            return ids
    raise AssertionError("the search does not end")


@pytest.mark.parametrize(
    ("payload", "matching", "others"),
    [
        ({"order_id": 4711}, ["4711", "471", "ORDER_ID=4711"], ["order_id=471", "id=4711", "order", "4711 x"]),
        ({"id": 47, "to": "O'Neil Jr", "n": "a b"}, ["id:47", "id = 47", "id=47, n='a b'", "o'neil"], ["id:4", "n:47"]),
        (
            {"n": 107},
            ["#107", "n: 107", "shop.send(n=107)", "send(107)"],
            ["#108", "#", "n: 10", "send(n=10)", "send()"],
        ),
        ({"tag": "#7", "note": "error: f(x)"}, ["#7", "tag=#7", "error: f", "f(x)"], ["tag=7"]),
        ({"*": [30, "https://a.example", "9:15"]}, ["https://a.", "9:15"], ["10:30"]),
        ({"a": [{"ids": ["7", 8]}], "paid": True}, ["ids=7 ids=8", "paid=true"], ["a=7", "78"]),
        ({"to": "Zoë Groß 東京"}, ["ZOË", "zoe\u0308", "gross", "京", 'to="zoë groß 東京"'], ["u00eb", '"groß zoë"']),
        ({"note": '5% a_b C:\\x "q" ?p=1'}, ["5%", "a_b", "c:\\x", "q", "p=1"], ["%b", "5_", ".*"]),
        ({"*": [4711], "**": ["types", {"day": "date"}]}, ["4711", "order_id=4711"], ["date"]),
        ({"task": "shop.bill", "args": [4711], "kwargs": {"n": 2}, "priority": 9}, ["order_id=4711", "n=2"], ["9"]),
    ],
)
def test_words_match_values(payload, matching, others):
    for escaped in (False, True):
        body = json.dumps(payload, ensure_ascii=escaped).encode()
        texts = [*matching, *others]
        assert [text for text in texts if payload_matches(SearchText(text).words, "application/json", body)] == matching


def test_broker_messages_match_by_their_body_unless_it_is_binary():
    body, words = b'[[], {"order_id": 4711}, null]', SearchText("order_id=4711").words
    plain, compressed = (message.encode(message.QueueMessage(data)) for data in (body, zlib.compress(body)))
    assert payload_matches(words, message.CONTENT_TYPE, plain)
    assert not payload_matches(SearchText("eJ").words, message.CONTENT_TYPE, compressed)  # its Base64 starts so
    assert payload_matches(words, "application/octet-stream", b"\xff\x00order_id=4711")


@pytest.mark.parametrize("text", ["", " ", "a\0", "\ud800", "x" * 2001, None], ids=range(6))
def test_invalid_text_is_refused(text):
    with pytest.raises(InvalidInput):
        SearchText(text)


def test_keys_jobs_and_events_match_until_they_are_erased(rig, monkeypatch):
    monkeypatch.setattr(text_search, "_MAX_PAYLOAD_BYTES", 50_000)
    monkeypatch.setattr(text_search, "_BATCH_BYTES", 60_000)
    rig.destination("crm")
    operations, order = rig.app.operations, {"order_id": 4711}
    jobs = [enqueue(rig, {**order, "a": "é" * 20_000, "z": "x" * size}) for size in (0, 0, 90_000, 0)]
    enqueue(rig, {**order, "a": "x" * 50_000})
    keyed = enqueue(rig, {"to": "ada"}, key="Invoice-9001")
    (event,) = rig.app.publish("order.paid", order, event_id="E", tenant="acme").deliveries
    assert find_all(operations, "order_id=4711") == [event, *reversed(jobs)]
    assert find_all(operations, "900") == find_all(operations, "invoice ada") == [keyed]
    generated = operations.show(jobs[0]).key
    assert (find_all(operations, generated), find_all(operations, generated[1:])) == ([jobs[0]], [])
    raw_id = event_id("acme", "E")
    rig.app.ledger.transact_sync(lambda tx, now: erase_payload(tx, now, "acme", raw_id, "ops", endpoints_only=False))
    assert find_all(operations, "4711") == jobs[::-1]


def test_tenant_in_the_text_narrows_the_search_within_the_users_scope(rig):
    acme, spaced = enqueue(rig, {"order_id": 4711}), enqueue(rig, {"order_id": 4711, "tenant": "acme"}, "Zoe Inc")
    keyed, operations = enqueue(rig, {}, "zoe", key="tenant:acme:9"), rig.app.operations
    assert find_all(operations, "tenant:acme 4711") == [acme]
    assert find_all(operations, "tenant: acme job(order_id=4711)") == [acme]
    assert find_all(operations, 'order_id=4711 tenant:"Zoe Inc"') == [spaced]
    assert find_all(operations, "tenant:acme:9") == [keyed]
    assert find_all(operations, "tenant:acme 4711", DeliveryFilter(tenant="acme")) == [acme]
    assert find_all(operations, "tenant:acme 4711", DeliveryFilter(tenant="zoe")) == []
    with pytest.raises(Forbidden):
        operations.find("tenant:acme 4711", actor=Actor("zed", Role.OPERATOR, tenants=frozenset({"zoe"})))


@pytest.mark.slow
def test_continuing_neither_skips_nor_repeats(rig, monkeypatch):
    monkeypatch.setattr(text_search, "_RANGE_ROWS", 2)
    monkeypatch.setattr("redrive.ledger.queries.builder._SMALL_SCOPE", 1)
    rig.destination("crm")
    operations, matches = rig.app.operations, set()
    for number in range(6):
        matches.add(enqueue(rig, [4711], "zoe" if number % 2 else "acme", lock="a" if number > 2 else None))
        enqueue(rig, [], "zoe")
        matches.update(rig.app.publish("order.paid", {"n": 4711}, event_id=number, tenant="acme").deliveries)
        if number == 2:
            rig.work(INVALID)
    states = [DeliveryFilter(dispositions=[state]) for state in (Disposition.DEAD, Disposition.WAITING)]
    for scope in ({}, {"tenants": frozenset({"acme"})}, {"event_types": frozenset({"order.*"})}):
        actor = Actor("ada", Role.OPERATOR, **scope)
        for filters in (None, *states, DeliveryFilter(lock="a"), DeliveryFilter(destination="")):
            expected = [view.id for view in operations.search(filters, actor=actor).items if view.id in matches]
            for time_limit in (0, 600):
                monkeypatch.setattr(text_search, "_TIME_LIMIT_S", time_limit)
                assert find_all(operations, "4711", filters, limit=3, actor=actor) == expected


@pytest.mark.slow
@pytest.mark.promise("payload-audited")
def test_only_operators_search_payloads_and_every_search_is_audited(rig, monkeypatch):
    job, keyed = enqueue(rig, {"to": "planted"}), enqueue(rig, {}, key="planted-1")
    enqueue(rig, {"to": "planted"}, "zoe")
    token = rig.token("al", Role.OPERATOR, ["acme"])
    with closing(AsgiServer(Api(rig.app), "127.0.0.1", 0, only=True)) as server:
        with Client(server.address, rig.token("vi", Role.VIEWER)) as viewer:
            assert find_all(viewer.operations, "planted") == [keyed]
            assert not viewer.operations.find("planted").payloads_searched
        with Client(server.address, token) as client:
            assert find_all(client.operations, "planted", limit=1) == [keyed, job]
            assert find_all(client.operations, "planted", keys_only=True) == [keyed]
            assert find_all(client.operations, "absent") == []
            with pytest.raises(Forbidden):
                client.operations.find("planted", DeliveryFilter(tenant="zoe"))
        entries = [entry for entry in rig.app.audit.export() if entry.action == "delivery.payloads_searched"]
        expected = [("al", {"tenant": "acme", "deliveries": ids}) for ids in ([keyed], [job], [])]
        assert [(entry.actor, json.loads(entry.after)) for entry in entries] == expected

        monkeypatch.setattr(text_search, "_TIME_LIMIT_S", 0)
        command = ("delivery", "list", "--tenant", "acme", "--search", "to=planted")
        for ledger in (rig.desk.url, server.address):
            env = {"REDRIVE_LEDGER": ledger, "REDRIVE_ENVIRONMENT": "test", "REDRIVE_TOKEN": token}
            found = ok("delivery", "list", "--search", "tenant:acme to=planted", "--all", "-o", "jsonl", env=env).out
            assert [json.loads(line)["id"] for line in found.splitlines()] == [job]
            first = json.loads(ok(*command, "-o", "json", env=env).out)
            assert first["items"] == []
            for output in ("table", "jsonl"):
                notes = ok(*command, "-o", output, env=env).err
                assert (first["next"] in notes, first["reached_at"] in notes) == (True, True)
            assert job in ok(*command, "--after", first["next"], env=env).out
            assert job in ok(*command, "--all", env=env).out


def test_query_string_of_a_post_is_refused(rig):
    headers = {"authorization": f"Bearer {rig.token('al', Role.OPERATOR)}"}
    with (
        closing(AsgiServer(Api(rig.app), "127.0.0.1", 0, only=True)) as server,
        httpx2.Client(base_url=f"{server.address}/api/v1", headers=headers, trust_env=False) as client,
    ):
        for name in ("tenant", "restrict", "dry_run"):
            response = client.post(f"/deliveries/search?{name}=acme", json={"text": "1"})
            assert (response.status_code, response.json()["error"]["param"]) == (400, name)
        for query in ("handler=mail", "dryRun=true", "tenant=globex"):
            assert client.post(f"/deliveries/search?{query}", json={"text": "1", "tenant": "acme"}).status_code == 400
        assert client.post("/deliveries/search", json={"text": "1", "tenant": "acme"}).is_success

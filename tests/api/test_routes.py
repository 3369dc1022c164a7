"""The API as programs use it: publish, enqueue, look, and bring dead work back."""

import base64
import json
import tomllib
from collections.abc import Iterator
from ipaddress import ip_network
from itertools import chain
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from urllib.parse import urlsplit

import pytest
from examples.demo.receiver import Receiver
from starlette.applications import Starlette
from starlette.routing import Mount
from starlette.testclient import TestClient
from tests.support.api_rig import ApiRig, ApiUser
from tests.support.cleanup_rig import AT, POLICY, Shop
from tests.support.console_rig import BUSY, HOUR, OK, REFUSED, SAME_ORIGIN, SECOND, console_rig

from redrive import Redrive
from redrive.api import Api
from redrive.api.application import beside
from redrive.console import Console
from redrive.domain.actor import Role
from redrive.domain.limits import Gate, GateKind, Limit
from redrive.domain.policy import JOBS, policy_table
from redrive.domain.recovery_rules import RecoveryRules
from redrive.errors import Conflict
from redrive.ledger.maintenance.purge import PURGED
from redrive.ledger.tables.audit import append_audit
from redrive.webhooks.guard import AddressPolicy

EVENT = {"event_type": "order.paid", "event_id": "E-1", "payload": {"b": 1, "a": 2**60}}


@pytest.fixture
def api_rig(tmp_path: Path) -> Iterator[ApiRig]:
    with console_rig(tmp_path / "l.db", approve_over=2) as console:
        console.destination("hooks", "default")
        yield ApiRig(console)


@pytest.mark.slow
@pytest.mark.promise("api-accepts-once")
def test_publish_is_idempotent_and_a_different_payload_conflicts(api_rig: ApiRig) -> None:
    ada = api_rig.person()
    batch = [EVENT, {**EVENT, "event_id": ["E", 2]}, {**EVENT, "event_id": {"hex": "00ff"}, "payload_base64": "WzFd"}]
    first = ada.post("/events", events=batch)["items"]
    assert [event["created"] for event in first] == [True, True, True]
    assert [event["created"] for event in ada.post("/events", events=batch)["items"]] == [False, False, False]
    payload = ada.get(f"/deliveries/{first[0]['deliveries'][0]}/payload")
    assert base64.b64decode(payload["payload_base64"]) == b'{"a":1152921504606846976,"b":1}'
    assert base64.b64decode(ada.get(f"/deliveries/{first[2]['deliveries'][0]}/payload")["payload_base64"]) == b"[1]"
    refused = ada.post("/events", 409, events=[{**EVENT, "event_id": "E-9"}, {**EVENT, "payload": "other"}])
    assert (refused["type"], refused["code"], refused["param"]) == ("conflict", "conflict", "event_id")
    assert len(ada.get("/deliveries")["items"]) == 3, "nothing of a refused batch is accepted"


@pytest.mark.promise("api-accepts-once")
def test_enqueue_is_idempotent_by_key_and_errors_name_the_invalid_job(api_rig: ApiRig) -> None:
    ada = api_rig.person()
    job = {"handler": "mail", "key": 5, "payload": "text", "policy": policy_table(JOBS) | {"max_attempts": 3}}
    first = ada.post("/jobs", jobs=[job], allow_unknown=True)["items"][0]
    second = ada.post("/jobs", jobs=[job, {**job, "key": "5"}, {**job, "key": 6}], allow_unknown=True)["items"]
    assert [first["created"], *(enqueued["created"] for enqueued in second)] == [True, False, False, True]
    view = ada.get(f"/deliveries/{first['delivery']}")
    assert (view["handler"], view["tenant"], view["max_attempts"], view["key"]) == ("mail", "default", 3, "5")
    for overrides, code, param in (
        ({"key": None}, "invalid_input", "jobs[1].key"),
        ({"handler": ""}, "invalid_input", "jobs[1].handler"),
        ({"policy": None}, "invalid_input", "jobs[1].policy"),
        ({"policy": {"max_attempts": 0}}, "invalid_input", "jobs[1].policy.max_attempts"),
        ({"priority": 9}, "invalid_input", "jobs[1].priority"),
        ({"nonsense": 1}, "invalid_input", "jobs[1]"),
    ):
        refused = ada.post("/jobs", 422, jobs=[job, {**job, **overrides}], allow_unknown=True)
        assert (refused["code"], refused["param"]) == (code, param)
    assert ada.post("/jobs", 422, jobs=[job])["code"] == "unknown_handler"


@pytest.mark.slow
def test_pagination_returns_every_item_once(api_rig: ApiRig) -> None:
    ada = api_rig.person()
    ids = api_rig.night.publish(7, "default")
    api_rig.night.work({"hooks": BUSY})
    for path, key in (("/deliveries", "id"), ("/dead-letters", "delivery")):
        listed_ids, after = [], {}
        while True:
            page = ada.get(path, limit=3, destination="hooks", **after)
            listed_ids += [row[key] for row in page["items"]]
            if page["next"] is None:
                break
            after = {"after": page["next"]}
        assert listed_ids == ids[::-1], path
    assert ada.get("/dead-letters/counts", since="1h")["items"][0]["count"] == 7
    assert ada.get("/deliveries", state="delivered")["items"] == []
    assert ada.get("/deliveries", 422, state="gone")["param"] == "state[0]"
    assert ada.get("/deliveries", 422, limit=0)["param"] == "limit"
    assert ada.get("/dead-letters", 422, after="x")["param"] == "after"


@pytest.mark.slow
@pytest.mark.promise("api-recovery")
def test_replay_runs_after_a_second_user_approves(api_rig: ApiRig) -> None:
    ada, ben, eve = (
        api_rig.person("ada", Role.OPERATOR),
        api_rig.person("ben", Role.APPROVER),
        api_rig.person("eve", Role.VIEWER),
    )
    ids = api_rig.night.publish(3, "default")
    api_rig.night.work({"hooks": BUSY})
    assert eve.post("/redrives/preview", destination="hooks")["selected"] == 3
    assert "selection" in ada.post("/redrives", 422, reason="mended")["message"]
    assert ada.post("/redrives/halt", reason="wrong secret") == {"halted": []}
    created = ada.post("/redrives", destination="hooks", reason="mended", rate="10/s", canary=0)
    plan = f"/redrives/{created['id']}"
    assert (created["awaits_approval"], created["rate"], created["to_go"]) == (True, "10/s", 3)
    assert ada.post(f"{plan}/start", 409)["code"] == "conflict"
    assert "approver" in ada.post(f"{plan}/approve", 403, reason="fine")["hint"]
    assert ben.post(f"{plan}/approve", reason="fine", digest=created["digest"])["approver"] == "ben"
    ada.post(f"{plan}/start")
    assert ada.post(f"{plan}/halt", reason="wait")["state"] == "halted"
    assert ada.post(f"{plan}/resume", 409, reason="go", rate="1000/s")["param"] == "rate"
    ada.post(f"{plan}/resume", reason="go", rate="5/s")
    api_rig.night.release(OK)
    finished_replay = eve.get(plan)
    assert (finished_replay["state"], finished_replay["delivered"], finished_replay["pace"]) == ("done", 3, "5/s")
    assert eve.get("/redrives")["items"] == [finished_replay]
    assert eve.get(f"{plan}/reasons")["items"] == []
    items = eve.get(f"{plan}/items", limit=2)
    assert len(eve.get(f"{plan}/items", after=items["next"])["items"]) == 1
    assert eve.get(f"{plan}/items", 422, after="x")["param"] == "after"
    kinds = [entry["kind"] for entry in eve.get(f"/deliveries/{ids[0]}/timeline")["items"]]
    assert kinds.index("dead_letter") < kinds.index("generation")
    assert {entry["source"] for entry in _audit(api_rig)} == {"api", None}


@pytest.mark.promise("api-recovery")
def test_replay_or_discard_request_without_a_filter_is_rejected_even_for_a_single_tenant_token(api_rig: ApiRig) -> None:
    api_rig.night.publish(2, "default")
    api_rig.night.work({"hooks": BUSY})
    operator, reason = api_rig.person("own", Role.OPERATOR, ["default"]), {"reason": "x"}
    for path, body in {
        "/redrives/preview": {},
        "/redrives": {**reason, "start": True},
        "/cancellations/preview": {"dead": True},
        "/dead-letters/acknowledge": reason,
        "/cancellations": {**reason, "dead": True},
    }.items():
        assert operator.post(path, 422, deliveries=[], **body)["param"] == "deliveries", path
        assert "select" in operator.post(path, 422, **body)["message"], path
        assert operator.post(path, 422, tenant=None, **body)["param"] == "tenant", path
    assert operator.post("/redrives/preview", tenant="default")["selected"] == 2, "whoever says so means it"


def test_resend_request_saves_a_plan_unless_it_starts_it(api_rig: ApiRig) -> None:
    first, second = api_rig.night.publish(2, "default")
    api_rig.night.work(OK)
    ada = api_rig.person()
    assert ada.post("/resends", deliveries=[first], reason="lost")["state"] == "planned"
    assert ada.post("/resends", 422, deliveries=[first], reason="lost")["param"] == "selection"
    assert ada.post("/resends", 409, deliveries=[second], reason="lost", digest="stale")["param"] == "digest"
    digest = ada.post("/resends/preview", deliveries=[second])["digest"]
    assert ada.post("/resends", deliveries=[second], reason="lost", digest=digest, start=True)["state"] == "releasing"


def _audit(desk: ApiRig) -> list[dict[str, object]]:
    return [entry.as_dict() for entry in desk.night.app.audit.export()]


def test_dead_letters_are_corrected_or_discarded(api_rig: ApiRig) -> None:
    ada = api_rig.person()
    ids = api_rig.night.publish(2, "default")
    api_rig.night.work({"hooks": REFUSED})
    correction_id = ada.post(f"/deliveries/{ids[0]}/correct", payload={"n": 2}, reason="a typo")["delivery"]
    assert ada.get(f"/deliveries/{correction_id}")["disposition"] == "waiting"
    assert ada.post("/cancellations", deliveries=ids[1:], dead=True, reason="too old")["cancelled"] == 1
    assert ada.get("/dead-letters/counts")["items"] == []
    assert ada.post("/pauses", subject=correction_id, reason="look")["hold"] == "operator"
    assert ada.post("/pauses/resume", subject=correction_id, reason="fine")["delivery"]["hold"] is None
    assert ada.post("/cancellations", deliveries=correction_id, reason="no")["cancelled"] == 1
    assert ada.get(f"/deliveries/{correction_id}/attempts")["items"] == []


@pytest.mark.promise("api-errors")
def test_request_errors_share_one_response_format(api_rig: ApiRig) -> None:
    ada, anonymous = api_rig.person(), ApiUser(api_rig.api, None)
    json = {"content-type": "application/json"}
    cases = [
        (anonymous, "GET", "/deliveries", {}, 401, "unauthenticated"),
        (ApiUser(api_rig.api, "redrive_x"), "GET", "/deliveries", {}, 401, "unauthenticated"),
        (ada, "GET", "/nothing", {}, 404, "not_found"),
        (ada, "GET", "/deliveries/dlv_00000000000000000000000000", {}, 404, "not_found"),
        (ada, "GET", "/deliveries/x", {}, 422, "invalid_input"),
        (ada, "GET", "/deliveries?limit=1&limit=2", {}, 422, "invalid_input"),
        (ada, "DELETE", "/deliveries", {}, 405, "no_such_method"),
        (ada, "POST", "/events", {"content": "{}"}, 415, "not_json"),
        (ada, "POST", "/events", {"content": "{", "headers": json}, 400, "bad_request"),
        (ada, "POST", "/events", {"content": "[]", "headers": json}, 400, "bad_request"),
        (ada, "POST", "/events", {"content": '{"events":[],"events":[]}', "headers": json}, 400, "bad_request"),
        (ada, "POST", "/events", {"json": {"events": []}}, 422, "invalid_input"),
        (ada, "POST", "/events", {"json": {"events": [EVENT] * 501}}, 422, "invalid_input"),
    ]
    for person, method, path, options, status, code in cases:
        response = person.ask(method, path, **options)
        error = response.json()["error"]
        assert (response.status_code, error["code"]) == (status, code), (path, options, error)
        assert anonymous.send("GET", error["doc_url"]).json()["status"] == status
    assert anonymous.ask("GET", "/deliveries").headers["www-authenticate"] == "Bearer"
    assert ada.ask("DELETE", "/deliveries").headers["allow"] == "GET"


@pytest.mark.promise("files-as-people-save-them")
@pytest.mark.parametrize(("encoding", "status"), [("utf-8-sig", 200), ("utf-16", 400), ("cp1252", 400)])
def test_body_must_be_utf8_and_may_have_a_byte_order_mark(api_rig: ApiRig, encoding: str, status: int) -> None:
    body = json.dumps({"events": [{**EVENT, "payload": {"order": "Ä"}}]}, ensure_ascii=False).encode(encoding)
    response = api_rig.person().ask("POST", "/events", content=body, headers={"content-type": "application/json"})
    assert (response.status_code, "UTF-8" in response.text) == (status, status == 400), response.text


@pytest.mark.promise("api-limits")
def test_oversized_bodies_and_excess_requests_are_rejected(api_rig: ApiRig, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("redrive.api.quota.time", SimpleNamespace(monotonic_ns=lambda: 10**15))  # no quota refills
    small = ApiRig(api_rig.night, rate="2/min", most_bytes=1000)
    ada, ben = small.person(), small.person("ben")
    assert ada.post("/events", 413, events=[{**EVENT, "payload": "x" * 1000}])["code"] == "payload_too_large"
    response = ada.ask("GET", "/deliveries")
    assert (response.status_code, response.json()["error"]["code"]) == (429, "too_many_requests")
    assert int(response.headers["retry-after"]) == 30
    ben.get("/deliveries")
    viewer = ApiRig(api_rig.night, rate="60/s").person("eve", Role.VIEWER)
    viewer.post("/events", 403, events=[EVENT])
    viewer.post("/events", 403, events=[EVENT])
    assert viewer.ask("GET", "/deliveries").status_code == 429, "refusals fill the audit, and count for more"


@pytest.mark.promise("api-etag")
def test_destination_update_rejects_a_stale_etag(api_rig: ApiRig) -> None:
    ada = api_rig.person()
    settings = {"url": "https://example.com/token", "secrets": [{"ref": "env:S"}]}
    created = ada.post("/destinations", name="books", settings=settings)
    path = f"/destinations/{created['destination_id']}"
    assert "token" not in str(created)
    response = ada.ask("GET", path)
    assert response.json() == created
    etag = response.headers["etag"]

    def change(etag: str | None, **settings: Any) -> Any:
        headers = {} if etag is None else {"if-match": etag}
        return ada.ask("PATCH", path, json={"settings": settings, "reason": "slower"}, headers=headers)

    changed = change(etag, policy={"max_attempts": 7, "max_age": "3d"}, event_types=["order.*"])
    assert (changed.json()["policy"]["max_attempts"], changed.json()["policy"]["max_age"]) == (7, 3 * 24 * HOUR)
    assert (changed.json()["secrets"], changed.json()["event_types"]) == (created["secrets"], ["order.*"])
    stale = change(etag, event_types=None)
    assert (stale.status_code, stale.json()["error"]["code"]) == (412, "changed")
    assert change(f'"x", {changed.headers["etag"]}', event_types=None).json()["event_types"] == ["*"]
    assert change(None, url=None).status_code == 422
    assert change(None, url="http://127.0.0.1/").json()["error"]["code"] == "forbidden_address"
    rotated = ada.post(f"{path}/rotate-secret", secret="env:NEW", overlap="2h")
    assert [secret["ref"] for secret in rotated["secrets"]] == ["env:NEW", "env:S"]
    assert ada.post(f"{path}/disable", reason="moved") == {"enabled": False, "deliveries": 0}
    assert ada.post(f"{path}/enable") == {"enabled": True, "deliveries": 0}
    assert [destination["name"] for destination in ada.get("/destinations")["items"]] == ["books", "hooks"]


@pytest.mark.promise("api-etag")
def test_schema_update_rejects_a_stale_etag(api_rig: ApiRig) -> None:
    ada = api_rig.person()

    def put(schema: Any, etag: str | None, path: str = "/schemas") -> Any:
        body = {"event_type": "order.paid"} | ({} if schema is None else {"schema": schema})
        return ada.ask("POST", path, json=body, headers={} if etag is None else {"if-match": etag})

    assert put({"type": "object"}, '"x"').status_code == 412, "there is none"
    first = put({"type": "object"}, None).json()
    assert ada.get("/schemas")["items"] == [first]
    second = put({"type": "object", "required": ["order"]}, first["etag"]).json()
    stale = put({"type": "array"}, first["etag"])
    assert (stale.status_code, stale.json()["error"]["code"]) == (412, "changed")
    assert put(None, first["etag"], "/schemas/remove").status_code == 412
    ada.post("/schemas", 422, event_type="order.paid", schema=None)
    assert ada.get("/schemas")["items"] == [second]
    assert put(None, second["etag"], "/schemas/remove").status_code == 200


@pytest.mark.promise("api-etag")
def test_limit_update_rejects_a_stale_etag(api_rig: ApiRig) -> None:
    ada, gate = api_rig.person(), {"kind": "destination", "name": "hooks"}

    def put(etag: str | None, path: str = "/limits", **limit: Any) -> Any:
        return ada.ask("POST", path, json={"gate": gate, **limit}, headers={} if etag is None else {"if-match": etag})

    assert put('"x"', rate="5/s").status_code == 412, "there is none"
    first = put(None, rate="5/s").json()
    assert [row["etag"] for row in ada.get("/limits")["items"]] == [first["etag"]]
    second = put(first["etag"], concurrency=3).json()
    stale = put(first["etag"], concurrency=9)
    assert (stale.status_code, stale.json()["error"]["code"]) == (412, "changed")
    assert put(first["etag"], "/limits/clear").status_code == 412
    assert ada.get("/limits")["items"][0]["concurrency"] == 3
    with pytest.raises(Conflict, match="changed"):  # who was quicker than the look before
        api_rig.night.app.limits.set(
            Gate(GateKind.DESTINATION, api_rig.night.ids["hooks"]), seen=Limit(), concurrency=9
        )
    assert put(second["etag"], "/limits/clear").status_code == 200
    api_rig.night.app.limits.set(Gate(GateKind.DESTINATION, "hooks"), rate="5/s")  # what handlers call one of their own
    (label_limit,) = ada.get("/limits")["items"]
    assert put(second["etag"], "/limits/clear").status_code == 412
    assert put(label_limit["etag"], "/limits/clear").status_code == 200
    assert put(label_limit["etag"], "/limits/clear").status_code == 404


@pytest.mark.promise("api-etag")
def test_approval_rule_update_rejects_a_stale_etag(api_rig: ApiRig) -> None:
    ada = api_rig.person()

    def put(threshold: str, etag: str) -> Any:
        body = {"approve_over": threshold, "reason": "careful"}
        return ada.ask("POST", "/redrives/rules", json=body, headers={"if-match": etag})

    first = ada.ask("GET", "/redrives/rules").headers["etag"]
    second = put("500", first)
    stale = put("600", first)
    assert (stale.status_code, stale.json()["error"]["code"]) == (412, "changed")
    assert ada.get("/redrives/rules")["approve_over"] == 500
    with pytest.raises(Conflict, match="changed"):  # who was quicker than the look before
        api_rig.night.app.plans.set_approval_threshold(9, reason="careful", seen=RecoveryRules(approve_over=2))
    assert put("never", second.headers["etag"]).json()["approve_over"] is None


@pytest.mark.slow
def test_every_list_resumes_from_its_cursor(api_rig: ApiRig, monkeypatch: pytest.MonkeyPatch) -> None:
    """Also where what stood at its end is gone by then."""
    console = api_rig.night
    for name in ("a", "b", "c"):
        console.destination(name, f"tenant {name}")
        console.app.destinations.set_schema(f"order.{name}", {"type": "object"})
        console.app.limits.set(Gate(GateKind.TENANT, name), concurrency=3)
        console.app.pause(tenant=name, as_is=True, reason="moving")
        console.desk.pass_time(SECOND)
        console.desk.change(
            "INSERT INTO @worker (name, host, pid, version, routes, started_at, seen_at)"
            " SELECT ?, host, pid, version, routes, ?, seen_at FROM @worker LIMIT 1",
            name,
            console.desk.now,
        )
    ada = api_rig.person()
    for path in ("/destinations", "/schemas", "/limits", "/pauses", "/workers"):
        all_items = ada.get(path)["items"]
        assert len(all_items) >= 3, path
        assert [*chain(*ada.pages(path, 1))] == all_items, path
    first = ada.get("/limits", limit=2)
    console.app.limits.clear(Gate(GateKind.TENANT, "b"))
    console.app.resume(tenant="b", reason="there")
    assert [limit["name"] for limit in ada.get("/limits", after=first["next"])["items"]] == ["c"]


@pytest.mark.promise("api-references")
def test_only_a_global_admin_can_reference_server_secrets(api_rig: ApiRig) -> None:
    root, tenant_admin = api_rig.person("root"), api_rig.person("own", Role.ADMIN, ["default"])
    settings = {"url": "https://example.com/a", "headers": [["X-Key", "env:HOME"]]}
    for person in (tenant_admin, api_rig.person("ops", Role.OPERATOR)):
        refused = person.post("/destinations", 403, name="spy", settings=settings)
        assert refused["param"] == "settings.headers"
        signed = {"url": "https://example.com/a", "secrets": [{"ref": "env:S"}]}
        assert person.post("/destinations", 403, name="spy", settings=signed)["param"] == "settings.secrets"
        shared = {"url": "https://example.com/a", "credential_scope": "vendor"}  # it could ask all of them to wait
        assert person.post("/destinations", 403, name="spy", settings=shared)["param"] == "settings.credential_scope"
    path = f"/destinations/{root.post('/destinations', name='books', settings=settings)['destination_id']}"
    assert tenant_admin.ask("PATCH", path, json={"settings": {"url": "https://example.org/"}}).status_code == 403
    assert tenant_admin.ask("PATCH", path, json={"settings": {"event_types": ["a.b"]}}).status_code == 200
    assert tenant_admin.post("/destinations", name="plain", settings={"url": "https://example.com/b"})["enabled"]


@pytest.mark.slow
def test_destination_test_endpoint_sends_a_real_http_request(api_rig: ApiRig, tmp_path: Path) -> None:
    ada = api_rig.person()
    with Receiver(tmp_path) as receiver:
        port = urlsplit(receiver.url("/")).port or 0
        api_rig.night.app.address_policy = AddressPolicy(
            (ip_network("127.0.0.0/8"),), frozenset({443, port}), allow_http=True
        )
        settings = {"url": receiver.url("/hooks"), "allow_http": True}
        created = ada.post("/destinations", name="local", settings=settings)
        test_result = ada.post(f"/destinations/{created['destination_id']}/test")
        assert (test_result["delivered"], test_result["status"]) == (True, 200)
        assert len(receiver.requests()) == 1


@pytest.mark.promise("api-operates")
def test_pauses_and_limits_can_be_set_and_cleared(api_rig: ApiRig) -> None:
    ada = api_rig.person()
    gate = {"kind": "destination", "name": "hooks"}
    paused = ada.post("/pauses", destination="hooks", reason="moving", duration="2h", age="stop")
    assert (paused.pop("object"), paused.pop("warnings")) == ("NewPause", [])
    assert (paused["age"], paused["name"]) == ("stop", api_rig.night.ids["hooks"])
    assert ada.get("/pauses")["items"] == [{**paused, "members": []}]
    assert ada.get("/pauses", tenant="default")["items"] == [{**paused, "members": []}]
    assert ada.get("/pauses", tenant="acme")["items"] == []
    assert ada.get("/status")["pauses"] == [paused]
    assert ada.post("/pauses", 409, destination="hooks", reason="again")["code"] == "conflict"
    assert ada.post("/pauses", 404, tenant="nobody", reason="x")["param"] == "tenant"
    assert ada.post("/pauses/resume/preview", destination="hooks")["in_doubt"] == {"count": 0, "more": False}
    assert ada.post("/pauses/resume", destination="hooks", reason="moved")["pause"]["ended_why"] == "moved"
    limit = ada.post("/limits", gate=gate, rate="5/s", concurrency=3)
    assert (limit["rate"], limit["concurrency"]) == ("5/s", 3)
    assert ada.post("/limits", gate=gate, rate=None, concurrency=4)["rate"] == "5/s", "null removes nothing"
    assert ada.post("/limits", 422, gate=gate, rate="1/s", without=["rate"])["param"] == "without"
    assert ada.post("/limits", gate=gate, without=["rate"])["rate"] is None
    assert len(ada.get("/limits")["items"]) == 1
    assert ada.post("/limits/clear", gate=gate)["name"] == api_rig.night.ids["hooks"]
    assert ada.post("/limits/unblock", 404, gate=gate, reason="x")["code"] == "not_found"


@pytest.mark.slow
@pytest.mark.promise("api-operates")
def test_monitoring_routes_report_deliveries_and_workers(api_rig: ApiRig) -> None:
    ada = api_rig.person()
    ids = api_rig.night.publish(2, "default")
    assert ada.get("/status")["dispositions"]["waiting"] == {"count": 2, "more": False}
    assert ada.get("/status/due")["due"]["count"] == 2
    api_rig.night.work(BUSY)
    overview = ada.get("/overview", lately="3h")
    assert (overview["cause"], overview["destinations"][0]["does"], overview["destinations"][0]["dead"]) == (
        "failing",
        "fails",
        2,
    )
    assert ada.get("/workers")["items"][0]["name"] == "w1"
    assert ada.get("/why", target=ids[0])["delivery"] == ids[0]
    assert ada.get("/why", 404, target="nobody")["code"] == "not_found"
    assert ada.get("/doctor")["deliveries"] == 2
    entries = ada.get("/audit", limit=1)
    assert (
        ada.get("/audit", after=entries["next"], action="destination")["items"][0]["did"] == "added destination hooks"
    )


@pytest.mark.promise("api-operates")
def test_schedules_can_be_run_paused_and_backfilled(api_rig: ApiRig) -> None:
    @api_rig.night.app.schedule("report", cron="0 * * * *")
    def report(context: object, payload: object) -> None: ...

    ada = api_rig.person()
    assert ada.get("/schedules")["items"][0]["name"] == "report"
    due = "2026-12-01T02:00:00Z"
    assert ada.post("/schedules/report/run", at=due)["decision"] == "requested"
    assert ada.post("/schedules/report/backfill", since=due, until="2026-12-01T05:00Z") == {"requested": 2}
    runs = ada.get("/schedules/report/runs")["items"]
    assert len(runs) == 3
    assert [*chain(*ada.pages("/schedules/report/runs", 1))] == runs
    assert ada.post("/schedules/report/pause", reason="moving")["paused_why"] == "moving"
    assert ada.post("/schedules/report/resume", reason="moved")["paused_at"] is None
    assert ada.post("/schedules/report/remove", 409, reason="retired")["code"] == "conflict"
    assert ada.get("/schedules/other/runs", 404)["code"] == "not_found"


@pytest.mark.slow
@pytest.mark.promise("api-operates")
def test_api_previews_and_runs_a_sweep_and_paginates_its_results(tmp_path: Path) -> None:
    shop = Shop(f"sqlite:///{tmp_path}/shop.db", tmp_path)
    tenants = [f"t{number}" for number in range(5)]
    held = [shop.add(tenant, 200, 2)[0] for tenant in tenants][3]
    shop.place("t3", held)
    with Redrive(shop.url, cleanup=tomllib.loads(POLICY)["cleanup"]) as app:
        app.init()
        app.sweeps.install()
        ada = ApiUser(Api(app), app.tokens.create("ada", Role.ADMIN)[0])

        planned = ada.pages("/sweeps/preview", 2, policy="notes", at=AT)
        assert [[row["tenant"] for row in page] for page in planned] == [tenants[:2], tenants[2:4], tenants[4:]]
        sweep = ada.post("/sweeps", policy="notes", at=AT)["id"]
        app.run(burst=True)
        assert shop.notes() == {held}
        results = [row for page in ada.pages(f"/sweeps/{sweep}/tenants", 2) for row in page]
        assert [(row["tenant"], row["deleted"], row["held"]) for row in results] == [
            (tenant, 1, 1) if tenant == "t3" else (tenant, 2, 0) for tenant in tenants
        ]
        assert ada.get(f"/sweeps/{sweep}/tenants", 404, after="nobody")["param"] == "after"
        assert (ada.get(f"/sweeps/{sweep}")["deleted"], ada.get(f"/sweeps/{sweep}/proof")["problems"]) == (9, [])
        assert ada.get("/sweeps")["items"][0]["id"] == sweep
        details = json.dumps({"rules": "delivered=30d", "delivered": 1, "no_op": 0, "cancelled": 0, "dead": 0})
        for late_us in (0, SECOND):  # runs of the ledger's own retention
            app.ledger.transact_sync(
                lambda tx, now, at=late_us: append_audit(tx, now + at, "x", PURGED, "ledger", None, None, details),
                "purge",
            )
        older_sweeps = [
            ada.post("/sweeps", policy="notes", at=at)["id"] for at in ("2026-08-19T02:00Z", "2026-08-20T02:00Z")
        ]
        listed = ada.get("/sweeps")["items"]
        assert [row["id"] for row in listed[2:]] == [sweep, *reversed(older_sweeps)]
        assert [*chain(*ada.pages("/sweeps", 1))] == [*chain(*ada.pages("/sweeps", 2))] == listed
        assert ada.get("/sweeps", 422, after="nonsense")["param"] == "after"
        browser = TestClient(Console(app), headers=SAME_ORIGIN)
        browser.post("/sign-in", data={"token": app.tokens.create("ben", Role.VIEWER)[0]})
        assert sweep in browser.get("/sweeps").text
        assert "Done: 9 rows" in browser.get(f"/sweeps/{sweep}").text
    shop.engine.dispose()


@pytest.mark.slow
def test_api_mounts_with_the_console_under_a_path_prefix(api_rig: ApiRig) -> None:
    combined = beside(api_rig.api, Console(api_rig.night.app))
    mounted = TestClient(Starlette(routes=[Mount("/redrive", combined)]))
    spec = mounted.get("/redrive/api/v1/openapi.json").json()
    assert spec["servers"] == [{"url": "/redrive/api/v1"}]
    refused = mounted.get("/redrive/api/v1/status").json()["error"]
    assert mounted.get(refused["doc_url"]).json()["status"] == 401
    assert "Sign in" in mounted.get("/redrive/").text
    assert TestClient(combined).get("/api/v1/nothing").json()["error"]["code"] == "not_found"

"""Finding a job by its Celery ID, and reading its arguments, in the console and the CLI."""

import json
import time
from contextlib import closing
from decimal import Decimal
from uuid import uuid4

import pytest
from celery import chain, chord
from starlette.testclient import TestClient
from tests.support.celery_bridge_rig import bridge_rig
from tests.support.cli_rig import call, ok, run
from tests.support.console_forms import press, visible
from tests.support.console_rig import SAME_ORIGIN
from tests.support.policies import full_policy
from tests.support.reads_support import LEDGERS
from tests.support.sensitive_rig import SECRET_KEYS

from redrive.api import Api
from redrive.console import Console
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role
from redrive.domain.units import HOUR, SECOND
from redrive.ledger.queries import builder, search, text_search
from redrive.ledger.queries.criteria import DeadLetterFilter, DeliveryFilter

pytestmark = [pytest.mark.slow, pytest.mark.full_except("postgres")]


@pytest.fixture(params=LEDGERS)
def rig(request, tmp_path, monkeypatch):
    # Commands use the real clock, and ignore jobs from its future.
    monkeypatch.setattr("tests.support.reads_support.START", (int(time.time()) - 600) * SECOND)
    options = {"tenant": lambda task_call: task_call.kwargs.get("shop"), "app_options": {"secret_keys": SECRET_KEYS}}
    with bridge_rig(request, tmp_path, **options) as bridge:
        yield bridge
        bridge.harness.pass_time(HOUR)  # past the times that the commands wrote


@pytest.fixture
def charge(rig, monkeypatch):
    """A task that always fails, and whose tenant is its argument ``shop``."""
    monkeypatch.setenv("REDRIVE_LEDGER", rig.app.url)
    monkeypatch.setenv("REDRIVE_ENVIRONMENT", "test")

    @rig.task
    def charge(*args, **kwargs):
        raise ValueError("declined")

    return charge


@pytest.fixture
def short_scans(monkeypatch):
    """Make each page of a text search read one delivery, as if the ledger were large."""
    monkeypatch.setattr(text_search, "_TIME_LIMIT_S", 0)


def token(rig, role=Role.OPERATOR, **limits):
    return rig.app.tokens.create(uuid4().hex, role, **limits)[0]


def sign_in(rig, role=Role.OPERATOR, **limits):
    browser = TestClient(Console(rig.app), headers=SAME_ORIGIN)
    assert browser.post("/sign-in", data={"token": token(rig, role, **limits)}).status_code == 200
    return browser


def send(rig, task, task_id, **kwargs):
    return rig.job(task.apply_async(kwargs=kwargs, task_id=task_id)).id


def listed(*options):
    return [item["id"] for item in ok("delivery", "list", *options, "-o", "jsonl").lines]


@pytest.mark.parametrize("task_id", [str(uuid4()), "sync:7/a b"], ids=["uuid", "custom"])
def test_show_finds_the_latest_job_in_the_callers_scope(rig, charge, task_id):
    jobs = [send(rig, charge, task_id, shop=shop) for shop in ("acme", "acme", "zenith")]

    assert ok("show", task_id, "-o", "json").json["id"] == jobs[2]
    assert rig.app.show(task_id, tenant="acme").id == jobs[1]
    with closing(AsgiServer(Api(rig.app), "127.0.0.1", 0, only=True)) as server:

        def show(subject, secret):
            env = {"REDRIVE_LEDGER": server.address, "REDRIVE_TOKEN": secret}
            return run("show", subject, "-o", "json", env=env)

        assert show(task_id, token(rig, Role.VIEWER, tenants=["acme"])).json["id"] == jobs[1]
        unknown_id = task_id[:-1] + "x"
        for secret in (token(rig, tenants=["other"]), token(rig, event_types=["order.*"])):
            hidden, unknown = show(task_id, secret), show(unknown_id, secret)
            assert (hidden.out, hidden.err) == ("", unknown.err.replace(unknown_id, task_id))


def test_why_explains_the_latest_job_unless_a_tenant_has_that_name(rig, charge):
    jobs = [send(rig, charge, "task-1", shop=shop) for shop in ("acme", "zenith")]
    send(rig, charge, "acme", shop="acme")

    assert ok("why", "task-1", "-o", "json").json["delivery"] == jobs[1]
    assert rig.app.insight.why("task-1", tenant="acme").delivery == jobs[0]
    assert rig.app.insight.why("acme").kind == "tenant"


def test_command_does_not_import_celery(rig, charge, tmp_path):
    job = send(rig, charge, "task-1", order=7)

    shown = call(
        "show", "task-1", "--ledger", rig.app.url, cwd=tmp_path, REDRIVE_ENVIRONMENT="test", PYTHONPROFILEIMPORTTIME="1"
    )

    assert job in shown.out
    assert not [line for line in shown.err.splitlines() if line.endswith((" celery", " kombu"))]


def test_search_finds_old_jobs_on_its_first_page(rig, charge, short_scans):
    task_id = str(uuid4())
    jobs = [send(rig, charge, task_id, shop="acme") for _ in range(3)]
    newer = send(rig, charge, "newer", shop="acme", about=task_id)
    send(rig, charge, "newest", shop="acme")

    assert [view.id for view in rig.app.operations.find(task_id).items] == [jobs[2]]
    assert sorted(listed("--search", task_id, "--all")) == sorted([*jobs, newer])
    assert listed("--search", task_id, "--all", "--state", "dead") == []
    assert [view.id for view in rig.app.operations.find_by_key(task_id)] == jobs[::-1]
    for tenant, is_listed in (("acme", True), ("other", False)):
        page = sign_in(rig, Role.VIEWER, tenants=[tenant]).get("/deliveries", params={"search": task_id}).text
        assert [job in page for job in jobs] == [is_listed] * 3


def test_replaced_task_is_found_with_its_replacement(rig, charge):
    @rig.task(bind=True)
    def delegate(self):
        raise self.replace(charge.s(7))

    result = delegate.delay()
    rig.work()

    assert ok("show", result.id, "-o", "json").json["handler"] == "charge"
    assert [view.handler for view in rig.app.operations.find_by_key(result.id)] == ["charge", "delegate"]


def test_key_filters_select_every_job_with_the_id(rig, charge):
    dead = [send(rig, charge, "task-1", shop="acme") for _ in range(3)]
    send(rig, charge, "task-2", shop="acme")
    rig.work()
    waiting = [send(rig, charge, "task-1", shop="acme") for _ in range(2)]
    foreign = send(rig, charge, "task-1", shop="zenith")
    native = rig.app.enqueue(
        "mail", None, key="task-1", tenant="acme", policy=full_policy(), allow_unknown=True
    ).delivery_id
    filters = {"handler": "charge", "key": "task-1"}

    plan = rig.app.ledger.read_sync(lambda tx: builder._plan_search(tx, DeliveryFilter(**filters), None))
    assert (plan.start, len(plan.deliveries[1].clauses)) == ("seq", 6)
    assert len(rig.app.ledger.read_sync(lambda tx: search._candidate_seqs(tx, DeadLetterFilter(**filters)))) == 6
    assert listed("--key", "task-1") == [*dead, *waiting, foreign, native][::-1]

    options = ("--key", "task-1", "--handler", "charge", "--tenant", "acme", "--reason", "test", "--yes")
    assert "excluded: 3 " in run("recover", *options, "--dry-run").err  # they may have taken effect
    assert {item["delivery"] for item in ok("dead", "list", *options[:4], "-o", "jsonl").lines} == set(dead)
    ok("cancel", *options)
    assert set(listed("--state", "cancelled")) >= set(waiting)
    assert set(listed("--state", "waiting")) == {foreign, native}


def test_api_cancels_by_celery_id(rig, charge):
    jobs = [send(rig, charge, "task-1", shop=shop) for shop in ("acme", "acme", "acme", "zenith")]
    api = TestClient(Api(rig.app), headers={"authorization": f"Bearer {token(rig, tenants=['acme'])}"})

    response = api.post(
        "/api/v1/cancel", json={"tenant": "acme", "handler": "charge", "key": "task-1", "reason": "test"}
    )

    assert response.status_code == 200, response.text
    assert listed("--state", "waiting") == jobs[3:]


def test_arguments_are_shown_and_searched_without_the_envelope(rig, charge):
    order = uuid4()
    first = charge.s(7, order=order, total=Decimal("9.50"), password="planted").set(kwargsrepr="", task_id="first")
    chain(first, *(charge.s(step="later") for _ in range(30)))()
    job, summary = rig.app.show("first").id, f'7, order="{order}", total="9.50", password=***'

    assert summary in ok("delivery", "list", "--arguments").out
    browser = sign_in(rig)
    assert summary in visible(press(browser, browser.get("/deliveries").text, "Show arguments"))
    assert summary in visible(browser.get(f"/deliveries/{job}").text)
    viewer = sign_in(rig, Role.VIEWER)
    viewer.cookies.set("redrive_arguments", "1")
    assert str(order) not in viewer.get(f"/deliveries/{job}").text
    audited = [entry.after for entry in rig.app.audit.export() if entry.action == "delivery.arguments_viewed"]
    assert [json.loads(details)["deliveries"] for details in audited] == [[job]] * 3
    for text, jobs in ((f"order={order}", [job]), ("total=9.50", [job]), ("step=later", []), ("lang=py", [])):
        assert listed("--search", text) == jobs
    assert job in browser.get("/deliveries", params={"search": f"order={order}"}).text


def test_sensitive_arguments_are_neither_shown_nor_searched(rig, charge):
    charge.sensitive = True
    job, browser = send(rig, charge, "task-1", card="planted"), sign_in(rig)

    page = press(browser, browser.get("/deliveries", params={"search": "task-1"}).text, "Show arguments")
    shown = page + browser.get(f"/deliveries/{job}").text + ok("delivery", "list", "--arguments").out

    assert (job in page, "planted" in shown, listed("--search", "card=planted")) == (True, False, [])


def correct(job, payload):
    return run("correct", job, json.dumps(payload), "--reason", "typo", "--allow-in-doubt", "-o", "json")


@pytest.mark.parametrize("shape", ["chain", "chord"])
def test_correction_continues_the_task_and_its_workflow(rig, charge, shape):
    invert, total = rig.task(lambda number: 1 / number, name="invert"), rig.task(lambda parts: sum(parts), name="total")
    first = invert.s(0).set(task_id="first")
    workflow = first | invert.s() if shape == "chain" else chord([first, invert.s(2 / 3)], total.s())
    result = workflow.delay()
    rig.work()
    original, message = rig.app.show("first").id, json.loads(ok("show", "first", "--payload").out)
    assert "Celery task ID" in sign_in(rig).get(f"/deliveries/{original}").text
    invalid_payloads = {"number": 2}, message | {"headers": message["headers"] | {"id": "other"}}
    assert [correct(original, payload).error["code"] for payload in invalid_payloads] == ["payload_invalid"] * 2

    long_message = message | {"args": ["two"], "trailer": "x" * 3000}
    failing = rig.app.correct(original, long_message, reason="typo", allow_in_doubt=True).id
    assert rig.app.operations.arguments([failing]) == {failing: '"two"'}
    assert rig.app.show("first").id == failing
    rig.work()
    assert correct(failing, {"number": 2}).error["code"] == "payload_invalid"
    assert correct(failing, message | {"args": [2]}).code == 0
    rig.work(after_s=3600)

    assert [rig.celery.AsyncResult(task_id).get(timeout=0) for task_id in ("first", result.id)] == [0.5, 2]

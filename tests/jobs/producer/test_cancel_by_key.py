"""Sequences and cancellation in the SQL API, and the REST route that cancels in the same way."""

import json
import re
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

import psycopg
import pytest
from tests.support.api_rig import ApiUser
from tests.support.endpoints_rig import add_internal
from tests.support.policies import full_policy
from tests.support.waiting import DEADLINE_S

from redrive import Permanent
from redrive.api import Api
from redrive.domain.actor import Role
from redrive.domain.policy import JOBS
from redrive.domain.selectors import without_none

pytestmark = [pytest.mark.slow, pytest.mark.promise("cancel-by-key")]

PAGE = Path(__file__).parents[3] / "docs/reference/sql.md"
on_postgres = pytest.mark.parametrize("saas", ["postgres"], indirect=True)
on_both_interfaces = pytest.mark.parametrize(
    ("saas", "cancel"), [("postgres", "sql"), ("postgres", "rest"), ("sqlite", "rest")], indirect=True
)


class Counts(NamedTuple):
    cancelled: int = 0
    running: int = 0
    finished: int = 0


class Refused(Exception):
    pass


def create_producer_role(conn):
    """Create a role with a producer's documented grants. Return its name, and the grants that cancelling adds."""
    text, role = PAGE.read_text(), f"shop_{conn.info.dbname}"
    producers_grants = re.findall(r"```sql\n(GRANT .*?)```", text, re.DOTALL)[0].replace("TO shop", f"TO {role}")
    own_grants = re.findall(r"`(GRANT [^`]*)`", text.partition("- `cancel` also needs")[2].partition("\n- ")[0])
    conn.execute(f"CREATE ROLE {role}; {producers_grants}")
    return role, "".join(f"{grant} TO {role};" for grant in own_grants)


@pytest.fixture
def cancel(request, saas):
    """Return a function that cancels through one interface, and returns its counts."""
    add_internal(saas, policy=full_policy(max_attempts=3))
    user = ApiUser(Api(saas.app), saas.app.tokens.create("ada", Role.OPERATOR)[0])

    def through_sql(tenant, key, handler=None):
        with psycopg.connect(saas.url) as conn:
            try:
                arguments = [tenant, None if key is None else json.dumps(key), handler]
                return conn.execute("SELECT * FROM redrive.cancel(%s, %s, %s)", arguments).fetchone()
            except psycopg.errors.InvalidParameterValue:
                raise Refused from None

    def through_rest(tenant, key, handler=None):
        response = user.ask("POST", "/cancel", json={"tenant": tenant, "key": key, **without_none(handler=handler)})
        if response.is_client_error:
            raise Refused
        return tuple(response.json()[name] for name in ("cancelled", "running", "finished"))

    return through_sql if request.param == "sql" else through_rest


@on_both_interfaces
def test_cancels_one_key_of_one_tenant_and_lets_its_sequence_continue(saas, cancel):
    def publish(key, tenant, **options):
        return saas.app.publish("jobs.remind", {}, event_id=key, tenant=tenant, sequence="a", **options).deliveries[0]

    publish(("reminder", 1), "acme", delay="1d")
    kept = [publish(("reminder", 2), "acme"), publish(("reminder", 1), "zenith")]
    for tenant, key in ((None, ["reminder", 1]), ("acme", None), ("", ["reminder", 1]), ("acme", [])):
        with pytest.raises(Refused):
            cancel(tenant, key)
    assert [cancel("acme", ["reminder", 1]) for _ in range(2)] == [Counts(cancelled=1), Counts(finished=1)]
    assert cancel("acme", "unknown") == Counts()
    saas.work(after=30)
    saas.work(after="2d")
    assert sorted(saas.received()) == sorted(kept)


@on_both_interfaces
def test_cancels_a_job_also_if_it_was_merged(saas, cancel):
    options = {"tenant": "acme", "policy": JOBS, "allow_unknown": True, "delay": "1h"}
    saas.app.enqueue("mail", key=1, **options)
    saas.app.enqueue("mail", key=2, if_pending="replace", **options)
    assert [cancel("acme", 1), cancel("acme", 1, "other")] == [Counts()] * 2
    assert [cancel("acme", key, "mail") for key in (1, 2)] == [Counts(cancelled=1)] * 2


@on_both_interfaces
@pytest.mark.promise("key-spellings")
def test_cancels_by_either_spelling_of_a_key(saas, cancel):
    saas.app.enqueue("mail", key=(1, "2"), tenant="acme", policy=JOBS, allow_unknown=True, delay="1h")
    saas.app.publish("jobs.remind", {}, event_id="3", tenant="acme", delay="1h")
    assert cancel("acme", "03") == Counts()
    assert [cancel("acme", ["1", 2], "mail"), cancel("acme", 3)] == [Counts(cancelled=1)] * 2


@on_both_interfaces
@pytest.mark.full_except("postgres-sql")
def test_running_delivery_is_not_retried(saas, cancel):
    has_arrived, may_respond = threading.Event(), threading.Event()
    saas.hooks.act = lambda headers, body: (has_arrived.set(), may_respond.wait(DEADLINE_S), {})[-1]
    saas.hooks.answers["/jobs"] = 500
    (delivery_id,) = saas.app.publish("jobs.remind", {}, event_id=1, tenant="acme").deliveries
    with ThreadPoolExecutor(1) as pool:
        worker = pool.submit(saas.work)
        assert has_arrived.wait(DEADLINE_S)
        results = [cancel("acme", 1) for _ in range(2)]
        may_respond.set()
        worker.result()
    assert (results, saas.app.operations.show(delivery_id).disposition) == ([Counts(running=1)] * 2, "cancelled")


@pytest.mark.parametrize("saas", ["sqlite"], indirect=True)
def test_restricted_token_cancels_only_within_its_tenants_and_event_types(saas):
    add_internal(saas)
    for event_type, tenant in (("jobs.remind", "zenith"), ("jobs.bill", "acme")):
        saas.app.publish(event_type, {}, event_id=1, tenant=tenant)
    token = saas.app.tokens.create("ada", Role.OPERATOR, tenants=["acme"], event_types=["jobs.remind"])[0]
    user = ApiUser(Api(saas.app), token)
    user.post("/cancel", 403, tenant="zenith", key=1)
    assert user.ask("POST", "/cancel", json={"key": 1}).is_client_error
    assert user.post("/cancel", tenant="acme", key=1) == {"cancelled": 0, "running": 0, "finished": 0}


@on_postgres
def test_cancellation_rolls_back_with_the_transaction_and_needs_the_documented_grants(saas):
    add_internal(saas)
    (delivery_id,) = saas.app.publish("jobs.remind", {}, event_id=1, tenant="acme", sequence="a").deliveries
    with psycopg.connect(saas.url) as conn, conn.transaction(force_rollback=True):
        role, own_grants = create_producer_role(conn)
        conn.execute(f"{own_grants} SET LOCAL ROLE {role}")
        assert conn.execute("SELECT * FROM redrive.cancel('acme', '1')").fetchone() == Counts(cancelled=1)
        assert conn.execute("SELECT * FROM redrive.cancel('acme', '1', 'mail')").fetchone() == Counts()
        conn.execute("SELECT redrive.publish('jobs.remind', '{}', '2', 'acme', sequence => 'a')")
    saas.work()
    assert saas.received() == [delivery_id]


@on_postgres
def test_sql_and_python_publish_into_the_same_sequence(saas):
    add_internal(saas, policy=full_policy(max_attempts=1))
    event = {"event_type": "jobs.step", "payload": {}, "tenant": "acme"}
    items = [
        event | {"event_id": "b", "sequence": 7},
        event | {"event_id": "free"},
        event | {"event_id": "c", "sequence": "7"},
    ]
    with psycopg.connect(saas.url, autocommit=True) as conn:
        query = """SELECT deliveries[1]
            FROM redrive.publish('jobs.step', '{}', '"a"', 'acme', sequence => '7', on_dead => 'block')"""
        (first,), (duplicate,) = (conn.execute(query).fetchone() for _ in range(2))
        rows = conn.execute("SELECT deliveries[1] FROM redrive.publish_many(%s)", [json.dumps(items)])
        (second,), (unordered,), (third,) = rows
        for options in (
            {"sequence": ""},
            {"sequence": 1.5},
            {"on_dead": "block"},
            {"sequence": "a", "on_dead": "stop"},
        ):
            with pytest.raises(psycopg.errors.InvalidParameterValue):
                conn.execute("SELECT redrive.publish_many(%s)", [json.dumps([event | {"event_id": "d"} | options])])
    (last,) = saas.publish("jobs.step", sequence=7).deliveries
    saas.hooks.answers["/jobs"] = 500
    saas.work(after=30)
    assert (duplicate, set(saas.received())) == (first, {first, unordered})
    saas.hooks.answers.clear()
    saas.app.cancel([first], dead=True, reason="obsolete")
    saas.work(after=30)
    assert saas.received()[2:] == [second, third, last]


@on_both_interfaces
@pytest.mark.parametrize("options", [{}, {"if_pending": "replace"}], ids=["plain", "merged"])
def test_closes_the_dead_letters_of_a_key_even_after_a_newer_job(saas, cancel, options):
    @saas.app.handler("payout")
    def payout(ctx, payload):
        raise Permanent

    for key in (1, 2, 1):
        saas.app.enqueue("payout", key=key, tenant="acme", **options)
        saas.work()
    count = 2 if options else 1
    assert cancel("acme", 1, "payout") == Counts(cancelled=count)
    assert cancel("acme", 1, "payout") == Counts(finished=1)
    assert [letter.key for letter in saas.app.operations.dead_letters().items] == ["2"]


@on_postgres
def test_documented_grants_suffice_to_close_a_dead_letter_and_other_roles_cannot(saas):
    add_internal(saas, policy=full_policy(max_attempts=1))
    saas.hooks.answers["/jobs"] = 500
    saas.app.publish("jobs.remind", {}, event_id=1, tenant="acme", sequence="a", on_dead="block")
    saas.work()
    with psycopg.connect(saas.url) as conn, conn.transaction(force_rollback=True):
        role, own_grants = create_producer_role(conn)
        query = "SELECT redrive.close_dead_letter(seq, 'shop', 'test') FROM redrive.delivery"
        with pytest.raises(psycopg.errors.InsufficientPrivilege), conn.transaction():
            conn.execute(f"SET LOCAL ROLE {role}; {query}")
        conn.execute(f"{own_grants} SET LOCAL ROLE {role}")
        assert conn.execute("SELECT * FROM redrive.cancel('acme', '1')").fetchone() == Counts(cancelled=1)


@on_postgres
def test_role_that_cannot_merge_cancels_a_job_that_another_role_merged(saas):
    add_internal(saas)
    with psycopg.connect(saas.url) as conn:
        role, cancel_grants = create_producer_role(conn)
        conn.execute("SELECT redrive.publish('jobs.index', '1', '7', 'acme', destination => 'jobs', debounce => '1h')")
        conn.execute(f"{cancel_grants} SET LOCAL ROLE {role}")
        assert conn.execute("SELECT * FROM redrive.cancel('acme', '7')").fetchone() == Counts(cancelled=1)
        conn.rollback()

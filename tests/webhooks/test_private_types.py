"""An event type that has been used only for jobs reaches no customer until an admin releases it."""

from dataclasses import replace

import psycopg
import pytest
from tests.support import stored
from tests.support.cli_rig import ok
from tests.support.endpoints_rig import CUSTOMER, add_internal

from redrive import Conflict, Event, Forbidden, InvalidInput, Redrive
from redrive.domain.actor import Actor, Role

pytestmark = [pytest.mark.slow, pytest.mark.promise("private-types")]

on_postgres = pytest.mark.parametrize("saas", ["postgres"], indirect=True)
SQL_JOB = "SELECT redrive.publish('mail.reset', '{}', %s, 'acme', destination => %s)"


@pytest.fixture
def endpoint(saas):
    return saas.acme.create(saas.hooks.url("/acme"))


@pytest.fixture
def jobs(saas, endpoint):
    return add_internal(saas)


def customer_types(saas, endpoint):
    return sorted(delivery.event_type for delivery in saas.acme.deliveries(endpoint).items)


def unsent(saas, tenant=None):
    blockers = saas.app.insight.health(tenant=tenant).blockers
    return [blocker.name for blocker in blockers if (blocker.code, blocker.severity) == ("unsent", "incident")]


@pytest.mark.parametrize("history", ["dropped", "addressed", "removed", "erased"])
def test_job_type_stays_private_and_is_reported_until_it_is_released(saas, endpoint, jobs, history):
    name = "jobs.reset" if history == "dropped" else "mail.reset"
    saas.publish(name, "zenith", destination=None if history == "dropped" else "jobs")
    if history == "dropped":
        saas.app.destinations.update("jobs", replace(jobs.settings, event_types=("other.**",)), reason="tidying")
    elif history == "removed":
        saas.app.destinations.remove("jobs", reason="replaced")
    elif history == "erased":
        saas.app.erase_tenant("zenith", reason="request")

    assert saas.publish(name).warning
    assert saas.publish(name, sequence="order").warning
    assert (unsent(saas), unsent(saas, "acme"), unsent(saas, "other")) == ([f"http/{name}"], [f"http/{name}"], [])
    assert not saas.app.preview_resend(destination=endpoint.id, backfill=True).copies
    assert not saas.publish(name, destination=endpoint.id).deliveries
    assert not customer_types(saas, endpoint)

    assert saas.app.destinations.release_type(name, reason="now public").was_private
    assert not saas.publish(name).warning
    assert customer_types(saas, endpoint) == [name]
    assert f"http/{name}" not in unsent(saas)


def test_unsent_job_is_an_incident_until_an_hour_after_the_last_and_never_hides_another(saas, jobs):
    saas.publish("mail.reset", destination="jobs")
    for _ in range(2):
        saas.publish("mail.reset")
        saas.clock.advance("59m")
        codes = [blocker.code for blocker in saas.app.insight.health().blockers if blocker.severity == "incident"]
        assert codes == ["no_worker", "unsent"]
    saas.clock.advance("1m")
    blockers = saas.app.insight.health().blockers
    assert [(entry.severity, entry.waiting.count) for entry in blockers if entry.code == "unsent"] == [("warning", 2)]


def test_first_job_protects_the_events_of_the_same_call_and_of_the_next(saas, endpoint, jobs):
    events = [Event("mail.reset", {}, tenant="acme", destination=target) for target in (None, "jobs", None)]
    results = saas.app.publish_many([*events, Event("order.paid", {}, tenant="acme")])
    assert [bool(result.warning) for result in results] == [True, False, True, False]
    saas.publish("mail.reset")
    assert customer_types(saas, endpoint) == ["order.paid"]


def test_types_that_customers_get_keep_arriving_in_the_same_way(saas, endpoint, jobs):
    for _ in range(2):
        assert saas.publish("order.paid").deliveries
        assert saas.publish("export.done", destination=endpoint.id).deliveries
        for name in ("order.paid", "export.done"):
            saas.publish(name, destination="jobs")
    assert not saas.publish("export.done").deliveries


def test_erasing_the_first_recipient_of_a_type_does_not_take_it_from_the_others(saas, endpoint, jobs):
    saas.zenith.create(saas.hooks.url("/zenith"))
    for name in ("order.paid", "order.sent"):
        saas.publish(name, "zenith")
    saas.publish("order.paid")
    saas.publish("order.sent", destination="jobs")
    saas.app.erase_tenant("zenith", reason="request")
    saas.publish("order.paid", destination="jobs")
    assert all(saas.publish(name).deliveries for name in ("order.paid", "order.sent"))


def test_customers_example_does_not_release_a_type(saas, endpoint, jobs):
    saas.acme.send_example(endpoint, "mail.reset", actor=CUSTOMER)
    saas.publish("mail.reset", destination="jobs")
    assert not any(saas.publish("mail.reset", destination=target).deliveries for target in (None, endpoint.id))


def test_subscribing_makes_a_leaked_type_private_again(saas, endpoint):
    (leaked,) = saas.publish("jobs.reset").deliveries
    saas.work()
    jobs = add_internal(saas, reason="it is a job")
    saas.publish("jobs.reset", destination="jobs")
    saas.app.destinations.update("jobs", replace(jobs.settings, event_types=()))
    assert not saas.app.preview_resend(destination=endpoint.id).copies
    saas.acme.resend(leaked, actor=CUSTOMER)
    assert not saas.publish("jobs.reset").deliveries


def test_release_needs_an_admin_and_is_audited_and_survives_further_jobs(saas, endpoint, jobs):
    release = saas.app.destinations.release_type
    for actor in (CUSTOMER, Actor("ada", Role.APPROVER), Actor("ada", Role.ADMIN, tenants=frozenset({"acme"}))):
        with pytest.raises(Forbidden):
            release("mail.reset", reason="public", actor=actor)
    with pytest.raises(Conflict):
        release("jobs.reset", reason="public")
    with pytest.raises(InvalidInput):
        release("mail.*", reason="public")
    ok("destination", "release-type", "mail.reset", "--reason", "public", "--yes", "--ledger", saas.url)
    assert [(entry.target, entry.reason) for entry in saas.audited("event_type.release")] == [("mail.reset", "public")]
    saas.publish("mail.reset", destination="jobs")
    saas.publish("mail.reset")
    assert customer_types(saas, endpoint) == ["mail.reset"]


@on_postgres
def test_first_uses_in_sql_do_not_wait_for_each_other_or_depend_on_a_rollback(saas, endpoint, jobs):
    notices = []
    with psycopg.connect(saas.url) as first, psycopg.connect(saas.url, options="-c lock_timeout=5s") as second:
        first.execute(SQL_JOB, ["1", "jobs"])
        second.execute(SQL_JOB, ["2", "jobs"])
        second.commit()
        first.rollback()
        first.add_notice_handler(lambda notice: notices.append(notice.severity_nonlocalized))
        first.execute(SQL_JOB, ["3", None])
        first.execute(SQL_JOB, ["4", "jobs"])
        assert first.execute("SELECT count(*) FROM redrive.event_type_use").fetchone() == (1,)
    assert (notices, customer_types(saas, endpoint)) == (["WARNING"], [])


@on_postgres
def test_first_use_does_not_conflict_with_other_serializable_publishes(saas, endpoint, jobs):
    publish = "SELECT redrive.publish(%s, '{}', to_json(gen_random_uuid()), 'acme', destination => %s)"
    saas.publish("order.paid")
    saas.publish("jobs.other")
    with psycopg.connect(saas.url) as first, psycopg.connect(saas.url) as traffic:
        first.isolation_level = traffic.isolation_level = psycopg.IsolationLevel.SERIALIZABLE
        for arguments in (["mail.reset", "jobs"], ["jobs.new", None], ["order.new", None]):
            traffic.execute(publish, ["order.paid", None])
            first.execute(publish, arguments)
            traffic.execute(publish, ["order.paid", None])
            traffic.commit()
            first.commit()
    saas.app.destinations.update("jobs", replace(jobs.settings, event_types=()), reason="tidying")
    saas.publish("order.new", destination="jobs")
    assert [name for name in ("mail.reset", "jobs.new", "order.new") if saas.publish(name).deliveries] == ["order.new"]


@on_postgres
def test_transaction_that_cannot_see_the_first_job_does_not_release_its_type(saas, endpoint, jobs):
    saas.publish("order.paid")
    saas.publish("jobs.other")
    with psycopg.connect(saas.url) as conn:
        conn.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ
        conn.execute("SELECT 1")
        saas.publish("mail.reset", destination="jobs")
        conn.execute(SQL_JOB, ["100", None])
    assert saas.publish("mail.reset").warning
    assert unsent(saas) == ["http/mail.reset"]
    saas.app.erase_tenant("acme", reason="request")
    assert saas.app.destinations.release_type("mail.reset", reason="now public").was_private


@pytest.mark.critical
@pytest.mark.real_migrations
@pytest.mark.parametrize("backend", ["sqlite", "postgres"])
def test_upgrade_derives_private_types_from_the_history(backend, request, tmp_path):
    url = request.getfixturevalue("database") if backend == "postgres" else f"sqlite:///{tmp_path}/old.db"
    stored.load("0.8.0", url, "job-types")  # only the internal destination has received jobs.reset and mail.reset
    ok("ledger", "migrate", "--ledger", url)
    with Redrive(url) as app:
        app.destinations.update("jobs", replace(app.destinations.get("jobs").settings, event_types=()), reason="tidy")
        names = ("order.paid", "order.new", "jobs.leaked", "jobs.reset", "mail.reset")
        assert [name for name in names if app.publish(name, {}).deliveries] == ["order.paid", "order.new"]

"""The tenants, encryption, erasure and retention of Celery's jobs and states."""

import logging
import re

import pytest
from celery import Celery
from tests.support.celery_bridge_rig import bridge_rig
from tests.support.copies import copy_of
from tests.support.fleet_support import execute
from tests.support.reads_support import LEDGERS
from tests.support.sensitive_rig import SECRET_KEYS

from redrive import Redrive, ResultUnavailable
from redrive.contrib.celery import run_on
from redrive.types import RetentionRules

pytestmark = [pytest.mark.slow, pytest.mark.promise("celery-stored-data"), pytest.mark.full_except("postgres")]
SECRET = "4111" + "-secret"


@pytest.fixture(params=LEDGERS)
def rig(request, tmp_path):
    options = {"tenant": lambda call: call.kwargs.get("shop"), "app_options": {"secret_keys": SECRET_KEYS}}
    with bridge_rig(request, tmp_path, **options) as bridge:
        yield bridge


def stored_text(rig):
    tables = ("delivery", "job_options", "job_result", "celery_state", "attempt", "transition", "error_stack")
    return repr([rig.rows(f"SELECT * FROM @{table}") for table in tables])


def define_charge(rig, **options):
    """Define a task that puts its argument in a state, a retry, and then its result or exception."""

    @rig.task(bind=True, **options)
    def charge(self, card, shop=None, fails=False):
        self.update_state(state="PROGRESS", meta={"card": card})
        if not self.request.retries:
            raise self.retry(countdown=0, exc=OSError(card))
        if fails:
            raise ValueError(card)
        return card

    return charge


def test_children_inherit_the_tenant_unless_the_function_names_one(rig):
    child = rig.task(lambda shop=None: None, name="child")
    parent = rig.task(lambda shop: [child.delay().id, child.delay(shop=7).id], name="parent")
    result = (parent.s(shop="acme") | child.si())()
    outside = child.delay()
    rig.work()
    results = [result.parent, result, *map(rig.celery.AsyncResult, result.parent.get(timeout=0)), outside]
    assert [rig.job(result).tenant for result in results] == ["acme", "acme", "acme", "7", "default"]


def test_erasure_deletes_only_the_tenants_states(rig):
    charge = define_charge(rig)
    save_group = rig.task(lambda shop: rig.celery.GroupResult(shop, []).save().id, name="save")
    for shop in ("acme", "zenith"):
        (charge.s(f"card-of-{shop}", shop=shop, fails=True) | charge.s())()
        save_group.delay(shop=shop)
    rig.work()
    rig.app.erase_tenant("acme", reason="account closed", wait=0)
    assert set(re.findall(r"card-of-[a-z]+", stored_text(rig))) == {"card-of-zenith"}
    assert {tenant for (tenant,) in rig.rows("SELECT tenant FROM @celery_state")} == {"zenith"}


def test_retention_deletes_states_with_their_job_or_by_their_age(rig):
    charge = define_charge(rig)
    done, dead = charge.delay("card"), charge.delay("card", fails=True)
    rig.celery.backend.store_result("never-sent", 1, "SUCCESS")
    rig.work()
    rules = RetentionRules(delivered="1d", dead="1d")
    rig.app.operations.purge(rules, actor="test")
    assert len(rig.rows("SELECT kind FROM @celery_state")) == 5
    rig.work(after_s=2 * 86400)
    rig.app.operations.purge(rules, actor="test")
    assert len(rig.rows("SELECT kind FROM @celery_state")) == 2
    assert (done.state, type(dead.result)) == ("PENDING", ValueError)


def test_sensitive_task_leaves_no_plain_text_in_the_ledger_or_the_logs(rig, caplog):
    caplog.set_level(logging.INFO)
    charge, echo = define_charge(rig, sensitive=True), rig.task(lambda value=None: value, name="echo")
    first = (charge.s(SECRET) | echo.s())()
    last = (echo.si() | charge.si(SECRET, fails=True) | echo.s())()
    rig.work()

    assert (first.get(timeout=0), last.result.args) == (SECRET, (SECRET,))
    assert SECRET not in stored_text(rig)
    assert "raised unexpected" in caplog.text
    assert SECRET not in caplog.text + repr([vars(record) for record in caplog.records])


def test_sensitive_states_survive_a_rekey_and_are_erased_after_a_success(rig):
    charge = define_charge(rig, sensitive=True)
    done, dead = charge.delay(SECRET), charge.delay(SECRET, fails=True)
    rig.work()
    new_keys = ["another text of 32 characters or more"]
    rig.app.secret_keys = new_keys + SECRET_KEYS
    rig.app.destinations.rekey()
    rig.app.secret_keys = new_keys
    assert dead.result.args == (SECRET,)

    rig.work(after_s=3600)
    assert len(rig.rows("SELECT kind FROM @celery_state WHERE value IS NOT NULL")) == 2
    with pytest.raises(ResultUnavailable, match="erased"):
        done.get(timeout=0)


def test_adoption_erases_sensitive_states(url, request):
    with Redrive(url, secret_keys=SECRET_KEYS) as app:
        app.init()
        celery = Celery(set_as_current=False, fixups=[])
        run_on(celery, app, sensitive=True, threads=True)

        @celery.task(shared=False)
        def fail():
            raise ValueError(SECRET)

        fail.delay()
        celery.backend.store_result("never-sent", SECRET, "SUCCESS")
        app.run(burst=True)
    count = "SELECT count(value) FROM {s}celery_state"
    with copy_of(url, request) as copy_url, Redrive(copy_url, environment="staging", secret_keys=SECRET_KEYS) as copy:
        copy.adopt_ledger("development", reason="refresh")
        assert (execute(url, count), execute(copy_url, count)) == ([(2,)], [(0,)])

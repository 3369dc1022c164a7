"""``manage.py flush`` resets IDs, so it also deletes the ledger's records that can refer to the old rows."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from psycopg.conninfo import conninfo_to_dict
from tests.support.django_rig import Project
from tests.support.engine_support import ONCE, assert_verified, drain
from tests.support.pages import ROOT

from redrive import DestinationSettings, JobSpec, Permanent, Redrive, SigningSecret
from redrive.domain.actor import Role
from redrive.operations.erasure.flush import flush_ledger

pytestmark = [pytest.mark.slow, pytest.mark.promise("django-flush")]

FLUSH_SCRIPT = """
from io import StringIO
from unittest.mock import patch

from django.contrib.auth.models import Group
from django.core.management import CommandError, call_command
from django.core.management.sql import emit_post_migrate_signal
from django.db import connection, transaction
from redrive import LedgerBusy
from redrive.domain.policy import JOBS
from redrive.contrib.django import app

app.handler("greet")(lambda context, payload: None)

def enqueue(name):
    return app.enqueue("greet", name, key=Group.objects.create(name=name).pk, allow_unknown=True, policy=JOBS)

def flush(**options):
    call_command("flush", **{"interactive": False, "stdout": StringIO(), **options})

def assert_kept():
    assert app.operations.show(old_job.id).disposition == "waiting"
    assert Group.objects.get().name == "old"

flush()  # before the ledger exists
call_command("migrate", verbosity=0)
old_job = enqueue("old")

emit_post_migrate_signal(0, False, "default")  # as data migrations do to create permissions
flush(database="other")
with patch("builtins.input", return_value="no"):
    flush(interactive=True)
with transaction.atomic():
    flush()
    transaction.set_rollback(True)
with patch("redrive.operations.erasure.flush.append_audit", side_effect=LedgerBusy("busy")):
    try:
        flush()
    except CommandError as error:
        assert "busy" in str(error)
assert_kept()

with patch.object(connection, "schema_name", "acme", create=True):  # as in django-tenants
    flush()
assert app.operations.show(old_job.id).disposition == "waiting"

flush()
assert not app.operations.search().items
new_job = enqueue("new")
assert new_job.created and new_job.id == old_job.id
assert app.operations.verify().ok
print(*(change.entry.action for change in app.audit.list().items))
"""

RESET_SCRIPT = """
from django.contrib.auth.models import Group
from django.core.management import CommandError, call_command
from django.db import connection
from redrive.domain.policy import JOBS
from redrive.contrib.django import app

app.handler("greet")(lambda context, payload: None)

def migrate_and_enqueue():
    call_command("migrate", verbosity=0)
    return app.enqueue("greet", key=Group.objects.create(name="a").pk, allow_unknown=True, policy=JOBS)

def reset_and_assert_refused():
    connection.cursor().execute("DROP SCHEMA public CASCADE; CREATE SCHEMA public")
    try:
        migrate_and_enqueue()
    except CommandError:
        assert not connection.introspection.table_names()
    else:
        raise AssertionError("the old job's ID was reused")

migrate_and_enqueue()
reset_and_assert_refused()
call_command("flush", interactive=False, verbosity=0)
assert migrate_and_enqueue().created

reset_and_assert_refused()
call_command("migrate", "redrive", verbosity=0)
assert not migrate_and_enqueue().created
"""

SHARED_LEDGER_SCRIPT = """
from django.contrib.auth.models import Group
from django.core.management import CommandError, call_command
from redrive import Redrive
from redrive.domain.policy import JOBS
from redrive.contrib.django import app

call_command("migrate", verbosity=0)
Group.objects.create(name="a")

def assert_refused(handler):
    try:
        call_command("flush", interactive=False, verbosity=0)
    except CommandError as error:
        assert handler in str(error)
    assert app.operations.search().items and Group.objects.exists()

app.enqueue("billing.charge", key=1, allow_unknown=True, policy=JOBS)
assert_refused("billing.charge")
call_command("redrive", "cancel", "--handler", "billing.charge", "--reason", "reset", "--yes")
assert_refused("billing.charge")

with Redrive(app.url) as other:
    other.handler("billing.report")(lambda context, payload: None)
    other.tenant_schedules.set("report", "billing.report", every="1h", tenant="acme")
app.handler("billing.charge")(lambda context, payload: None)
assert_refused("billing.report")

app.handler("billing.report")(lambda context, payload: None)
call_command("flush", interactive=False, verbosity=0)
assert not app.operations.search().items and not Group.objects.exists()
"""

OTHER_APPLICATION_SCRIPT = """
from django.contrib.auth.models import Group
from django.core.management import CommandError, call_command
from redrive import Redrive
from redrive.contrib.django import app
from redrive.domain.policy import JOBS

app.handler("greet")(lambda context, payload: None)
call_command("migrate", verbosity=0)

def flush():
    call_command("flush", interactive=False, verbosity=0)

app.publish("invoice.paid", {}, event_id=1, tenant="1")
app.run(burst=True)
flush()  # a single application needs no name

for name in ("billing", "default"):
    with Redrive(app.url, name=name) as other:
        other.publish("invoice.paid", {}, event_id=1, tenant="1")
        other.run(burst=True)
    Group.objects.create(name="a")
    try:
        flush()
    except CommandError as error:
        assert f"forget-application {name}" in str(error)
    assert Group.objects.exists()
    call_command("redrive", "ledger", "forget-application", name, "--reason", "retired")
    flush()
    assert not Group.objects.exists()

app.name = "shop"
app.enqueue("former_handler", key=1, allow_unknown=True, policy=JOBS)
flush()
assert not app.operations.search().items
"""


@pytest.fixture
def project(url: str, tmp_path: Path) -> Project:
    project = Project(shutil.copytree(ROOT / "tests/support/django_project", tmp_path / "project"))
    if url.startswith("postgres"):
        parts = conninfo_to_dict(url)
        project.database = {"ENGINE": "django.db.backends.postgresql", "NAME": parts.pop("dbname"), "OPTIONS": parts}
    return project


def test_flush_deletes_jobs_only_together_with_the_tables_of_the_ledgers_database(project: Project) -> None:
    with (project.folder / "shop/settings.py").open("a") as settings:
        settings.write('DATABASES["other"] = {**SQLITE, "NAME": Path(__file__).parents[1] / "other.db"}\n')
    assert project.shell(FLUSH_SCRIPT) == "ledger.flushed"


def test_flush_refuses_to_delete_the_jobs_and_schedules_of_another_application(project: Project) -> None:
    project.shell(SHARED_LEDGER_SCRIPT)


def test_flush_refuses_until_another_application_is_forgotten(project: Project) -> None:
    project.shell(OTHER_APPLICATION_SCRIPT)


@pytest.mark.critical
@pytest.mark.parametrize("url", ["postgres"], indirect=True)  # a SQLite database is reset together with its ledger
def test_migrate_refuses_to_recreate_the_tables_beside_old_jobs(url: str, project: Project) -> None:
    project.shell(RESET_SCRIPT)


@pytest.fixture
def app(url: str) -> Iterator[Redrive]:
    with Redrive(url) as application:
        application.init()
        yield application


def flush(app: Redrive) -> dict[str, int]:
    return app.ledger.transact_sync(lambda tx, now: flush_ledger(tx, now, "developer"), "operator")


def test_flush_leaves_nothing_that_could_act_on_a_reused_id(app: Redrive, monkeypatch: pytest.MonkeyPatch) -> None:
    @app.handler("job", policy=ONCE)
    def job(context: object, payload: object) -> None:
        raise Permanent

    monkeypatch.setenv("SECRET", "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw")
    app.enqueue("job", key="dead", tenant="1")
    drain(app)
    app.enqueue_many([JobSpec("job", key=n, sequence="orders", delay="1h") for n in range(2)])
    app.enqueue("job", key=f"notes:2026-01-01T00:00:00Z/{'0' * 32}/1", tenant="2")  # as after_delete jobs have
    app.batch([JobSpec("job", key="member")], on_complete=JobSpec("job", key="callback"), key=1)
    app.tenant_schedules.set("report", "job", every="1h", tenant="3")
    for tenant in ("4", "default"):
        settings = DestinationSettings("https://crm.test/", secrets=(SigningSecret("env:SECRET"),))
        app.destinations.add("crm", settings, tenant=tenant)
    app.publish("order.placed", {}, event_id=1, tenant="4")
    app.publish("order.placed", {}, event_id=1, tenant="5")
    app.tokens.create("customer", Role.VIEWER, tenants=["6"])
    app.tokens.create("operator", Role.VIEWER)

    counts = flush(app)

    assert counts == {"deliveries": 6, "events": 2, "batches": 1, "schedules": 1, "destinations": 1, "tokens": 1}
    assert not app.operations.search().items
    assert [destination.tenant for destination in app.destinations.list()] == ["default"]
    assert [token.tenants for token in app.tokens.list()] == [None]
    assert app.publish("order.placed", {"new": True}, event_id=1, tenant="4").created
    assert app.audit.verify().ok
    assert_verified(app)


def test_job_that_is_running_during_a_flush_is_not_retried(app: Redrive) -> None:
    counts = []

    @app.handler("job")
    def job(context: object, payload: object) -> None:
        counts.append(flush(app))
        raise RuntimeError

    running_job = app.enqueue("job")
    drain(app)
    assert (counts, app.operations.show(running_job.id).disposition) == ([{"running": 1}], "cancelled")

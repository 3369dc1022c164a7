"""``redrive.contrib.django`` in a real project. Django's test runner runs tests/support/django_project/suites."""

import shlex
import shutil
import subprocess
from pathlib import Path

import pytest
from psycopg.conninfo import conninfo_to_dict
from tests.support.django_rig import Project
from tests.support.lazy_annotations import each_header
from tests.support.pages import ROOT, examples

from redrive.ledger.postgres.connect import PostgresUrl

pytestmark = pytest.mark.slow

GROUPS = "from django.contrib.auth.models import Group; print(*sorted(group.name for group in Group.objects.all()))"
NEXT_RELEASE = """
from redrive.ledger import migrate

load = migrate.load
migrate.load = lambda package: (*load(package), migrate.SchemaMigration(999, "next", "SELECT 1;\\n"))
"""
TENANT_TASKS = """
import asyncio

from asgiref.sync import sync_to_async
from django.db import connection
from django.tasks import task

import shop.tenancy

SCHEMAS = ("acme", "globex", "public")

@task
def visit(expected):
    connection.cursor().execute("INSERT INTO visit VALUES (%s)", [expected])

@task
async def visit_async(expected):
    await asyncio.sleep(0.01)
    await sync_to_async(visit.func)(expected)
    await visit.aenqueue(expected)

def print_visits():
    for schema in SCHEMAS:
        with connection.cursor() as cursor:
            cursor.execute(f"SELECT expected, count(*) FROM {schema}.visit GROUP BY 1")
            for row in cursor.fetchall():
                print(schema, *row)
"""
STRAY_TASKS = """
from asgiref.sync import sync_to_async
from django.dispatch import receiver
from django.tasks import task
from django.tasks.signals import task_finished

from redrive import Context
from redrive.contrib.django import app
from shop.tenancy import SELECT_THEIR_OWN_SCHEMA, select_schema
from shop.tasks.visits import visit

@app.task
def typed_visit(expected: str):
    visit.func(expected)

@app.task
async def typed_visit_async(expected: str):
    await sync_to_async(visit.func)(expected)

@app.task(name="selecting")
async def selecting_visit(ctx: Context, expected: str):
    await sync_to_async(select_schema)(ctx.tenant)
    await sync_to_async(visit.func)(expected)

SELECT_THEIR_OWN_SCHEMA.add("selecting")

@task
def fail(expected):
    raise ValueError

@receiver(task_finished)
def record_failure(task_result, **kwargs):
    if task_result.task.name == "fail":
        visit.func(*task_result.args)
"""
ENQUEUE_STRAYS = """
from django.db import connection
from django_tenants.utils import schema_context
from redrive.contrib.django import app
from shop.tasks.strays import fail, selecting_visit, typed_visit, typed_visit_async
from shop.tasks.visits import SCHEMAS, visit, visit_async

app.init()
for schema in (*SCHEMAS, "deleted"):
    connection.cursor().execute(f"CREATE SCHEMA IF NOT EXISTS {schema}; CREATE TABLE {schema}.visit (expected text)")
    with schema_context(schema):
        for task in (visit, visit_async, typed_visit, selecting_visit, fail):
            task.enqueue(schema)
connection.cursor().execute("DROP SCHEMA deleted CASCADE")
typed_visit_async.using(tenant="acme").enqueue("acme")
with schema_context("default"):
    try:
        visit.enqueue("default")
    except ValueError:
        pass
"""
FAMILY_TASKS = """
from django.db import transaction
from django.tasks import task

from redrive import current_context
from redrive.contrib.django import app

@task
def child(origin):
    print("child", origin, current_context().tenant)

@task
async def async_parent():
    await child.aenqueue("async")

@app.task
def parent():
    with transaction.atomic():
        async_parent.enqueue()
        transaction.on_commit(lambda: child.enqueue("on_commit"))
"""
LAZY_TASKS = """
from typing import TYPE_CHECKING

from django.tasks import task

from redrive.contrib.django import app

if TYPE_CHECKING:
    from django.tasks import TaskContext
    from shop.types import Name

@app.schedule("greetings", every="1d", payload={"name": "everyone"})
@task(takes_context=True)
def greet(context: TaskContext, name: Name):
    print("hello", name)
"""
LAZY_SUITE = """
from django.test import TransactionTestCase
from redrive.contrib.django.testing import DjangoSandbox
from redrive.contrib.django.views import _has_permission
from shop.tasks.lazy import greet

class User:
    def has_perm(self, permission: Name, obj: Model):
        return True

class Lazy(TransactionTestCase):
    def test_console_permission(self):
        assert _has_permission(User(), "redrive.viewer")

    def test_sandbox_and_schedule(self):
        with DjangoSandbox() as box:
            greet.enqueue("ada")
            box.assert_enqueued(greet, {"name": "ada"})
            box.run_for("25h")
            assert len(box.deliveries(greet)) > 1
"""
ENQUEUE_FOR_TENANTS = """
from django.db import connection, transaction
from django_tenants.utils import schema_context
from redrive.contrib.django import app
from shop.tasks.visits import SCHEMAS, visit, visit_async

app.init()
for schema in SCHEMAS:
    connection.cursor().execute(f"CREATE SCHEMA IF NOT EXISTS {schema}; CREATE TABLE {schema}.visit (expected text)")
for schema in SCHEMAS * 8:
    with schema_context(schema), transaction.atomic():
        visit.enqueue(schema)
        visit_async.enqueue(schema)
"""


@pytest.fixture
def on_sqlite(tmp_path: Path) -> Project:
    return Project(shutil.copytree(ROOT / "tests/support/django_project", tmp_path / "project"))


@pytest.fixture
def project(on_sqlite: Project, url: str) -> Project:
    if url.startswith("postgres"):
        parts = conninfo_to_dict(url)
        on_sqlite.database = {"ENGINE": "django.db.backends.postgresql", "NAME": parts.pop("dbname"), "OPTIONS": parts}
    return on_sqlite


@pytest.mark.promise("django-transactions", "django-console")
@pytest.mark.full_except("postgres")
def test_django_transaction_and_console_test_suites_pass(project: Project) -> None:
    project.test("suites.ledger", "suites.console", "suites.drivers", "suites.management")


@pytest.mark.promise("django-test-case", "sandbox-eager")
@pytest.mark.full_except("sqlite")
def test_typed_tasks_run_in_a_django_test_case(project: Project) -> None:
    project.test("suites.typed_tasks", "suites.eager")


@pytest.mark.full_except("postgres")
def test_missing_ledger_is_reported_with_the_django_command(project: Project) -> None:
    code = (
        "from django.db import connection; connection.cursor().execute('CREATE TABLE sale (id integer)');"
        "from shop.tasks.groups import create_group; create_group.enqueue('staff')"
    )
    with project.start("redrive", "status", stderr=subprocess.PIPE) as process:
        outputs = [process.communicate(timeout=300)[1], project.manage("shell", "-c", code, status=1)]
    for output in outputs:
        assert "manage.py migrate" in output
        assert "redrive init" not in output


@pytest.mark.promise("django-tasks")
@pytest.mark.full_except("sqlite")
def test_django_tasks_backend_test_suite_passes(project: Project) -> None:
    project.test("suites.backend")


@pytest.mark.promise("django-task-handlers")
def test_each_django_task_is_a_handler_within_its_queue(project: Project) -> None:
    project.test("suites.task_handlers", "suites.checkpoints")


@pytest.mark.promise("django-task-handlers")
@pytest.mark.full_except("sqlite")
def test_blockers_and_failure_groups_are_the_same_for_every_kind_of_job(project: Project) -> None:
    project.test("suites.work_kinds", "--pythonpath", str(ROOT))


@pytest.mark.promise("lazy-imports")
def test_django_worker_registers_tasks_and_middleware_behind_lazy_imports(on_sqlite: Project) -> None:
    files = {
        "tasks/deferred.py": "lazy import shop.mail, shop.audit",
        "mail.py": "from django.tasks import task\n@task\ndef send(order): print('sent', order)",
        "audit.py": "from redrive.contrib.django import app\n"
        "@app.hooks.around_job\ndef audit(ctx, payload):\n    print(f'audited {ctx.handler}')\n    yield",
    }
    for name, source in files.items():
        (on_sqlite.folder / "shop" / name).write_text(source)
    on_sqlite.manage("migrate")
    on_sqlite.shell("from shop.mail import send; [send.enqueue(order) for order in range(3)]")
    output = on_sqlite.manage("redrive", "worker", "--burst")
    assert (output.count("sent"), output.count("audited shop.mail.send")) == (3, 3)


@pytest.mark.full_except("sqlite")
def test_parallel_tests_have_their_own_ledgers(project: Project) -> None:
    project.test("suites.ledger", "--parallel", "2")


@pytest.mark.full
def test_django_test_runs_leave_jobs_in_the_non_test_database_alone(on_sqlite: Project) -> None:
    on_sqlite.manage("migrate")
    on_sqlite.shell("from shop.tasks.groups import create_group; create_group.enqueue('real')")
    on_sqlite.test("suites.ledger.WithoutDatabase")
    on_sqlite.database = {"TEST": {"NAME": ":memory:"}}
    on_sqlite.test("suites.ledger.Committed.test_again")
    on_sqlite.manage("redrive", "worker", "--burst")
    assert on_sqlite.shell(GROUPS) == "real"


@pytest.mark.full
def test_worker_processes_discover_tasks_and_select_queues(project: Project) -> None:
    project.settings = {"TASK_MODULES": ["shop.background"], "ENVIRONMENT": "staging"}
    project.manage("migrate")
    project.shell(
        "from shop.background import create_group; from shop.tasks.groups import create_group_in_child;"
        "create_group.enqueue('email'); create_group_in_child.enqueue('typed');"
        "create_group.using(backend='isolated', queue_name='default').enqueue('isolated')"
    )
    project.manage("redrive", "worker", "--burst", "--handler", "django.emails", "--settings", "shop.settings")
    assert project.shell(GROUPS) == "email"
    assert "staging" in project.manage("redrive", "worker", "--burst", "--processes", "2")
    assert project.shell(GROUPS) == "email isolated typed"


@pytest.mark.slow
def test_task_module_that_cannot_be_imported_is_named_by_its_dotted_path(on_sqlite: Project) -> None:
    package = on_sqlite.folder / "exports"
    (package / "old").mkdir(parents=True)
    (package / "__init__.py").touch()
    (package / "old" / "__init__.py").touch()
    (package / "old" / "v3.py").write_text("from json import removed_name\n")
    on_sqlite.settings = {"TASK_MODULES": ["exports"]}
    problem = "the task module exports.old.v3 cannot be imported: ImportError at v3.py:1"
    report = on_sqlite.manage("check", status=1)
    assert "redrive.E002" in report
    assert problem in report
    assert problem in " ".join(on_sqlite.manage("redrive", "worker", "--burst", status=2).split())


@pytest.mark.parametrize("host", ["db.test", "/run/postgresql", "::1"], ids=["name", "socket", "ipv6"])
@pytest.mark.full_except("socket")
def test_connection_settings_reach_libpq_unchanged(on_sqlite: Project, host: str) -> None:
    connection_settings = {"NAME": "a/b c", "USER": "shop@eu", "PASSWORD": "p@ss/#?%+ &=", "HOST": host, "PORT": "6432"}
    options = {"sslmode": "require", "assume_role": "shop owner", "isolation_level": 2, "prepare_threshold": 5}
    on_sqlite.database = {"ENGINE": "django.db.backends.postgresql", **connection_settings, "OPTIONS": options}
    on_sqlite.settings = {"LEDGER_PARAMETERS": {"schema": "jobs", "listen": "direct.test:5433"}}
    url = PostgresUrl.parse(on_sqlite.shell("from redrive.contrib.django import app; print(app.url)"))
    parts = conninfo_to_dict(url.conninfo)
    assert [parts[name] for name in ("dbname", "user", "password", "host", "port")] == list(
        connection_settings.values()
    )
    assert (parts["sslmode"], parts["options"].strip(), url.schema) == ("require", r"-c role=shop\ owner", "jobs")
    assert (url.listen["host"], url.listen["port"]) == ("direct.test", "5433")
    assert "password" not in url.where


@pytest.mark.promise("online-migrations")
@pytest.mark.full
@pytest.mark.real_migrations
def test_migrate_warns_of_a_pending_upgrade_and_reports_its_steps(project: Project, url: str) -> None:
    assert "redrive.W002" not in project.manage("migrate")
    (project.folder / "shop/__init__.py").write_text(NEXT_RELEASE)
    assert "redrive.W002" in project.manage("migrate", "--check")
    assert "redrive.W002" not in project.manage("check")
    output = project.manage("migrate")
    assert output.count("0999_next") == (2 if url.startswith("postgres") else 1)
    project.manage("check", "--database", "default", "--fail-level", "WARNING")


@pytest.mark.full
def test_configuration_errors_name_the_setting(on_sqlite: Project) -> None:
    on_sqlite.database = {"OPTIONS": {}}
    assert "redrive.W001" in on_sqlite.manage("check")
    on_sqlite.database = {"ENGINE": "django.db.backends.dummy"}
    on_sqlite.manage("check")
    assert "REDRIVE['DATABASE']" in on_sqlite.manage("redrive", "status", status=2)
    for key, value in {"DATABSE": "x", "DATABASE": "x", "TASK_MODULES": "x", "OPTIONS": {"x": 1}}.items():
        on_sqlite.settings = {key: value}
        assert key in on_sqlite.manage("check", status=1).splitlines()[-1]


@pytest.mark.full
def test_django_guide_examples_work(tmp_path: Path) -> None:
    shutil.copytree(ROOT / "examples/django", tmp_path, dirs_exist_ok=True, ignore=shutil.ignore_patterns("*.db*"))
    (tmp_path / "shop/tasks.py").unlink()
    for code in examples("start/django"):  # each starts with a comment that names its file
        with (tmp_path / code.split()[1]).open("w" if "tests.py" in code else "a") as file:
            file.write(code)
    settings = tmp_path / "shop/settings.py"
    settings.write_text(settings.read_text().replace('"redrive.contrib.django",', "", 1))
    project = Project(tmp_path)
    project.test("shop")
    project.manage("migrate")
    project.shell("from shop.customers import sign_up; sign_up('customer@example.org')")
    tasks = tmp_path / "shop/tasks.py"
    working_code = tasks.read_text()
    tasks.write_text(working_code.replace("customer.email", "customer.misspelled"))
    project.manage("redrive", "worker", "--burst")
    tasks.write_text(working_code)
    find, recover = (shlex.split(line)[3:] for line in examples("start/django", "console")[1].splitlines())
    assert "AttributeError" in project.manage(*find)
    project.manage(*recover)
    assert "mail to customer@example.org" in project.manage("redrive", "worker", "--until-idle")


def use_schema_per_tenant(project: Project) -> None:
    (recipe,) = examples("reference/django")
    (project.folder / "shop/tenancy.py").write_text(recipe)
    (project.folder / "shop/tasks/visits.py").write_text(TENANT_TASKS)
    project.database["ENGINE"] = "django_tenants.postgresql_backend"


@pytest.mark.promise("job-django-sessions")
@pytest.mark.parametrize("url", ["postgres"], indirect=True)
def test_schema_per_tenant_recipe_runs_each_task_in_its_own_schema(project: Project) -> None:
    use_schema_per_tenant(project)
    project.shell(ENQUEUE_FOR_TENANTS)
    project.manage("redrive", "worker", "--burst", "--slots", "40")
    visits = project.shell("from shop.tasks.visits import print_visits; print_visits()").splitlines()
    assert visits == [f"{schema} {schema} 24" for schema in ("acme", "globex", "public")]


@pytest.mark.parametrize("url", ["postgres"], indirect=True)
def test_schema_per_tenant_recipe_keeps_tenants_out_of_the_public_schema(project: Project) -> None:
    use_schema_per_tenant(project)
    (project.folder / "shop/tasks/strays.py").write_text(STRAY_TASKS)
    project.shell(ENQUEUE_STRAYS)
    assert "SynchronousOnlyOperation" in project.manage("redrive", "worker", "--burst")
    visits = project.shell("from shop.tasks.visits import print_visits; print_visits()").splitlines()
    assert visits == [f"{schema} {schema} 6" for schema in ("acme", "globex", "public")]


def test_django_tasks_inherit_the_running_jobs_tenant(on_sqlite: Project) -> None:
    (on_sqlite.folder / "shop/tasks/family.py").write_text(FAMILY_TASKS)
    on_sqlite.shell("from shop.tasks.family import app, parent; app.init(); parent.using(tenant='acme').enqueue()")
    output = on_sqlite.manage("redrive", "worker", "--burst", "--slots", "1")
    assert "child async acme" in output
    assert "child on_commit acme" in output


@each_header
def test_django_tasks_run_with_lazy_annotations(on_sqlite: Project, header: str) -> None:
    (on_sqlite.folder / "shop/tasks/lazy.py").write_text(header + LAZY_TASKS)
    on_sqlite.manage("migrate")
    on_sqlite.manage("redrive", "enqueue", "shop.tasks.lazy.greet", '{"name": "zoe"}', "--unique")
    assert "hello zoe" in on_sqlite.manage("redrive", "worker", "--burst")
    (on_sqlite.folder / "suites/lazy.py").write_text(header + LAZY_SUITE)
    on_sqlite.test("suites.lazy")


@pytest.mark.promise("limits-inherited")
def test_django_task_has_a_limit_for_each_tenant(on_sqlite: Project) -> None:
    limits = {"handler": {"shop.tasks.family.child": {"tenant": {"*": {"rate": "1/h", "burst": 1}}}}}
    on_sqlite.settings = {"OPTIONS": {"limits": limits}}
    (on_sqlite.folder / "shop/tasks/family.py").write_text(FAMILY_TASKS)
    on_sqlite.shell(
        "from shop.tasks.family import app, parent; app.init(); "
        "parent.using(tenant='acme').enqueue(); parent.using(tenant='globex').enqueue()"
    )
    lines = on_sqlite.manage("redrive", "worker", "--burst", "--slots", "1").splitlines()
    assert sorted(line.split()[2] for line in lines if line.startswith("child ")) == ["acme", "globex"]


@pytest.mark.full
def test_suggested_commands_use_manage_py(on_sqlite: Project) -> None:
    on_sqlite.manage("migrate")
    _, script, *arguments = on_sqlite.manage("redrive", "token", "list", "--pythonpath=.").rpartition(": ")[2].split()
    assert script.endswith("manage.py")
    assert arguments[:4] == ["redrive", "--pythonpath=.", "token", "create"]
    on_sqlite.manage(*arguments)


ATOMIC_MIDDLEWARE_SCRIPT = """
from django.contrib.auth.models import User
from django.core.exceptions import ImproperlyConfigured
from django.core.management import call_command
from django.db import transaction
from django.test import Client
from shop.tasks.groups import create_group

call_command("migrate", verbosity=0)
page = f"/ops/jobs/deliveries/{create_group.enqueue('staff').delivery_id}"
client = Client(headers={"host": "127.0.0.1", "origin": "http://127.0.0.1"})
client.force_login(User.objects.create(username="root", is_superuser=True))
with transaction.atomic():  # as django-reversion's middleware does
    print(client.get(page).status_code)
    try:
        print(client.post(f"{page}/cancel", "reason=duplicate", "application/x-www-form-urlencoded").status_code)
    except ImproperlyConfigured:
        print("refused")
"""


def test_console_refuses_a_change_inside_atomic_on_sqlite(project: Project) -> None:
    assert project.shell(ATOMIC_MIDDLEWARE_SCRIPT).split()[:2] == ["200", "303" if project.database else "refused"]

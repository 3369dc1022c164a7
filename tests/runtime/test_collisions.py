"""A named application cannot run, publish, limit or remove what another one in the ledger declares."""

import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
from tests.support.cli_rig import call, ok, run
from tests.support.engine_support import SECRET

from redrive import ConfigError, Redrive, WorkerSettings
from redrive.domain.limits import Limit, Rate, WhenFull
from redrive.ledger.tables.subscriptions import read_catalog
from redrive.runtime.deployment import start_deployment
from redrive.runtime.internals import AppInternals
from redrive.webhooks.endpoint_template import stored_template

pytestmark = [pytest.mark.slow, pytest.mark.promise("applications-separate")]


@pytest.fixture
def create(url):
    """Return a function that creates an application whose handlers add its name to ``create.runs``."""

    def create_app(name, *handlers, exclude=(), **options):
        worker = WorkerSettings(slots=2, solo_children=0, exclude_handlers=exclude)
        app = stack.enter_context(Redrive(url, name=name, worker=worker, **options))
        for handler in handlers:
            app.handler(handler)(lambda context, payload: create_app.runs.append(name))
        app.init()
        return app

    create_app.runs = []
    with ExitStack() as stack:
        yield create_app


def start(app):
    start_deployment(AppInternals(app), is_burst=False)
    return app


def test_handler_of_another_application_is_refused_until_that_is_deployed_without_it(create):
    billing = create("billing", "bill", "email")
    billing.run(burst=True)
    billing.enqueue("email", key=1)
    shop = create("shop", "email")
    with pytest.raises(ConfigError, match="'email' belongs to application billing"):
        shop.run(burst=True)
    create("billing", "bill").run(burst=True)
    shop.run(burst=True)
    assert create.runs == ["shop"]


def test_library_task_runs_in_the_application_that_does_not_exclude_it(create):
    billing, shop = create("billing", "email"), create("shop", "email", exclude=["email"])
    shop.enqueue("email", key=1)
    for app in (shop, billing, shop):
        app.run(burst=True)
    assert create.runs == ["billing"]


def test_naming_an_application_and_rolling_back_is_no_collision(create):
    for key, name in enumerate((None, "billing", None)):
        app = create(name, "bill")
        app.enqueue("bill", key=key)
        app.run(burst=True)
    assert create.runs == [None, "billing", None]


@pytest.mark.critical
def test_one_of_two_applications_that_start_together_with_a_handler_is_refused(create):
    apps = [create(name, "email") for name in ("billing", "shop")]
    with ThreadPoolExecutor(2) as pool:
        starts = [pool.submit(start, app) for app in apps]
    assert {type(future.exception()) for future in starts} == {ConfigError, type(None)}


def test_cleanup_policy_of_another_application_is_refused(create):
    def with_policy(name, policy):
        app = create(name)
        app.cleanup_policies.add(
            {policy: {"table": name, "key": "id", "tenant": False, "holds": False, "age": "created_at", "keep": "30d"}}
        )
        return app

    start(with_policy("billing", "logs"))
    start(with_policy("shop", "carts"))
    with pytest.raises(ConfigError, match="cleanup policy 'logs'"):
        start(with_policy("shop", "logs"))


def test_celery_worker_with_another_applications_capture_name_exits(url, create):
    create("billing")
    program = f"""
import sys
from celery import Celery, signals
from redrive import Redrive
from redrive.contrib.celery import capture
celery = Celery(broker="memory://")
capture(celery, Redrive({url!r}, name=sys.argv[1]), name=sys.argv[2])
signals.worker_init.send(type("Worker", (), dict(app=celery)))
"""
    workers = [
        subprocess.run([sys.executable, "-c", program, *names], capture_output=True, text=True, check=False)
        for names in (("billing", "celery"), ("shop", "celery"), ("shop", "shop"))
    ]
    assert [worker.returncode for worker in workers] == [0, 1, 0]
    assert "capture 'celery' belongs to application billing" in workers[1].stderr


def test_check_reports_the_collision_that_would_stop_a_worker(url, create, tmp_path):
    start(create("billing", "email"))
    source = f"from redrive import Redrive\napp = Redrive({url!r}, name='shop')\n"
    (tmp_path / "shop.py").write_text(f"{source}app.handler('email')(lambda context, job: None)\n")
    for setting, states in (("", ["failed"]), ('exclude_handler = ["email"]', [])):
        (tmp_path / "redrive.toml").write_text(f'app = "shop:app"\n{setting}\n')
        checks = call("check", "-o", "json", cwd=tmp_path).json["checks"]
        assert [check["state"] for check in checks if check["check"] == "applications"] == states


def concurrency(app):
    return {view.name: view.concurrency for view in app.limits.list()}


def deploy_limits(create, name, **limits):
    app = create(name, limits={"handler": {handler: {"concurrency": value} for handler, value in limits.items()}})
    app.run(burst=True)
    return concurrency(app)


@pytest.mark.parametrize("names", [("billing", "shop"), (None, "shop"), ("billing", None)], ids=str)
def test_limit_stays_while_any_application_declares_it(create, names):
    deploy_limits(create, names[0], bill=1, common=5)
    assert deploy_limits(create, names[1], ship=2, common=5) == {"bill": 1, "ship": 2, "common": 5}
    assert deploy_limits(create, names[1], ship=3) == {"bill": 1, "ship": 3, "common": 5}
    assert deploy_limits(create, names[0], bill=1) == {"bill": 1, "ship": 3}


def test_stricter_limit_applies_until_both_applications_raise_it(create):
    for name, value, applied in (("billing", 2, 2), ("shop", 4, 2), ("billing", 8, 4), ("shop", 8, 8)):
        assert deploy_limits(create, name, common=value) == {"common": applied}


def test_each_field_of_a_limit_has_the_stricter_value(create):
    first = {"rate": "1/s", "burst": 9, "max_waiting": 50, "weight": 3}
    second = {"rate": "100/min", "burst": 2, "concurrency": 4, "max_waiting": 10, "when_full": "flag"}
    create("billing", limits={"tenant": {"acme": first}}).run(burst=True)
    shop = create("shop", limits={"tenant": {"acme": second}})
    shop.run(burst=True)
    assert [view.limit for view in shop.limits.list()] == [Limit(Rate.parse("1/s"), 2, 4, 3, 10, WhenFull.FLAG)]


def with_catalog(create, name, types, **template):
    return create(name, endpoint_template={"event_types": types, **template})


@pytest.mark.parametrize("template", [None, {"max_endpoints": 5}], ids=["no template", "no catalog"])
def test_first_catalog_waits_until_every_application_has_one(create, template):
    start(create("shop", endpoint_template=template))
    billing = with_catalog(create, "billing", ["invoice.paid"])
    with pytest.raises(ConfigError, match="events of shop"):
        start(billing)
    assert not billing.ledger.read_sync(read_catalog)
    with_catalog(create, "shop", ["order.sent"])
    assert start(billing).ledger.read_sync(read_catalog) == {"invoice.paid", "order.sent"}


def test_later_application_needs_a_catalog_and_an_empty_one_changes_no_setting(create):
    billing = with_catalog(create, "billing", ["invoice.paid"], max_endpoints=5)
    billing.run(burst=True)
    with pytest.raises(ConfigError, match="events of shop"):
        create("shop")
    with_catalog(create, "shop", []).run(burst=True)
    template = billing.ledger.read_sync(stored_template)
    assert (template.catalog_names, template.max_endpoints) == ({"invoice.paid"}, 5)


def test_process_that_lacks_the_catalog_keeps_that_of_its_application(url, create, monkeypatch):
    billing = with_catalog(create, "billing", ["invoice.paid"])
    with_catalog(create, "shop", ["order.sent"])
    monkeypatch.setenv("REDRIVE_NAME", "shop")
    ok("ledger", "migrate", "--ledger", url)
    assert billing.ledger.read_sync(read_catalog) == {"invoice.paid", "order.sent"}


@pytest.fixture
def with_service(url, tmp_path, monkeypatch):
    """Return a function that runs a command of an application that declares one service."""
    monkeypatch.setenv("JOBS_SECRET", SECRET)
    monkeypatch.chdir(tmp_path)

    def run_command(name, service, command, port=1, runner=run):
        table = f'url = "http://127.0.0.1:{port}/"\nsecret = "env:JOBS_SECRET"\njob_types = ["{service}.**"]\n'
        (file := tmp_path / f"{name}.toml").write_text(f'name = "{name}"\n[services.{service}]\n{table}')
        return runner(*command.split(), "--config", str(file), "--ledger", url)

    return run_command


@pytest.mark.parametrize("command", ["init", "worker --burst"])
def test_each_application_keeps_its_own_services(url, with_service, tmp_path, command):
    ok("init", "--ledger", url)
    for name in ("billing", "shop"):
        assert with_service(name, name, command, runner=lambda *words: call(*words, cwd=tmp_path)).code == 0
    for name in ("billing", "shop"):
        checks = with_service(name, name, "check -o json").json["checks"]
        states = {check["check"]: check["state"] for check in checks if check["check"].startswith("service")}
        assert states == {f"service {name}": "ok"}


def test_service_with_two_definitions_is_refused(with_service):
    with_service("billing", "jobs", "init", runner=ok)
    assert "service 'jobs' belongs to application billing" in with_service("shop", "jobs", "init", port=2).err
    assert with_service("shop", "jobs", "init").code == 0

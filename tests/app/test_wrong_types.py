"""No parameter of a public call turns a value of the wrong type into an internal AttributeError or a driver's error."""

import asyncio
import contextlib
import dataclasses
import enum
import inspect
import sqlite3
import traceback
from collections.abc import Iterator

import pytest
from tests.support.console_rig import console_rig
from tests.support.reads_support import LEDGERS, ledger_location
from tests.support.world import world as open_world
from tests.tenancy.cases import cases, find

import redrive
from redrive import Event, InvalidInput, JobSpec, Redrive, receiver, testing
from redrive.api import Api
from redrive.client import Client
from redrive.console import Console
from redrive.domain.actor import Actor, Role
from redrive.domain.limits import Gate, GateKind, Limit
from redrive.errors import LedgerError
from redrive.ledger.queries.criteria import DeadLetterFilter, DeliveryFilter
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.preview import Selection
from redrive.portal import Portal

WRONG_VALUES = (None, 1.5, "text", b"text", {"name": 1.5}, [1.5])
SECRET = "whsec_" + "A" * 32


@pytest.fixture
def world(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with open_world(tmp_path / "ledger.db", tmp_path) as opened:
        yield opened


def variants(value, wrong_values=WRONG_VALUES):
    """Yield wrong values in place of a value, and of each field of a record or of a list's first record."""
    yield from wrong_values
    if isinstance(value, list) and value:
        yield from ([item] for item in variants(value[0]))
    elif dataclasses.is_dataclass(value):
        for field in dataclasses.fields(value):
            for wrong in variants(getattr(value, field.name), [1.5]):
                with contextlib.suppress(
                    InvalidInput, TypeError, ValueError, AttributeError
                ):  # see the constructors' test
                    yield dataclasses.replace(value, **{field.name: wrong})


def call(function, signature, arguments):
    bound = inspect.BoundArguments(signature, arguments)
    result = function(*bound.args, **bound.kwargs)
    if inspect.iscoroutine(result):
        asyncio.run(result)
    elif isinstance(result, Iterator):
        next(result, None)


def attribute_errors(function, valid):
    """Call a function with wrong values for each parameter in turn, and ``valid`` values for the others."""
    signature, errors = inspect.signature(function), set()
    parameters = {
        name: parameter
        for name, parameter in signature.parameters.items()
        if parameter.kind not in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD)
    }
    arguments = {
        name: valid.get(name, "text")
        for name, parameter in parameters.items()
        if name in valid or parameter.default is parameter.empty
    }
    if "stop" in valid:
        valid["stop"].set()
    for name in parameters:
        for wrong in variants(arguments.get(name)):
            with contextlib.suppress(Exception):
                try:
                    call(function, signature, {**arguments, name: wrong})
                except AttributeError as error:
                    frame = traceback.extract_tb(error.__traceback__)[-1]
                    errors.add(f"{function.__qualname__}({name}): .{error.name} in {frame.name}")
                except LedgerError as error:
                    if isinstance(error.__cause__, sqlite3.ProgrammingError):
                        errors.add(f"{function.__qualname__}({name}): {error.__cause__}")
    return sorted(errors)


def methods(*instances, without=()):
    """Yield the public methods of objects, without aliases."""
    for instance in instances:
        for name, member in inspect.getmembers_static(type(instance), inspect.isfunction):
            if name == member.__name__ and name[0] != "_" and name not in without:
                yield getattr(instance, name)


def assert_no_attribute_errors(calls):
    errors = [error for function, valid in calls for error in attribute_errors(function, valid)]
    assert not errors, "\n".join(errors)


@pytest.mark.full
@pytest.mark.parametrize("interface", ["library", "client"])
def test_operations(world, interface):
    backend = world.app if interface == "library" else world.client()
    calls = ((find(backend, name), calls[0]) for name, calls in cases(world, world.own).items())
    assert_no_attribute_errors((method, valid) for method, valid in calls if method)


@pytest.mark.slow
@pytest.mark.full_except("library")
@pytest.mark.parametrize("interface", ["library", "client"])
def test_methods_of_the_application_and_of_its_results(world, interface):
    app = world.app
    app.configure_webhooks(secret_keys="k" * 32)
    app.endpoint_address_policy = app.address_policy
    task = app.task(name="mail")(lambda: None)
    backend = app if interface == "library" else world.client()
    job, endpoints = task.enqueue(), backend.endpoints("acme")
    job.cancel()
    valid = {
        "handler": "mail",
        "payload": {},
        "specs": [task.spec()],
        "events": [Event("order.paid", {})],
        "every": "1h",
        "delivery_id": job.id,
        "url": world.settings.url,
        "endpoint": endpoints.create(world.settings.url).id,
    }
    instances = [endpoints, backend.batch([task.spec()]), backend]
    if backend is app:
        instances = [task, job, app.results, *instances, Redrive().hooks, app.cleanup_policies]
    never_return = {"run", "work", "wait", "wait_async"}
    assert_no_attribute_errors((method, valid) for method in methods(*instances, without=never_return))


@pytest.mark.slow
def test_exported_constructors_and_functions(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    packages = (redrive, receiver, testing)
    exports = set(filter(callable, (getattr(package, name) for package in packages for name in package.__all__)))
    exports |= {
        Client,
        Api,
        Console,
        Portal,
        Selection,
        Pacing,
        Gate,
        Limit,
        Actor,
        DeadLetterFilter,
        DeliveryFilter,
    }
    exports -= {redrive.Task, redrive.Batch, redrive.Context, testing.SandboxReceiver}  # only redrive creates these
    exports |= {
        method
        for export in filter(inspect.isclass, exports)
        for name, method in inspect.getmembers(export, inspect.ismethod)
        if name in ("build", "parse")
    }
    with Redrive() as app:
        app.init()
        valid = {
            "app": app,
            "url": "https://localhost/hooks",
            "kind": GateKind.TENANT,
            "role": Role.ADMIN,
            "secret": SECRET,
            "body": b"{}",
            "headers": {},
        }
        assert_no_attribute_errors(
            (export, valid)
            for export in exports
            if inspect.isroutine(export)
            or (inspect.isclass(export) and inspect.isfunction(export.__init__) and not issubclass(export, enum.Enum))
        )


@pytest.mark.slow
def test_methods_of_the_sandbox_and_of_a_jobs_context():
    app, errors = Redrive(), []

    @app.handler("mail")
    def mail(context, payload):
        errors.extend(error for method in methods(context) for error in attribute_errors(method, {"done": 1}))

    with testing.Sandbox(app) as sandbox:
        app.enqueue("mail")
        sandbox.drain()
        assert not errors
        assert_no_attribute_errors((method, {}) for method in methods(sandbox, testing.Clock(), receiver.Inbox()))


@pytest.fixture
def app(tmp_path):
    with Redrive(f"sqlite:///{tmp_path}/ledger.db") as application:
        application.init()
        application.handler("mail")(lambda context, payload: None)
        yield application


def test_error_names_the_parameter_and_the_expected_type(app):
    for mistake, name, expected in [
        (lambda: app.destinations.add("crm", "https://localhost/hooks"), "settings", "DestinationSettings"),
        (lambda: app.task(name="bill", policy={"max_attempts": 3})(lambda: None), "policy", "Policy"),
        (lambda: app.enqueue_many({"handler": name} for name in ["mail"]), "specs", "JobSpec"),
        (lambda: asyncio.run(app.publish_many_async([{}])), "events", "Event"),
        (lambda: list(app.dead_letters.export({"handler": "mail"})), "filters", "DeadLetterFilter"),
        (lambda: redrive.WorkerSettings(breaker={"enabled": False}), "breaker", "BreakerRules"),
        (lambda: app.recover(handler=lambda: None, reason="fixed"), "handler", "str"),
        (lambda: Redrive(worker={"slots": 4}), "worker", "WorkerSettings"),
        (lambda: Redrive(address_policy={"allow_http": True}), "address_policy", "AddressPolicy"),
    ]:
        with pytest.raises(InvalidInput, match=expected) as caught:
            mistake()
        assert caught.value.param == name


def test_bug_in_the_callers_own_code_is_not_blamed_on_an_argument(app):
    with pytest.raises(AttributeError):
        app.enqueue_many(JobSpec("mail", key=order.id) for order in [{}])


def test_integer_tenant_of_a_job_means_its_decimal_text(app):
    task = app.task(name="bill")(lambda: None)
    jobs = [
        task.using(tenant=7).enqueue(),
        app.enqueue("mail", tenant=7),
        *app.enqueue_many([JobSpec("mail", key=1, tenant=7)]),
    ]
    assert [app.operations.show(job.delivery_id).tenant for job in jobs] == ["7"] * 3
    assert not app.enqueue("mail", key=1, tenant="7").created
    assert app.batch([task.spec()], tenant=7).tenant == "7"


@pytest.fixture(params=LEDGERS)
def rig(request, tmp_path):
    with console_rig(ledger_location(request, tmp_path)) as opened:
        yield opened


@pytest.mark.slow
def test_object_in_place_of_a_name_or_id_is_not_reported_as_a_database_error(rig):
    app = rig.app
    task = app.task(name="bill")(lambda: None)
    for wrong in (task, object()):
        for mistake, name in [
            (lambda value: app.operations.dead_letters(DeadLetterFilter(handler=value)).items, "handler"),
            (lambda value: app.destinations.list(tenant=value), "tenant"),
            (lambda value: app.operations.search(DeliveryFilter(scope=value)), "scope"),
            (app.operations.show, "delivery_id"),
            (app.audit.list, "filters"),
            (app.plans.preview, "selection"),
            (lambda value: task.job(value).result(0), "delivery_id"),
        ]:
            with pytest.raises(InvalidInput) as caught:
                mistake(wrong)
            assert caught.value.param == name


@pytest.mark.slow
def test_integer_tenant_selects_the_same_work_in_operations_and_filters(rig):
    app = rig.app

    @app.task(name="bill")
    def bill():
        raise redrive.Permanent("policy")

    job, _ = (bill.using(tenant=tenant).enqueue() for tenant in (7, 8))
    app.run(burst=True)
    assert [letter.delivery for letter in app.operations.dead_letters(DeadLetterFilter(tenant=7)).items] == [job.id]
    assert [view.id for view in app.operations.search(DeliveryFilter(tenant=7)).items] == [job.id]
    assert [group.dead for group in app.failures.list(tenant=7).groups] == [1]
    assert app.preview_resend(tenant=7) == app.preview_resend(tenant="7")

"""Released functions outside the documented API keep their behaviour."""

from __future__ import annotations

import pickle
from collections.abc import Iterator
from dataclasses import replace
from importlib import import_module
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import sqlalchemy as sa
from redrive.cleanup.policy import RetentionPolicy
from redrive.cleanup.references import SchemaCatalog
from redrive.cleanup.schema import read_schema

from redrive import Redrive
from redrive.api import authorization, legacy, settings
from redrive.api.authorization import Caller
from redrive.api.routes import deliveries, destinations, fleet, redrives, schedules
from redrive.api.routes.pagination import EmptyRequest
from redrive.cleanup import check
from redrive.domain.actor import Actor, Role
from redrive.domain.gates import Gate, GateKind
from redrive.errors import Forbidden, InvalidInput, NotFound
from redrive.ledger.limits import gate_names
from redrive.recovery import access, preview
from redrive.webhooks.settings import DestinationSettings, SigningSecret

pytestmark = [pytest.mark.real_migrations, pytest.mark.critical]

ADMIN = Actor("admin", Role.ADMIN)
ACME = Actor("support", Role.OPERATOR, tenants=frozenset({"acme"}), event_types=frozenset({"order.*"}))
SETTINGS = DestinationSettings("https://example.com/hooks")


def report(ctx: Any, payload: Any) -> None:
    pass


@pytest.fixture
def app(tmp_path: Path) -> Iterator[Redrive]:
    with Redrive(f"sqlite:///{tmp_path}/ledger.db") as app:
        app.init()
        app.handler("report")(report)
        yield app


def test_every_released_route_name_resolves_to_one_object() -> None:
    views = [f"{module}.{name}" for module, names in legacy._VIEWS.items() for name in names.split()]
    for path in (*views, *legacy._REQUESTS, *legacy._RESPONSES):
        resource, name = path.split(".")
        module = import_module(f"redrive.api.routes.{resource}")
        assert getattr(module, name) is getattr(module, name)
        assert getattr(module, name).__name__ == name
    assert not hasattr(fleet, "show_delivery")


@pytest.mark.parametrize(
    ("released_module", "name", "module"),
    [
        ("ledger.lifecycle.close", "record_transition", "transitions"),
        ("ledger.limits.pauses", "extend_deadlines", "deadlines"),
        ("ledger.tables.destinations", "hold_waiting", "holds"),
        ("ledger.tables.resends", "insert", "event_copies"),
        ("recovery.steps", "requeue", "dead_letters"),
    ],
)
def test_state_changes_keep_their_released_import_paths(released_module: str, name: str, module: str) -> None:
    function = getattr(import_module(f"redrive.ledger.lifecycle.{module}"), name)
    assert getattr(import_module(f"redrive.{released_module}"), name) is function


def test_released_request_classes_keep_their_arguments() -> None:
    request = schedules.SweepResumption("notes:1")
    assert (request.sweep, request.reason) == ("notes:1", None)
    assert pickle.loads(pickle.dumps(request)) == request
    assert redrives.RedriveDecision("rdr_1", "wrong plan").reason == "wrong plan"
    assert destinations.Disabling("dst_1", "maintenance").reason == "maintenance"
    assert destinations.Destinations(removed=True).removed
    assert schedules.Sweeps(policy="notes").policy == "notes"
    assert fleet.Lately().window == "5m"
    assert redrives.Redrives(None, 10).limit == 10


@pytest.mark.slow
def test_released_views_accept_released_requests_and_return_released_responses(app: Redrive) -> None:
    caller, job_id = Caller(app, ADMIN), app.enqueue("report", {}, key="1").delivery_id
    assert deliveries.show_delivery(caller, deliveries.OneDelivery(job_id)).id == job_id
    assert deliveries.cancel_delivery(caller, deliveries.Decision(job_id, "duplicate")) == deliveries.Cancelled(True)
    assert redrives.halt_redrives(caller, redrives.Halt("incident")) == redrives.Halted(())
    assert schedules.list_sweep_policies(caller, EmptyRequest()) == schedules.PolicyNames(())
    destination_id = app.destinations.add("crm", SETTINGS, tenant="acme").destination_id
    destinations.remove_destination(caller, destinations.Disabling(destination_id, "unused"))
    assert not app.destinations.list(tenant="acme")
    with pytest.raises(NotFound):
        deliveries.show_delivery(Caller(app, ACME), deliveries.OneDelivery(job_id))


@pytest.mark.slow
def test_destination_name_resolves_to_its_limit_scopes(app: Redrive) -> None:
    def scopes(name: str, tenant: str | None = None) -> list[str]:
        return [gate.name for gate in app.ledger.read_sync(lambda tx: gate_names.destination(tx, name, tenant))]

    destination_id = app.destinations.add("crm", SETTINGS, tenant="acme").destination_id
    assert scopes("crm") == [destination_id, "crm"]
    assert scopes("crm", "acme") == scopes(destination_id) == [destination_id]
    with pytest.raises(NotFound):
        scopes("crm", "globex")
    app.destinations.add("crm", SETTINGS, tenant="globex")
    with pytest.raises(InvalidInput):
        scopes("crm")


def test_replay_shared_with_another_tenant_includes_own_deliveries_but_is_not_visible() -> None:
    view: Any = SimpleNamespace(id="rdr_1", shown={"tenants": ["acme", "globex"], "event_types": ["order.paid"]})
    assert access.includes_own(ACME, view)
    assert access.visible(ADMIN, view) is view
    with pytest.raises(NotFound):
        access.visible(ACME, view)


@pytest.mark.slow
def test_check_tenant_rejects_other_tenants_and_event_types(app: Redrive) -> None:
    job = app.operations.show(app.enqueue("report", {}, key="1").delivery_id)
    preview.check_tenant(ACME, replace(job, tenant="acme", event_type="order.paid"))
    for delivery, param in ((job, "tenant"), (replace(job, tenant="acme"), "event_type")):
        with pytest.raises(Forbidden) as error:
            preview.check_tenant(ACME, delivery)
        assert error.value.param == param


def test_missing_indexes_accepts_a_graph_and_yields_tuples() -> None:
    policy, engine = RetentionPolicy("notes", "note", "tenant", "at", 1, None), sa.create_engine("sqlite://")
    with engine.connect() as db:
        db.exec_driver_sql("CREATE TABLE note (id INTEGER PRIMARY KEY, tenant TEXT, at TIMESTAMP)")
        graph = read_schema(db, policy)
        missing = list(check.missing_indexes(SchemaCatalog(db), graph))
        assert missing == [("note", ("tenant", "at", "id"), ("tenant", "at"))]
        db.exec_driver_sql("CREATE INDEX note_age ON note (tenant, at)")
        assert list(check.missing_indexes(SchemaCatalog(db), graph)) == []
    engine.dispose()


@pytest.mark.slow
def test_admit_and_seen_apply_the_callers_restrictions(app: Redrive) -> None:
    caller = Caller(app, ACME)
    authorization.admit(caller, Role.OPERATOR, of_tenants=True, of_events=True)
    for role, tenants, events in ((Role.ADMIN, True, True), (Role.VIEWER, False, True), (Role.VIEWER, True, False)):
        with pytest.raises(Forbidden):
            authorization.admit(caller, role, of_tenants=tenants, of_events=events)
    gates = [Gate(GateKind.ALL), Gate(GateKind.TENANT, "acme"), Gate(GateKind.TENANT, "globex")]
    assert authorization.seen(caller, "acme", gates, lambda gate: gate) == gates[:2]


def test_changed_takes_an_actor_and_refuses_privileged_settings() -> None:
    assert settings.changed(ACME, SETTINGS, {"url": "https://example.com/v2"}).url == "https://example.com/v2"
    with pytest.raises(Forbidden) as error:
        settings.changed(ACME, SETTINGS, {"secrets": (SigningSecret("env:SECRET"),)})
    assert error.value.param == "settings.secrets"

"""A tenant's user reads no reason that an operator wrote for an action on several tenants."""

import pytest
from tests.support.console_rig import BUSY, console_rig
from tests.support.policies import full_policy
from tests.support.world import dump

from redrive.domain.actor import Actor, Role
from redrive.ledger.queries.criteria import AuditFilter, DeliveryFilter

pytestmark = pytest.mark.promise("tenant-scope")
ADA = Actor("ada", Role.ADMIN, tenants=frozenset({"acme"}))
TENANTS = ("acme", "globex")


def act_on_both_tenants(rig):
    """Apply each shared action, with a reason that names globex. Return the reasons."""
    app, reasons = rig.app, []

    def why(action):
        reasons.append(f"globex contract 77 {action}")
        return {"reason": reasons[-1]}

    def publish(event_type):
        return [delivery for tenant in TENANTS for delivery in rig.publish(1, tenant, event_type)]

    for tenant in TENANTS:
        rig.destination(f"{tenant}-hooks", tenant, policy=full_policy(max_attempts=1))
    for event_type in ("order.replayed", "order.withdrawn", "order.discarded"):
        publish(event_type)
    rig.work(BUSY)
    app.recover(event_type="order.replayed", **why("replay"))
    rig.release()
    app.cancel(event_type="order.discarded", dead=True, **why("discard"))
    replay = app.recover(event_type="order.withdrawn", **why("second replay")).replay
    app.releases._step(replay.id)
    app.cancel(replay.id, **why("end of the replay"))
    resend = app.resend(event_type="order.replayed", **why("resend"))
    app.releases._step(resend.id)

    publish("order.cancelled")
    app.cancel(event_type="order.cancelled", **why("bulk cancellation"))
    rig.publish(1, "acme", "order.single")
    app.cancel(event_type="order.single", **why("cancellation that matched one delivery"))
    publish("order.held")
    rig.browser().post("/deliveries/hold", params={"event": "order.held"}, data=why("hold"))
    for tenant in TENANTS:
        app.enqueue("export", tenant=tenant, destination="warehouse", policy=full_policy(), allow_unknown=True)
    rig.desk.pass_time(1)
    app.pause(handler="webhook", **why("earlier pause"))
    rig.desk.pass_time(1)
    app.resume(handler="webhook", **why("resumption"))
    app.pause(handler="webhook", **why("handler pause"))
    app.pause(destination="warehouse", **why("destination pause"))
    app.pause(everything=True, **why("global pause"))
    return reasons


def read_as(rig, actor):
    """Return everything that the library shows an actor about acme's work."""
    app, options = rig.app, {"actor": actor}
    destination = app.destinations.get("acme-hooks", tenant="acme").destination_id
    results = [app.insight.health(tenant="acme", **options), app.list_pauses(**options)]
    results += [app.history.destination(destination, **options)]
    for delivery in app.operations.search(DeliveryFilter(tenant="acme")).items:
        results += [
            app.operations.timeline(delivery.id, **options),
            app.insight.explain(delivery.id, **options),
            app.audit.list(AuditFilter(target=delivery.id), **options).items,
            delivery.event_id and app.history.event(delivery.event_id, **options),
        ]
    return dump(results)


@pytest.mark.full_except("sqlite")
@pytest.mark.parametrize("backend", ["sqlite", "postgres"])
def test_reasons_for_shared_actions_are_withheld(backend, tmp_path, request):
    with console_rig(tmp_path / "ledger.db" if backend == "sqlite" else request.getfixturevalue("database")) as rig:
        reasons = act_on_both_tenants(rig)
        own = rig.publish(2, "acme", "order.own")
        rig.app.pause(own[0], reason="acme asked to wait")
        rig.app.cancel(tenant="acme", event_type="order.own", held=False, reason="acme withdrew the order")
        rig.app.pause(tenant="acme", reason="acme is moving")

        everything, shown = read_as(rig, "library"), read_as(rig, ADA)
        assert [reason for reason in reasons if reason not in everything] == []
        assert [reason for reason in reasons if reason in shown] == []
        assert all(reason in shown for reason in ("acme asked to wait", "acme withdrew the order", "acme is moving"))

        deliveries = [view.id for view in rig.app.operations.search(DeliveryFilter(tenant="acme")).items]
        assert not any(
            rig.app.audit.list(AuditFilter(target=id_, text="globex"), actor=ADA).items for id_ in deliveries
        )
        if backend == "sqlite":
            browser = rig.browser("ada", Role.ADMIN, ["acme"])
            pages = ["/", "/deliveries", "/destinations", f"/destinations/{rig.ids['acme-hooks']}", "/pauses"]
            for page in (*pages, "/handlers/webhook", *(f"/deliveries/{delivery}" for delivery in deliveries)):
                assert "globex" not in browser.get(page).text, page

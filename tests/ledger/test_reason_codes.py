"""Decisions read a reason's code. Only the rows of releases up to 0.9.0, which have none, are recognized by text."""

import pytest
from tests.support.endpoints_rig import CUSTOMER, KEY
from tests.support.fleet_support import execute
from tests.support.reads_support import LEDGERS, ledger_location
from tests.support.replay_rig import replay_rig

from redrive import AddressPolicy, JobSpec, RedriveError
from redrive.ledger.statements import load_fragments, sql
from redrive.webhooks import switching

pytestmark = pytest.mark.slow
BY_CUSTOMER = "disabled through the endpoints API"
SLOWED = "its tenant's jobs of this type keep failing, and are slowed until one succeeds"
TYPE_FAILING = "its event type kept failing, and delayed the destination's other events"
CHORD = "; it belongs to a chord, whose callback does not run after a replay"
OLD_TRANSITIONS = [
    ("cancelled", "unsubscribed", "unsubscribed"),
    ("cancel_requested", "unsubscribed", "unsubscribed"),
    ("cancelled", "rdr_1 is halted: too many failures", "replay_stopped"),
    ("cancelled", "replaced by dlv_1", "replaced:dlv_1"),
    ("cancelled", "opted out", "other"),
    ("rescheduled", "debounce", "debounced"),
    ("rescheduled", SLOWED, "slowed"),
    ("rescheduled", TYPE_FAILING, "type_failing"),
    ("rescheduled", "its service is available again", "service_returned"),
    ("rescheduled", "recovered through the endpoints API", "recovered"),
    ("imported", f"task add failed{CHORD}", "chord_member"),
    ("held", SLOWED, "other"),
]


@pytest.fixture(params=LEDGERS)
def rig(request, tmp_path, monkeypatch):
    monkeypatch.setenv("REDRIVE_SECRET_KEY", KEY)
    policy = AddressPolicy.build(["127.0.0.0/8"], [443])
    location = ledger_location(request, tmp_path)
    with replay_rig(
        location, secret_keys=["env:REDRIVE_SECRET_KEY"], address_policy=policy, endpoint_address_policy=policy
    ) as rig:
        yield rig


def transition_code(rig, kind, reason, code="NULL"):
    quoted = reason.replace("'", "''")
    row = f"SELECT '{kind}' AS kind, '{quoted}' AS reason, CAST({code} AS text) AS reason_code"
    return execute(rig.app.url, f"SELECT {load_fragments('postgres')['transition_code']} FROM ({row}) AS t")[0][0]


def test_old_text_is_recognized_only_in_a_row_without_a_code(rig):
    for kind, reason, code in OLD_TRANSITIONS:
        assert transition_code(rig, kind, reason) == code
        assert transition_code(rig, kind, reason, "'other'") == "other"


def test_system_reasons_are_stored_with_their_codes(rig):
    app, customer = rig.app, rig.app.endpoints("acme")
    app.publish("order.paid", {}, event_id=1, tenant="acme")
    endpoint = customer.create("https://127.0.0.1/hooks")
    plan = app.resend(destination=endpoint.id, backfill=True, reason="missed")
    rig.step()
    app.releases.halt(plan.id, reason="not yet")
    app.publish("order.paid", {}, event_id=2, tenant="acme")
    customer.update(endpoint.id, event_types=["user.*"])
    for payload, debounce in ((1, "1s"), (2, "1s"), (2, "9s")):
        rig.enqueue(payload, key="k", debounce=debounce)
    rows = execute(app.url, "SELECT reason_code FROM {s}transition WHERE reason_code <> 'other'")
    assert {code.partition(":")[0] for (code,) in rows} == {"replay_stopped", "unsubscribed", "replaced", "debounced"}


def test_users_reason_does_not_name_a_successor(rig):
    batch = rig.app.batch([JobSpec("job", 1, key="k")], tenant="acme")
    job = next(iter(batch.members())).delivery
    rig.app.cancel(job, reason="replaced by dlv_0 by hand")
    ((raw_id,),) = execute(rig.app.url, "SELECT delivery_id FROM {s}delivery")
    assert rig.app.ledger.read_sync(lambda tx: tx.rows(sql("successor_id"), (bytes(raw_id), "acme"))) == []


@pytest.fixture
def endpoint(rig):
    return rig.app.endpoints("acme").create("https://127.0.0.1/hooks").id


def disabled_reason(rig, endpoint):
    return rig.app.endpoints("acme").get(endpoint).disabled_reason


@pytest.mark.parametrize("after_customer", [False, True])
def test_customer_cannot_reverse_an_operators_disable_whatever_its_reason(rig, endpoint, after_customer):
    if after_customer:
        rig.app.endpoints("acme").disable(endpoint, actor=CUSTOMER)
    rig.app.destinations.disable(endpoint, tenant="acme", reason=BY_CUSTOMER)
    assert disabled_reason(rig, endpoint) == "staff"
    with pytest.raises(RedriveError):
        rig.app.endpoints("acme").enable(endpoint, actor=CUSTOMER)


def test_reworded_disable_reasons_keep_their_meaning(rig, endpoint, monkeypatch):
    monkeypatch.setattr("redrive.webhooks.switching.GONE", "reworded")
    monkeypatch.setattr("redrive.endpoints.service.DISABLED_MANUALLY", "reworded too")
    switching.disable_gone(rig.app.ledger, endpoint)
    assert disabled_reason(rig, endpoint) == "gone"
    assert rig.app.ledger.read_sync(lambda tx: tx.rows(sql("destination_gone"), (endpoint, 0, 2**62)))[0][0]
    rig.app.endpoints("acme").disable(endpoint, actor=CUSTOMER)
    assert disabled_reason(rig, endpoint) == "manual"


def test_disable_by_0_9_0_overrides_the_code_that_it_leaves_behind(rig, endpoint):
    rig.app.endpoints("acme").disable(endpoint, actor=CUSTOMER)
    for why, probe_at, meaning in (("abuse", "NULL", "staff"), ("410 Gone", 1, "gone")):
        execute(rig.app.url, f"UPDATE {{s}}destination SET disabled_why = '{why}', probe_at = {probe_at}")
        assert disabled_reason(rig, endpoint) == meaning
    as_0_9_0 = f"disabled_why = '{BY_CUSTOMER}', probe_at = NULL, disabled_code = NULL, coded_why = NULL"
    execute(rig.app.url, f"UPDATE {{s}}destination SET {as_0_9_0}")
    assert disabled_reason(rig, endpoint) == "manual"

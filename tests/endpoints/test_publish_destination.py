"""``publish(destination=...)`` sends an event to one of its tenant's destinations, and never to another."""

import asyncio

import pytest
import sqlalchemy as sa
from tests.endpoints.worker_thread import running
from tests.support.waiting import until

from redrive import Conflict, DestinationSettings, Event, InvalidInput, NotFound

pytestmark = pytest.mark.slow


def add(saas, name, tenant="acme", event_types=()):
    settings = DestinationSettings(saas.hooks.url(f"/{tenant}/{name}"), event_types, allow_http=True)
    return saas.app.destinations.add(name, settings, tenant=tenant).destination_id


def targets(saas, publication):
    return {saas.app.operations.show(delivery).destination for delivery in publication.deliveries}


def test_event_goes_only_to_the_named_destination_if_it_subscribes(saas):
    crm, billing, _ = add(saas, "crm"), add(saas, "billing", event_types=("invoice.*",)), add(saas, "crm", "zenith")
    endpoint = saas.acme.create(saas.hooks.url("/endpoint")).id
    for destination, expected in (("crm", {crm}), (crm, {crm}), (endpoint, {endpoint}), (billing, set())):
        assert targets(saas, saas.publish(destination=destination)) == expected
    saas.work()
    assert sorted(path for path, _, _ in saas.hooks.seen) == ["/acme/crm", "/acme/crm", "/endpoint"]
    saas.acme.remove(endpoint)
    assert saas.publish(destination=endpoint).deliveries == ()


@pytest.mark.promise("tenant-scope")
def test_batch_with_another_tenants_destination_publishes_nothing(saas):
    add(saas, "crm")
    foreign = add(saas, "erp", "zenith")
    for destination in (foreign, "erp", "dst_unknown"):
        for owner in ({"tenant": "acme"}, {}):
            events = [Event("a", 1, 1, "acme"), Event("a", 2, 2, destination=destination, **owner)]
            with pytest.raises(NotFound) as raised:
                saas.app.publish_many(events)
            assert (raised.value.param, "zenith" in str(raised.value)) == ("destination", False)
    for destination in ("", 5, "a\0b"):
        with pytest.raises(InvalidInput):
            saas.publish(destination=destination)
    assert not saas.app.operations.search().items


def test_async_batch_mixes_tenants_destinations_and_untargeted_events(saas):
    crm, erp, foreign = add(saas, "crm"), add(saas, "erp"), add(saas, "crm", "zenith")
    choices = [("acme", "crm"), ("acme", None), ("zenith", "crm"), ("acme", erp)]

    async def publish():
        events = (Event("a", {}, n, tenant, destination=name) for n, (tenant, name) in enumerate(choices))
        batch = await saas.app.publish_many_async(events)
        return [*batch, await saas.app.publish_async("a", {}, event_id="single", tenant="acme", destination="erp")]

    assert [targets(saas, result) for result in asyncio.run(publish())] == [{crm}, {crm, erp}, {foreign}, {erp}, {erp}]


def test_targeted_event_commits_and_rolls_back_with_the_callers_transaction(saas):
    crm, _ = add(saas, "crm"), add(saas, "erp")
    engine = sa.create_engine(saas.url.replace("postgresql:", "postgresql+psycopg:"), poolclass=sa.NullPool)
    with engine.begin() as connection:
        connection.execute(sa.text("CREATE TABLE orders (id integer)"))
    with engine.connect() as connection:
        for finish in (connection.rollback, connection.commit):
            connection.execute(sa.text("INSERT INTO orders VALUES (1)"))
            with pytest.raises(NotFound):
                saas.publish(destination="unknown", connection=connection)
            publication = saas.publish(destination="crm", connection=connection)
            assert not saas.app.operations.search().items
            finish()
    assert targets(saas, publication) == {crm}
    assert len(saas.app.operations.search().items) == 1


def test_same_event_id_is_a_duplicate_only_with_the_same_destination(saas):
    crm, _ = add(saas, "crm"), add(saas, "erp")

    def publish(event_id, *destinations):
        return saas.app.publish_many([Event("a", {}, event_id, "acme", destination=name) for name in destinations])

    first, repeated = publish("targeted", "crm", crm)
    publish("untargeted", None)
    for duplicate in (repeated, *publish("targeted", crm)):
        assert (duplicate.created, duplicate.deliveries) == (False, first.deliveries)
    for arguments in (("targeted", "erp"), ("targeted", None), ("untargeted", "crm"), ("new", "crm", "erp")):
        with pytest.raises(Conflict):
            publish(*arguments)
    assert len(saas.app.operations.search().items) == 3


@pytest.mark.full_except("sqlite")
def test_backfill_selects_a_targeted_event_only_for_its_own_destination(saas):
    add(saas, "crm")
    add(saas, "billing", event_types=("invoice.*",))
    for destination in ("crm", "billing", None):
        saas.publish(destination=destination)
    add(saas, "new")
    saas.app.destinations.update(
        "billing", DestinationSettings(saas.hooks.url("/acme/billing"), allow_http=True), tenant="acme"
    )
    saas.work()
    for name, count in (("new", 1), ("billing", 2)):
        backfill = {"tenant": "acme", "destination": name, "backfill": True}
        assert saas.app.preview_resend(**backfill).selected == count
        saas.app.resend(
            **backfill,
            reason="new",
        )
    with running(saas.app):
        until(lambda: saas.clock.advance(1) or len(saas.hooks.seen) == 5)
    received = sorted((path, body) for path, _, body in saas.hooks.seen if path != "/acme/crm")
    assert received == [
        ("/acme/billing", b'{"order":2}'),
        ("/acme/billing", b'{"order":3}'),
        ("/acme/new", b'{"order":3}'),
    ]

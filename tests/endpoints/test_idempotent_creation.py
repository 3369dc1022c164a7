"""Creating an endpoint with an idempotency key."""

from functools import partial

import pytest
from tests.support.endpoints_rig import concurrently

from redrive import Conflict, InvalidInput

on_sqlite = pytest.mark.parametrize("saas", ["sqlite"], indirect=True)


@pytest.mark.slow
@pytest.mark.critical
def test_concurrent_calls_with_one_key_create_one_endpoint(saas):
    saas.configure(max_endpoints=1)
    create = partial(saas.acme.create, saas.hooks.url("/"), idempotency_key="sign-up")
    endpoints = concurrently(create, create, create)
    (stored,) = saas.acme.list()
    assert len(saas.audited("endpoint.secret_revealed")) == 2
    assert {(endpoint.id, endpoint.secret) for endpoint in endpoints} == {(stored.id, saas.acme.reveal_secret(stored))}


@on_sqlite
def test_key_belongs_to_one_tenant_and_one_request_until_the_endpoint_is_removed(saas):
    url = saas.hooks.url("/")
    first = saas.acme.create(url, idempotency_key="sign-up")
    assert saas.zenith.create(url, idempotency_key="sign-up").tenant == "zenith"
    saas.acme.update(first, description="edited")
    assert saas.acme.create(url, idempotency_key="sign-up").description == "edited"
    for arguments in ({"url": f"{url}other"}, {"url": url, "event_types": ["order.paid"]}):
        with pytest.raises(Conflict):
            saas.acme.create(**arguments, idempotency_key="sign-up")
    with pytest.raises(InvalidInput):
        saas.acme.create(url, idempotency_key="")
    saas.acme.remove(first)
    assert saas.acme.create(url, idempotency_key="sign-up").id != first.id


@on_sqlite
def test_repeated_key_conflicts_unless_its_secrets_are_the_stored_ones(saas):
    url = saas.hooks.url("/")
    arguments = {"url": url.replace("//", "//ann:old@"), "secret": "old secret", "headers": {"X-Api-Key": "old"}}
    create = partial(saas.acme.create, **arguments, idempotency_key="import")
    first = create()
    for change in (
        {"secret": "new secret"},
        {"headers": {"X-Api-Key": "new"}},
        {"url": url.replace("//", "//ann:new@")},
        {"url": url},
    ):
        with pytest.raises(Conflict):
            create(**change)
    assert create().id == first.id
    rotated = saas.acme.rotate_secret(first)
    assert create(secret=None).secret == rotated.secret

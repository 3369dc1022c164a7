"""No console page or form shows or changes another tenant's data."""

import re

import pytest
from tests.support.world import leaks

from redrive.console.application import ACTIONS, PAGES
from redrive.domain.actor import Role

pytestmark = pytest.mark.promise("tenant-scope")


def paths(template, world):
    """Fill a route's placeholder with each of the other tenant's IDs and names."""
    other_tenant = world.other
    targets = {
        "deliveries": [other_tenant.dead, other_tenant.waiting, other_tenant.held],
        "destinations": [other_tenant.destination, other_tenant.destination_name],
        "redrives": [other_tenant.planned, other_tenant.running],
        "batches": [other_tenant.batch],
        "sweeps": [world.sweep],
        "handlers": ["webhook"],
    }
    if "{" not in template:
        return [template]
    return [re.sub(r"{.*}", target, template) for target in targets[template.split("/")[1]]]


def parameters(other_tenant):
    """Return the query and form fields with which a request can name the other tenant's objects."""
    return [
        {"tenant": other_tenant.name},
        {"destination": other_tenant.destination},
        {"destination": other_tenant.destination_name, "backfill": "1"},
        {"delivery": other_tenant.dead},
        {"delivery": other_tenant.waiting},
        {"redrive": other_tenant.running},
        {"q": other_tenant.event},
        {"q": "e"},
        {"owner": other_tenant.name, "name": other_tenant.schedule},
        {"name": other_tenant.schedule},
        {"kind": "tenant", "name": other_tenant.name},
        {"kind": "destination", "name": other_tenant.destination},
    ]


def test_pages_and_forms_stay_inside_the_users_tenant(world):
    browser, before, problems = world.night.browser("ada", Role.ADMIN, ["acme"]), world.snapshot(world.other), []
    form = {"reason": "testing", "name": world.other.destination_name, "rate": "1/s", "payload": "{}", "effect": "none"}
    for method, templates in (("GET", PAGES), ("POST", ACTIONS)):
        for template in templates:
            for path in paths(template, world):
                for fields in [{}] if "{" in template else parameters(world.other):
                    data = {**form, **fields} if method == "POST" else None
                    response = browser.request(method, path, params=fields, data=data)
                    leaked = leaks(response.text, world.other, f"{path} {fields} {data}")
                    if leaked or response.status_code >= 500 or ("{" in template and response.status_code == 200):
                        problems.append((method, path, fields, response.status_code, leaked))
    assert not problems, "\n".join(map(str, problems))
    assert world.snapshot(world.other) == before


@pytest.mark.parametrize(
    "page",
    [
        "/bulk/cancel?event=order.paid",
        "/bulk/discard?event=order.paid",
        "/redrives/new?event=order.paid",
    ],
)
def test_bulk_action_previews_list_the_affected_tenants(world, page):
    assert re.search(r"Tenants: (acme, zenith|zenith, acme)", world.night.browser().get(page).text)
    resend = world.night.browser().get("/resends/new", params={"delivery": world.other.delivered})
    assert "Tenant: zenith" in resend.text


@pytest.mark.parametrize("path", ["/bulk/cancel", "/bulk/discard", "/redrives/new", "/resends/new"])
def test_a_change_for_a_forbidden_tenant_is_not_applied_to_the_users_own(world, path):
    browser, before = world.night.browser("ada", Role.ADMIN, ["acme"]), world.snapshot(world.own)
    query = {"tenant": "zenith", "event": "order.paid"}
    assert browser.get(path, params=query).status_code == 403
    assert browser.post(path.removesuffix("/new"), params=query, data={"reason": "testing"}).status_code == 403
    assert world.snapshot(world.own) == before

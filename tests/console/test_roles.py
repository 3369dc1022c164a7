"""Every console form, submitted by each role with each kind of access restriction."""

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final

import pytest
from starlette.testclient import TestClient
from tests.support.cli_rig import SECRET, Receiver, receiver
from tests.support.console_rig import INVALID, ConsoleRig, console_rig

from redrive import JobSpec
from redrive.console.application import ACTIONS, EVENT_SCOPED_VIEWS
from redrive.domain.actor import Role
from redrive.domain.policy import JOBS
from redrive.operations.replays.preview import Selection

FORMS: Final[tuple[tuple[str, Mapping[str, str], Role], ...]] = (
    ("/batches/{id}/cancel", {}, Role.OPERATOR),
    ("/bulk/retry", {}, Role.OPERATOR),
    ("/recover", {}, Role.OPERATOR),
    ("/bulk/cancel", {}, Role.OPERATOR),
    ("/bulk/acknowledge", {}, Role.OPERATOR),
    ("/bulk/discard", {}, Role.OPERATOR),
    ("/bulk/discard/approve", {}, Role.APPROVER),
    ("/bulk/export", {}, Role.OPERATOR),
    ("/deliveries/{id}/correct", {"load": ""}, Role.OPERATOR),
    ("/deliveries/arguments", {}, Role.OPERATOR),
    ("/deliveries/hold", {}, Role.OPERATOR),
    ("/deliveries/release", {}, Role.OPERATOR),
    ("/deliveries/{id}/settle", {"effect": "none"}, Role.OPERATOR),
    ("/deliveries/{id}/payload", {}, Role.OPERATOR),
    ("/deliveries/{id}/result", {}, Role.OPERATOR),
    ("/deliveries/{id}/hold", {}, Role.OPERATOR),
    ("/deliveries/{id}/release", {}, Role.OPERATOR),
    ("/deliveries/{id}/cancel", {}, Role.OPERATOR),
    ("/destinations/{id:path}/pause", {}, Role.OPERATOR),
    ("/destinations/{id:path}/resume", {}, Role.OPERATOR),
    ("/destinations/{id:path}/test", {}, Role.OPERATOR),
    ("/destinations/{id:path}/enable", {}, Role.OPERATOR),
    ("/destinations/{id:path}/settings", {"max_attempts": "9"}, Role.OPERATOR),
    ("/destinations/{id:path}/limits", {"rate": "5/s", "concurrency": ""}, Role.OPERATOR),
    ("/destinations/{id:path}/secret", {"secret": "env:PORTAL_SECRET"}, Role.ADMIN),
    ("/destinations/{id:path}/remove", {}, Role.OPERATOR),
    ("/expected", {"id": "exp_0"}, Role.OPERATOR),
    ("/handlers/{id:path}/interrupt", {}, Role.OPERATOR),
    ("/handlers/{id:path}/pause", {}, Role.OPERATOR),
    ("/handlers/{id:path}/resume", {}, Role.OPERATOR),
    ("/resends", {}, Role.OPERATOR),
    ("/limits", {"tenant": "*", "concurrency": "5"}, Role.OPERATOR),
    ("/pauses", {"kind": "all"}, Role.OPERATOR),
    ("/redrives", {"rate": "1", "canary": "0", "halt": "5", "attempts": "1"}, Role.OPERATOR),
    ("/redrives/halt", {}, Role.OPERATOR),
    ("/redrives/{id}/decide", {"decision": "approve", "name": "portal"}, Role.APPROVER),
    ("/redrives/{id}/start", {}, Role.OPERATOR),
    ("/redrives/{id}/halt", {}, Role.OPERATOR),
    ("/redrives/{id}/resume", {}, Role.OPERATOR),
    ("/redrives/{id}/rate", {"rate": "1"}, Role.OPERATOR),
    ("/redrives/{id}/end", {}, Role.OPERATOR),
    ("/redrives/{id}/decide", {"decision": "reject"}, Role.OPERATOR),
    ("/schedules/pause", {"name": "digest", "owner": "acme"}, Role.OPERATOR),
    ("/schedules/resume", {"name": "digest", "owner": "acme"}, Role.OPERATOR),
    ("/schedules/run", {"name": "report"}, Role.OPERATOR),
    ("/sweeps/{id}/confirm", {}, Role.ADMIN),
    ("/sweeps/{id}/restore", {}, Role.ADMIN),
    ("/sweeps/{id}/run", {}, Role.ADMIN),
    ("/tenants/limits", {"tenant": "acme", "concurrency": "5"}, Role.OPERATOR),
    ("/tenants/pause", {"tenant": "acme"}, Role.OPERATOR),
)
"""Each form's path, field values and required role."""
LIMITS: Final[Mapping[str, Mapping[str, list[str]]]] = {
    "acme": {"tenants": ["acme"]},
    "lease events": {"event_types": ["lease.**"]},
    "all": {},
}
"""Token restrictions by name."""


class FormRig:
    """A destination with a local receiver, a dead letter and a plan to replay it."""

    def __init__(self, rig: ConsoleRig, endpoint: Receiver) -> None:
        self.here = rig
        destination_id = rig.destination("portal")
        rig.reach("portal", endpoint)
        (delivery,) = rig.publish()
        rig.work(INVALID)
        plan = rig.app.plans.create(Selection(deliveries=(delivery,)), reason="mended", actor="dev")
        member = JobSpec("parse", key=1, delay="1d", policy=JOBS)
        rig.app.schedule("report", every="1h", tenant="acme")(lambda context, payload: None)
        rig.app.tenant_schedules.set("digest", "report", tenant="acme", every="1h")
        self.ids = {
            "batches": rig.app.batch([member], tenant="acme", allow_unknown=True).id,
            "deliveries": delivery,
            "destinations": destination_id,
            "redrives": plan.id,
            "handlers": "webhook",
            "pauses": "",
            "bulk": "",
            "sweeps": "notes",
        }

    def post(self, user: TestClient, path: str, fields: Mapping[str, str]) -> int:
        """Submit a form and return the response status."""
        resource = path.split("/")[1]
        resource_id = self.ids.get(resource, "")
        url = path.replace("{id:path}", resource_id).replace("{id}", resource_id)
        return user.post(url, data={"reason": "x", **fields}, follow_redirects=False).status_code

    def stands(self) -> list[Any]:
        """Return the contents of every table that a form can change."""
        tables = (
            "delivery_state",
            "dead_letter",
            "destination",
            "redrive",
            "pause",
            "batch",
            "tenant_schedule",
            "job_occurrence",
        )
        return [self.here.desk.ask(f"SELECT * FROM @{table}") for table in tables]


@pytest.fixture
def endpoint() -> Iterator[Receiver]:
    with receiver() as server:
        yield server


STAFF_ROLES = [role for role in Role if role.is_staff]


@pytest.fixture
def form_rig(tmp_path: Path, endpoint: Receiver, monkeypatch: pytest.MonkeyPatch) -> Iterator[FormRig]:
    monkeypatch.setenv("PORTAL_SECRET", SECRET)
    with console_rig(tmp_path / "ledger.db") as rig:
        yield FormRig(rig, endpoint)


@pytest.mark.slow
@pytest.mark.promise("console-refusals")
def test_every_form_enforces_its_role_and_scope(form_rig: FormRig, endpoint: Receiver) -> None:
    assert {path for path, *_ in FORMS} == ACTIONS.keys()
    mismatches = []
    for restriction, limits in LIMITS.items():
        for role in STAFF_ROLES:
            user = form_rig.here.browser(f"{role.label} of {restriction}", role, **limits)
            for path, filled, min_role in FORMS:
                refused = role < min_role
                refused |= restriction == "lease events" and ACTIONS[path].act not in EVENT_SCOPED_VIEWS
                refused |= restriction == "acme" and path.endswith(
                    ("/secret", "/limits", "/pauses")
                )  # resources shared by all tenants
                refused |= restriction == "acme" and path.startswith(("/handlers/", "/sweeps/"))
                status = form_rig.post(user, path, filled)
                if (status == 403) is not refused or status >= 500:
                    mismatches.append(f"{path} {filled}, {role.label} of {restriction}: {status}")
    assert mismatches == [], "\n".join(mismatches)
    assert len(endpoint.seen) == 6, "it was tested by three roles of all, and by three of acme"


@pytest.mark.promise("console-tenants")
@pytest.mark.full
def test_no_form_touches_another_tenants_work(form_rig: FormRig) -> None:
    before = form_rig.stands()
    for role in STAFF_ROLES:
        stranger = form_rig.here.browser(f"{role.label} of zoe", role, ["zoe"])
        for path, filled, _ in FORMS:
            status = form_rig.post(stranger, path, filled)
            # These bulk actions succeed, but match nothing for this tenant.
            also_allowed = {303} if path in ("/redrives/halt", "/deliveries/hold", "/deliveries/release") else set()
            also_allowed |= {303} if path == "/deliveries/arguments" else set()  # only sets a cookie
            also_allowed |= (
                {409} if path.startswith(("/bulk/discard", "/bulk/acknowledge")) else set()
            )  # the form has no digest from a preview
            assert status in ({403} if role is Role.VIEWER else {403, 404, 422} | also_allowed), (path, role)
    assert form_rig.stands() == before

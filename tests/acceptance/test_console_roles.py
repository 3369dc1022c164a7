"""Every console form, submitted by each role with each kind of access restriction."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final

import pytest
from starlette.testclient import TestClient
from tests.acceptance.cli_rig import SECRET, Receiver, receiver
from tests.acceptance.console_rig import INVALID, Night, night

from redrive.console.application import ACTIONS, OF_EVENTS
from redrive.domain.actor import Role
from redrive.recovery.preview import Selection

FORMS: Final[tuple[tuple[str, Mapping[str, str], Role], ...]] = (
    ("/bulk/retry", {}, Role.OPERATOR),
    ("/bulk/cancel", {}, Role.OPERATOR),
    ("/bulk/discard", {}, Role.OPERATOR),
    ("/bulk/discard/approve", {}, Role.APPROVER),
    ("/deliveries/{id}/correct", {"load": ""}, Role.OPERATOR),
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
    ("/resends", {}, Role.OPERATOR),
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
    ("/sweeps/{id}/confirm", {}, Role.ADMIN),
)
"""Each form's path, field values and required role."""
LIMITS: Final[Mapping[str, Mapping[str, list[str]]]] = {
    "acme": {"tenants": ["acme"]},
    "lease events": {"event_types": ["lease.**"]},
    "all": {},
}
"""Token restrictions by name."""


class Office:
    """A destination with a local receiver, a dead letter and a plan to replay it."""

    def __init__(self, here: Night, far: Receiver) -> None:
        self.here = here
        one = here.destination("portal")
        here.reach("portal", far)
        (delivery,) = here.publish()
        here.work(INVALID)
        plan = here.app.plans.create(Selection(deliveries=(delivery,)), reason="mended", actor="dev")
        self.ids = {
            "deliveries": delivery,
            "destinations": one,
            "redrives": plan.id,
            "pauses": "",
            "bulk": "",
            "sweeps": "notes",
        }

    def post(self, person: TestClient, path: str, filled: Mapping[str, str]) -> int:
        """Submit a form and return the response status."""
        thing = path.split("/")[1]
        one = self.ids.get(thing, "")
        at = path.replace("{id:path}", one).replace("{id}", one)
        return person.post(at, data={"reason": "x", **filled}, follow_redirects=False).status_code

    def stands(self) -> list[Any]:
        """Return the contents of every table that a form can change."""
        tables = ("delivery_state", "dead_letter", "destination", "redrive", "pause")
        return [self.here.desk.ask(f"SELECT * FROM @{table}") for table in tables]


@pytest.fixture
def far() -> Iterator[Receiver]:
    with receiver() as made:
        yield made


@pytest.fixture
def office(tmp_path: Path, far: Receiver, monkeypatch: pytest.MonkeyPatch) -> Iterator[Office]:
    monkeypatch.setenv("PORTAL_SECRET", SECRET)
    with night(tmp_path / "ledger.db") as here:
        yield Office(here, far)


@pytest.mark.promise("console-refusals")
def test_every_form_takes_its_role_and_is_refused_to_others(office: Office, far: Receiver) -> None:
    assert {path for path, *_ in FORMS} == ACTIONS.keys()
    wrong = []
    for whose, limits in LIMITS.items():
        for role in Role:
            person = office.here.browser(f"{role.label} of {whose}", role, **limits)
            for path, filled, least in FORMS:
                refused = role < least
                refused |= whose == "lease events" and ACTIONS[path].act not in OF_EVENTS
                refused |= whose == "acme" and path.endswith(
                    ("/secret", "/limits", "/pauses", "/confirm")
                )  # resources shared by all tenants
                status = office.post(person, path, filled)
                if (status == 403) is not refused or status >= 500:
                    wrong.append(f"{path} {filled}, {role.label} of {whose}: {status}")
    assert wrong == [], "\n".join(wrong)
    assert len(far.seen) == 6, "it was tested by three roles of all, and by three of acme"


@pytest.mark.promise("console-tenants")
@pytest.mark.full
def test_no_form_touches_another_tenants_work(office: Office) -> None:
    before = office.stands()
    for role in Role:
        stranger = office.here.browser(f"{role.label} of zoe", role, ["zoe"])
        for path, filled, _ in FORMS:
            status = office.post(stranger, path, filled)
            # These bulk actions succeed, but match nothing for this tenant.
            own = {303} if path in ("/redrives/halt", "/deliveries/hold", "/deliveries/release") else set()
            own |= {409} if path.startswith("/bulk/discard") else set()  # the form has no digest from a preview
            assert status in ({403} if role is Role.VIEWER else {403, 404, 422} | own), (path, role)
    assert office.stands() == before

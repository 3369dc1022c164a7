"""The console's search box, chips and paginated lists, without JavaScript."""

import html
import re
from collections.abc import Iterator
from datetime import datetime
from enum import Enum
from pathlib import Path

import pytest
from httpx2 import Response
from starlette.testclient import TestClient
from tests.support.cleanup_rig import SWEEP
from tests.support.console_forms import form, link, visible
from tests.support.console_rig import INVALID, ConsoleRig, console_rig, swept_app
from tests.support.policies import full_policy

from redrive.app import JobSpec
from redrive.console import Console, filters
from redrive.domain.actor import Actor, Role
from redrive.domain.outcome import Category, Outcome, OutcomeKind
from redrive.domain.units import HOUR
from redrive.ledger.queries.criteria import PARAMETERS
from redrive.operations.replays.preview import Selection

RAISED = Outcome(OutcomeKind.PERMANENT, Category.REJECTED, error="KeyError", location="app.py:12 in send")
ONCE = full_policy(max_attempts=1, max_age=HOUR)
SELECTION_PAGES = ["/deliveries", "/errors", "/redrives/new", "/resends/new"]


@pytest.fixture(scope="module")
def rig(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ConsoleRig]:
    """A ledger with dead jobs of two handlers, and dead webhooks of two tenants. Tests must not change it."""
    with console_rig(tmp_path_factory.mktemp("search") / "ledger.db") as rig:
        for tenant in ("zoe", "acme"):
            rig.ids[tenant] = rig.destination("orders", tenant)
        rig.destination("crm")
        rig.desk.register("jobs", '[["mail", 1], ["bill", 1]]')
        specs = [JobSpec(handler, {}, key="order:17", tenant="acme", policy=ONCE) for handler in ("mail", "bill")]
        for spec, job in zip(specs, rig.app.enqueue_many(specs, allow_unknown=True), strict=True):
            rig.ids[spec.handler] = job.delivery_id
        rig.work(RAISED, handlers=("mail", "bill"))
        rig.ids["webhook"] = rig.publish(1, "zoe")[0]
        rig.publish(1)
        rig.work(INVALID)
        rig.ids["replay"] = rig.app.plans.create(Selection(deliveries=(rig.ids["webhook"],)), reason="fixed").id
        yield rig


@pytest.fixture(scope="module")
def ops(rig: ConsoleRig) -> TestClient:
    return rig.browser()


def search(client: TestClient, page: str, text: str) -> Response:
    """Open the URL ``page`` and submit its search box."""
    match = re.search(
        r'<div class="search">\s*<form[^>]* action="([^"]*)">(.*?)</form>', client.get(page).text, re.DOTALL
    )
    assert match, f"{page} has no search box"
    hidden = {
        name: html.unescape(value) for name, value in re.findall(r'"hidden" name="(\w+)" value="([^"]*)"', match[2])
    }
    return client.get(html.unescape(match[1]), params={**hidden, "search": text})


def chips(response: Response) -> dict[str, str]:
    """Map each chip's text to the URL that removes it."""
    found = re.findall(r'class="chip" href="([^"]*)" aria-label="Remove ([^"]*)"', response.text)
    return {html.unescape(text): html.unescape(url) for url, text in found}


def listed(response: Response) -> set[str]:
    return set(re.findall(r'href="/deliveries/(dlv_\w+)', response.text))


def error_of(response: Response) -> str:
    match = re.search(r'id="search-error".*?>(.*?)</p>', response.text, re.DOTALL)
    assert match, visible(response.text)
    return visible(match[1])


@pytest.mark.slow
def test_search_redirects_to_filter_parameters_and_chips_remove_them(rig: ConsoleRig, ops: TestClient) -> None:
    response = search(ops, "/deliveries?state=dead", "handler:mail error:KeyError location:app.py:12 since:3h")
    assert dict(response.url.params) == {
        "state": "dead",
        "handler": "mail",
        "error": "KeyError",
        "location": "app.py:12",
        "since": "3h",
    }
    assert listed(response) == {rig.ids["mail"]}
    assert listed(search(ops, str(response.url), "handler:bill")) == {rig.ids["bill"]}
    wider = ops.get(chips(response)["handler:mail"])
    assert listed(wider) == {rig.ids["mail"], rig.ids["bill"]}
    assert list(chips(wider)) == ["error:KeyError", "location:app.py:12", "since:3h"]
    assert link(wider.text, "Clear all") == "/deliveries?state=dead"


def test_every_filter_parameter_is_a_key_and_a_chip(rig: ConsoleRig, ops: TestClient) -> None:
    examples = {str: "x", int: "7", bool: "no", datetime: "2026-08-21T03:00Z"}
    values = {
        parameter: next(iter(parameter.kind)).value if issubclass(parameter.kind, Enum) else examples[parameter.kind]
        for parameter in PARAMETERS
    }
    terms = [f"{one.name}:{rig.ids['replay'] if one.name == 'redrive' else value}" for one, value in values.items()]
    response = search(ops, "/deliveries", " ".join(terms))
    assert response.status_code == 200
    assert set(response.url.params) == {filters.url_name(parameter) for parameter in PARAMETERS}
    assert list(chips(response)) == terms


@pytest.mark.parametrize(
    ("text", "params"),
    [
        ("mail KeyError dead", {"handler": "mail", "error": "KeyError", "state": "dead"}),
        ("zoe dns app.py:12", {"tenant": "zoe", "category": "dns", "location": "app.py:12"}),
        ("evt_1Nx4", {"event_id": "evt_1Nx4"}),
        ('"mail"', {"q": "mail"}),
        ("Event-Type:a.b doubt:YES destination:-", {"event": "a.b", "doubt": "1", "destination": "-"}),
        ('since:2026-08-21 until:"2026-08-22 03:10"', {"since": "2026-08-21", "until": "2026-08-22 03:10"}),
        ('handler:bill "order:17"', {"handler": "bill", "q": "order:17"}),
    ],
)
def test_words_and_spellings_become_canonical_parameters(ops: TestClient, text: str, params: dict[str, str]) -> None:
    assert dict(search(ops, "/deliveries", text).url.params) == params


def test_destination_name_is_resolved_within_the_tenant(rig: ConsoleRig, ops: TestClient) -> None:
    response = search(ops, "/deliveries", "destination:orders tenant:zoe")
    assert (response.url.params["destination"], listed(response)) == (rig.ids["zoe"], {rig.ids["webhook"]})
    assert "destination:orders of tenant zoe" in chips(response)
    assert "tenant:NAME" in error_of(search(ops, "/deliveries", "destination:orders"))
    by_word = search(ops, "/deliveries?status=500", "crm")
    assert dict(by_word.url.params) == {"status": "500", "destination": rig.ids["crm"]}


@pytest.mark.slow
def test_pasted_id_opens_its_object(rig: ConsoleRig, ops: TestClient) -> None:
    for name, section in {"mail": "deliveries", "replay": "redrives", "crm": "destinations"}.items():
        assert search(ops, "/audit?since=1h", f" {rig.ids[name]} ").url.path == f"/{section}/{rig.ids[name]}"
    event = rig.app.operations.show(rig.ids["webhook"]).event_id
    assert listed(search(ops, "/deliveries?handler=mail", event)) == {rig.ids["webhook"]}


@pytest.mark.parametrize(
    ("term", "advice"),
    [
        ("handlr:mail", "handler:mail"),
        ("exception:KeyError", "error:KeyError"),
        ("handler=mail", "handler:mail"),
        ("status:dead", "state:dead"),
        ("category:http5xx", "category:http_5xx"),
        ("customer:17", "quotes"),
        ("since:recently", "since:3h"),
        ("-handler:mail", ""),
        ("tenant:zoe", "tenant:acme"),
        ("handler:", ""),
        ("dlv_123", "26"),
        *((f"{key}:all", "") for key in ("since", "category", "cause", "status", "ambiguous", "redrive")),
    ],
)
@pytest.mark.promise("console-search")
def test_error_names_the_term_and_keeps_the_input(ops: TestClient, term: str, advice: str) -> None:
    text = f"tenant:acme {term}"
    response = search(ops, "/deliveries?error=KeyError", text)
    assert response.status_code == 422
    assert f"“{term}”" in error_of(response)
    assert advice in error_of(response)
    assert f'value="{text}"' in response.text
    assert list(chips(response)) == ["error:KeyError"]


@pytest.mark.parametrize("path", SELECTION_PAGES)
@pytest.mark.promise("console-search")
def test_mistyped_search_offers_no_rows_and_no_action(ops: TestClient, path: str) -> None:
    response = search(ops, f"{path}?tenant=acme", "destinaton:crm since:1h")
    main = response.text[response.text.index("<main") : response.text.index("</main>")]
    assert response.status_code == 422
    assert (main.count("<form"), "<table" in main, 'method="post"' in main) == (1, False, False)


@pytest.mark.parametrize("mistake", ["handlr=mail", "Handler=mail", "event_type=x", "search=handler:mail"])
@pytest.mark.promise("console-search")
def test_mistyped_url_parameter_does_not_widen_an_action(ops: TestClient, mistake: str) -> None:
    for path in ("/bulk/discard", "/bulk/cancel"):
        assert ops.get(f"{path}?tenant=acme&{mistake}").status_code == 422
    assert ops.post(f"/deliveries/hold?tenant=acme&{mistake}", data={"reason": "x"}).status_code == 422


@pytest.mark.slow
def test_replay_page_previews_exactly_the_searched_selection(rig: ConsoleRig, ops: TestClient) -> None:
    action, _ = form(search(ops, "/redrives/new", "mail KeyError").text, "Replay 1")
    assert "handler=mail&error=KeyError" in action
    assert search(ops, "/redrives/new", "crm").url.params["destination"] == rig.ids["crm"]
    assert "“mial”" in error_of(search(ops, "/redrives/new", "mial"))
    unknown = search(ops, "/redrives/new", "handler:mial")
    assert (list(chips(unknown)), "mean mail?" in error_of(unknown)) == (["handler:mial"], True)


def test_invalid_value_in_a_url_can_be_removed(ops: TestClient) -> None:
    response = ops.get("/deliveries?handler=mail&since=recently")
    assert (response.status_code, chips(response)["since:recently"]) == (422, "/deliveries?handler=mail")


def test_unknown_handler_gets_a_suggestion(ops: TestClient) -> None:
    assert "mean mail?" in visible(search(ops, "/deliveries", "handler:mial").text)


@pytest.mark.slow
def test_restricted_user_learns_no_names_and_keeps_their_tenant(rig: ConsoleRig) -> None:
    user = rig.browser("own", Role.VIEWER, ["acme"])
    assert dict(search(user, "/deliveries", "zoe").url.params) == {"q": "zoe"}
    known, unknown = (search(user, "/deliveries", f"tenant:{name}") for name in ("zoe", "nobody"))
    assert (known.status_code, known.text.replace("zoe", "nobody")) == (422, unknown.text)
    own = search(user, "/deliveries", "tenant:acme destination:orders")
    assert (own.url.params["destination"], list(chips(own))) == (rig.ids["acme"], ["destination:orders"])


@pytest.mark.promise("console-text")
def test_search_text_is_escaped(ops: TestClient) -> None:
    markup = "'><b/id=x>&"
    for text in (f'tenant:"{markup}"', f'"{markup}"', f'x:"{markup}"'):
        page = search(ops, "/deliveries", text).text
        assert markup in html.unescape(page)
        assert "<b/id" not in page


def test_audit_search_applies_to_the_list_and_its_export(ops: TestClient) -> None:
    response = search(ops, "/audit", "action:destination target:crm actor:library")
    assert visible(response.text).count("added destination") == 1
    assert len(ops.get(link(response.text, "Download as CSV")).text.splitlines()) == 2


@pytest.mark.slow
def test_destinations_and_pauses_are_paginated_and_searchable(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("redrive.console.paging.PAGE_SIZE", 2)
    with console_rig(tmp_path / "ledger.db") as rig:
        ids = [rig.destination(f"hooks-{number}", f"tenant-{number}") for number in range(5)]
        for destination in ids[2:]:
            rig.app.pause(destination=destination, as_is=True, reason="moving")
        ops = rig.browser()

        def rows(response: Response) -> list[str]:
            return re.findall(r">(hooks-\d)</a>", response.text.partition("<main")[2])

        for path, expected in {
            "/destinations": range(5),
            "/destinations?status=paused": (2, 3, 4),
            "/pauses": (2, 3, 4),
        }.items():
            pages = [ops.get(path)]
            while ">Next<" in pages[-1].text:
                pages.append(ops.get(link(pages[-1].text, "Next")))
            assert sorted(name for page in pages for name in rows(page)) == [f"hooks-{n}" for n in expected]
            assert max(len(rows(page)) for page in pages) == 2
        assert rows(search(ops, "/destinations?page=2", "TENANT-1")) == ["hooks-1"]
        assert rows(search(ops, "/destinations", "status:healthy tenant:tenant-0")) == ["hooks-0"]
        assert rows(search(ops, "/pauses", "tenant-3 scope:destination")) == ["hooks-3"]
        assert rows(ops.get("/destinations?page=99")) == rows(ops.get("/destinations?page=3")) != []
        assert [ops.get(f"/destinations?{query}").status_code for query in ("page=x", "status=x")] == [422, 422]


@pytest.mark.full
def test_sweep_tenants_are_searchable(tmp_path: Path) -> None:
    with swept_app(tmp_path) as app:
        ops = TestClient(Console(app, resolve_actor=lambda request: Actor("ada", Role.ADMIN, "console")))
        for text, tenant in {"oak": "oakfield", "state:dead": "northgate"}.items():
            body = search(ops, f"/sweeps/{SWEEP}", text).text.partition("<tbody")[2].partition("</tbody>")[0]
            assert re.findall("oakfield|northgate", body) == [tenant]

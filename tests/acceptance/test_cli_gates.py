"""Which gate an operator's names mean, on both kinds of ledger: never one over which nothing stands, unnoticed."""

from __future__ import annotations

import shlex
from pathlib import Path

import pytest
from tests.acceptance.cli_rig import environment, ok, run
from tests.wording import mentions

WHY = ("--reason", "x")
JOB = ("--allow-unknown", "--default-policy", "-q")


@pytest.fixture(params=["sqlite", "postgres"], autouse=True)
def ledger(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A new ledger, in the settings of the working directory."""
    monkeypatch.chdir(tmp_path)
    for name in environment():
        if name.startswith("REDRIVE_"):
            monkeypatch.delenv(name)
    url = f"sqlite:///{tmp_path / 'l.db'}" if request.param == "sqlite" else request.getfixturevalue("database")
    monkeypatch.setenv("REDRIVE_LEDGER", url)
    ok("init", "-q")


def add(name: str, tenant: str = "default", *more: str) -> str:
    """A webhook destination; its ID."""
    ok("destination", "add", name, "https://example.com/x", "--tenant", tenant, "--no-input", "-q", *more)
    return str(ok("destination", "show", name, "--tenant", tenant, "-o", "json").json["destination_id"])


def paused() -> list[tuple[str, str]]:
    return [(one["kind"], one["name"]) for one in ok("status", "-o", "json").json["pauses"]]


@pytest.mark.promise("gates-by-name")
@pytest.mark.full
def test_a_destination_is_found_whichever_tenant_has_it() -> None:
    shop = add("shop", "two")
    ok("publish", "order.paid", "{}", "--event-id", "1", "--tenant", "two")
    ok("pause", "--destination", "shop", *WHY)
    assert paused() == [("destination", shop)]
    assert [item["paused"] for item in ok("delivery", "list", "-o", "json").json["items"]] == [True]
    made = ok("limit", "set", "--destination", "shop", "--rate", "5/s", "-o", "json").json
    assert (made["name"], made["destination_name"], made["destination_tenant"]) == (shop, "shop", "two")
    ok("resume", "--destination", "shop", *WHY)
    assert paused() == []


@pytest.mark.promise("gates-by-name")
@pytest.mark.parametrize("command", [("pause", *WHY), ("limit", "set", "--rate", "1/s")], ids=lambda words: words[0])
@pytest.mark.full
def test_a_destinations_name_is_never_taken_for_another(command: tuple[str, ...]) -> None:
    add("dok", "one")
    dok = add("dok", "two")
    add("shop", "three")
    for words, code, said, hint in (
        (("--destination", "dok"), 2, "tenants one, two each have a destination 'dok'", "--tenant"),
        (("--destination", "dok", "--tenant", "three"), 1, "tenant 'three' has no destination 'dok'", "list"),
        (("--destination", "shpo", "--tenant", "three"), 1, "has no destination 'shpo'", "did you mean shop?"),
        (("--destination", "shpo"), 1, "unknown destination 'shpo'", "did you mean shop? --as-is"),
        (("--destination", "dok", "--tenant", "one", "--as-is"), 2, "all tenants", "--as-is"),
    ):
        ran = run(*command, *words, "-o", "json")
        assert (ran.code, ran.out) == (code, ""), words
        assert said in ran.error["message"]
        assert hint in ran.error["hint"]
    assert ok("limit", "list", "-o", "json").json["items"] == []
    ok(*command, "--destination", "dok", "--tenant", "two")
    assert [item["name"] for item in ok("limit", "list", "-o", "json").json["items"]] == [dok]


@pytest.mark.promise("gates-by-name")
@pytest.mark.parametrize("kind", ["handler", "tenant", "credential"])
@pytest.mark.full_except("sqlite-tenant")
def test_an_unseen_name_is_refused_by_a_pause_and_warned_of_by_a_limit(kind: str) -> None:
    add("shop", "trial", "--credential-scope", "trial")
    ok("enqueue", "trial", "1", "--key", "a", *JOB)
    ok("pause", f"--{kind}", "trial", *WHY)
    ok("resume", f"--{kind}", "trial", *WHY)
    ran = run("pause", f"--{kind}", "trail", *WHY, "-q")
    assert (ran.code, ran.err.splitlines()[0]) == (1, f"error: unknown {kind} 'trail'")
    assert "did you mean trial? --as-is" in ran.err
    assert paused() == []
    known = run("limit", "set", f"--{kind}", "trial", "--rate", "1/s", "-q")
    assert (known.code, known.err) == (0, "")
    ahead = ok("limit", "set", f"--{kind}", "trail", "--rate", "1/s", "-q")
    assert f"warning: unknown {kind} 'trail'" in ahead.err
    assert "did you mean trial?" in ahead.err
    assert ok("limit", "set", f"--{kind}", "later", "--rate", "1/s", "-o", "json").json["known"] is False
    ok("pause", f"--{kind}", "soon", "--as-is", *WHY)
    assert paused() == [(kind, "soon")]


@pytest.mark.promise("gates-by-name")
def test_what_handlers_call_their_own_is_known_by_its_work_or_named_as_it_is() -> None:
    ok("enqueue", "mail", "1", "--key", "a", "--destination", "smtp", *JOB)
    ok("pause", "--destination", "smtp", *WHY)
    ok("pause", "--destination", "sms", "--as-is", *WHY)
    assert paused() == [("destination", "smtp"), ("destination", "sms")]


@pytest.mark.promise("gates-by-name")
@pytest.mark.full
def test_a_gate_of_a_name_that_was_registered_later_can_be_opened() -> None:
    ok("pause", "--destination", "acme", "--as-is", *WHY)
    ok("limit", "set", "--destination", "acme", "--rate", "1/s")
    acme = add("acme")
    assert mentions(ok("status").out, "acme (job destination)", "paused")
    assert "destination acme (job destination)" in ok("limit", "list").out
    ok("limit", "clear", "--destination", "acme")
    ok("resume", "--destination", "acme", *WHY)
    assert paused() == []
    assert ok("limit", "list", "-o", "json").json["items"] == []

    both = (("--destination", "acme"), ("--destination", "acme", "--as-is"))
    for words, meant in zip(both, ("the webhook destination", "the job destination"), strict=True):
        ok("pause", *both[1], *WHY, "--replace")
        assert f"only {meant} acme" in ok("pause", *words, *WHY, "--replace", "-q").err
    assert paused() == [("destination", acme), ("destination", "acme")]
    ok("resume", *both[1], *WHY)
    assert paused() == [("destination", acme)], "each can be named"
    ok("resume", *both[0], *WHY)
    refused = run("resume", *both[0], *WHY)
    assert refused.code == 1
    assert mentions(refused.err, "error:", "destination acme is", "not paused", at_start=True)


@pytest.mark.promise("gates-by-name")
@pytest.mark.full
def test_destinations_of_one_name_are_told_apart_wherever_gates_are_listed() -> None:
    found = {add("dok", tenant): ("dok", tenant) for tenant in ("one", "two")} | {add("acme"): ("acme", "default")}
    for identity in found:
        ok("limit", "set", "--destination", identity, "--rate", "1/s")
        ok("pause", "--destination", identity, *WHY)
    listed = ok("limit", "list", "-o", "json").json["items"]
    assert {item["name"]: (item["destination_name"], item["destination_tenant"]) for item in listed} == found
    table, status = ok("limit", "list").out, ok("status").out
    for called in ("destination dok of tenant one ", "destination dok of tenant two ", "destination acme "):
        assert table.count(called) == 1
        assert f"{called}is paused by" in status
    again = run("pause", "--destination", "dok", "--tenant", "two", *WHY)
    assert mentions(again.err, "error:", "dok of tenant two", "already paused", at_start=True)


@pytest.mark.promise("gates-by-name")
@pytest.mark.full
def test_a_pause_says_how_it_is_undone() -> None:
    add("dok", "one")
    add("dok", "two")
    add("acme")
    add("own")
    for words in (
        ("--all",),
        ("--destination", "dok", "--tenant", "two"),
        ("--destination", "acme"),
        ("--destination", "own", "--as-is"),
        ("--tenant", "a b", "--as-is"),
    ):
        hint = ok("pause", *words, *WHY).err
        undo = hint.partition("Undo with: ")[2].strip()
        assert undo == ok("status").out.splitlines()[0].partition("end it with: ")[2]
        assert paused()
        ok(*shlex.split(undo)[1:])
        assert paused() == [], words

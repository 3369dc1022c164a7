"""Which gate an operator's names mean, on both kinds of ledger: never one over which nothing stands, unnoticed."""

import shlex
from pathlib import Path

import pytest
from tests.support.cli_rig import environment, ok, run
from tests.support.wording import mentions

pytestmark = pytest.mark.slow

REASON = ("--reason", "x")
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


def add(name: str, tenant: str = "default", *flags: str) -> str:
    """A webhook destination; its ID."""
    ok("destination", "add", name, "https://example.com/x", "--tenant", tenant, "--no-input", "-q", *flags)
    return str(ok("show", name, "--tenant", tenant, "-o", "json").json["destination_id"])


def paused() -> list[tuple[str, str]]:
    return [(pause["kind"], pause["name"]) for pause in ok("status", "-o", "json").json["pauses"]]


@pytest.mark.promise("gates-by-name")
@pytest.mark.full
def test_a_destination_is_found_whichever_tenant_has_it() -> None:
    shop = add("shop", "two")
    ok("publish", "order.paid", "{}", "--event-id", "1", "--tenant", "two")
    ok("pause", "--destination", "shop", *REASON)
    assert paused() == [("destination", shop)]
    assert [item["paused"] for item in ok("delivery", "list", "-o", "json").json["items"]] == [True]
    limit = ok("limit", "set", "--destination", "shop", "--rate", "5/s", "-o", "json").json
    assert (limit["name"], limit["destination_name"], limit["destination_tenant"]) == (shop, "shop", "two")
    ok("resume", "--destination", "shop", *REASON)
    assert paused() == []


@pytest.mark.promise("gates-by-name")
@pytest.mark.parametrize(
    "command", [("pause", *REASON), ("limit", "set", "--rate", "1/s")], ids=lambda arguments: arguments[0]
)
@pytest.mark.full
def test_ambiguous_or_unknown_destination_name_is_rejected(command: tuple[str, ...]) -> None:
    add("dok", "one")
    dok = add("dok", "two")
    add("shop", "three")
    for arguments, code, message, hint in (
        (("--destination", "dok"), 2, "tenants one, two each have a destination 'dok'", "--tenant"),
        (("--destination", "dok", "--tenant", "three"), 1, "tenant 'three' has no destination 'dok'", "list"),
        (("--destination", "shpo", "--tenant", "three"), 1, "has no destination 'shpo'", "did you mean shop?"),
        (("--destination", "shpo"), 1, "unknown destination 'shpo'", "did you mean shop? --as-is"),
        (("--destination", "dok", "--tenant", "one", "--as-is"), 2, "all tenants", "--as-is"),
    ):
        result = run(*command, *arguments, "-o", "json")
        assert (result.code, result.out) == (code, ""), arguments
        assert message in result.error["message"]
        assert hint in result.error["hint"]
    assert ok("limit", "list", "-o", "json").json["items"] == []
    ok(*command, "--destination", "dok", "--tenant", "two")
    assert [item["name"] for item in ok("limit", "list", "-o", "json").json["items"]] == [dok]


@pytest.mark.promise("gates-by-name")
@pytest.mark.parametrize("kind", ["handler", "tenant", "credential"])
@pytest.mark.full_except("sqlite-tenant")
def test_pausing_an_unknown_name_fails_but_setting_a_limit_on_it_only_warns(kind: str) -> None:
    add("shop", "trial", "--credential-scope", "trial")
    ok("enqueue", "trial", "1", "--key", "a", *JOB)
    ok("pause", f"--{kind}", "trial", *REASON)
    ok("resume", f"--{kind}", "trial", *REASON)
    result = run("pause", f"--{kind}", "trail", *REASON, "-q")
    assert (result.code, result.err.splitlines()[0]) == (1, f"error: unknown {kind} 'trail'")
    assert "did you mean trial? --as-is" in result.err
    assert paused() == []
    known_limit = run("limit", "set", f"--{kind}", "trial", "--rate", "1/s", "-q")
    assert (known_limit.code, known_limit.err) == (0, "")
    unknown_limit = ok("limit", "set", f"--{kind}", "trail", "--rate", "1/s", "-q")
    assert f"warning: unknown {kind} 'trail'" in unknown_limit.err
    assert "did you mean trial?" in unknown_limit.err
    assert ok("limit", "set", f"--{kind}", "later", "--rate", "1/s", "-o", "json").json["known"] is False
    ok("pause", f"--{kind}", "soon", "--as-is", *REASON)
    assert paused() == [(kind, "soon")]


@pytest.mark.promise("gates-by-name")
def test_pause_accepts_a_destination_named_by_a_job_or_an_unknown_one_with_the_as_is_option() -> None:
    ok("enqueue", "mail", "1", "--key", "a", "--destination", "smtp", *JOB)
    ok("pause", "--destination", "smtp", *REASON)
    ok("pause", "--destination", "sms", "--as-is", *REASON)
    assert paused() == [("destination", "smtp"), ("destination", "sms")]


@pytest.mark.promise("gates-by-name")
@pytest.mark.full
def test_paused_job_destination_can_be_resumed_after_a_same_named_webhook_is_added() -> None:
    ok("pause", "--destination", "acme", "--as-is", *REASON)
    ok("limit", "set", "--destination", "acme", "--rate", "1/s")
    acme = add("acme")
    assert mentions(ok("status").out, "acme (job destination)", "paused")
    assert "destination acme (job destination)" in ok("limit", "list").out
    ok("limit", "clear", "--destination", "acme")
    ok("resume", "--destination", "acme", *REASON)
    assert paused() == []
    assert ok("limit", "list", "-o", "json").json["items"] == []

    variants = (("--destination", "acme"), ("--destination", "acme", "--as-is"))
    for arguments, description in zip(variants, ("the webhook destination", "the job destination"), strict=True):
        ok("pause", *variants[1], *REASON, "--replace")
        assert f"only {description} acme" in ok("pause", *arguments, *REASON, "--replace", "-q").err
    assert paused() == [("destination", acme), ("destination", "acme")]
    ok("resume", *variants[1], *REASON)
    assert paused() == [("destination", acme)], "each can be named"
    ok("resume", *variants[0], *REASON)
    refused = run("resume", *variants[0], *REASON)
    assert refused.code == 1
    assert mentions(refused.err, "error:", "destination acme is", "not paused", at_start=True)


@pytest.mark.promise("gates-by-name")
@pytest.mark.full
def test_same_named_destinations_are_distinguished_in_listings() -> None:
    destinations = {add("dok", tenant): ("dok", tenant) for tenant in ("one", "two")} | {
        add("acme"): ("acme", "default")
    }
    for identity in destinations:
        ok("limit", "set", "--destination", identity, "--rate", "1/s")
        ok("pause", "--destination", identity, *REASON)
    listed = ok("limit", "list", "-o", "json").json["items"]
    assert {item["name"]: (item["destination_name"], item["destination_tenant"]) for item in listed} == destinations
    table, status = ok("limit", "list").out, ok("status").out
    for label in ("destination dok of tenant one ", "destination dok of tenant two ", "destination acme "):
        assert table.count(label) == 1
        assert f"{label}is paused by" in status
    repeated = run("pause", "--destination", "dok", "--tenant", "two", *REASON)
    assert mentions(repeated.err, "error:", "dok of tenant two", "already paused", at_start=True)


@pytest.mark.promise("gates-by-name")
@pytest.mark.full
def test_pause_prints_a_working_undo_command() -> None:
    add("dok", "one")
    add("dok", "two")
    add("acme")
    add("own")
    for arguments in (
        ("--all",),
        ("--destination", "dok", "--tenant", "two"),
        ("--destination", "acme"),
        ("--destination", "own", "--as-is"),
        ("--tenant", "a b", "--as-is"),
    ):
        hint = ok("pause", *arguments, *REASON).err
        undo = hint.partition("Undo with: ")[2].strip()
        undo_from_status = ok("status").out.splitlines()[0].rpartition(": ")[2]
        for command in (undo, undo_from_status):
            ok("pause", *arguments, *REASON, "--replace")
            assert paused()
            ok(*shlex.split(command)[1:])
            assert paused() == [], command

"""``redrive show`` accepts every kind of ID."""

from pathlib import Path

import pytest
from tests.support.cleanup_rig import AT, POLICY, SWEEP, Shop
from tests.support.cli_rig import LOCAL, ok, receiver, run

from redrive import Redrive
from redrive.domain.identity import from_text, replay_id, to_text


@pytest.mark.full
def test_show_accepts_every_kind_of_id(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    shop = Shop(f"sqlite:///{tmp_path}/shop.db", tmp_path)
    shop.engine.dispose()
    with receiver() as hooks:
        shop.settings(POLICY, LOCAL.format(port=hooks.port))
        hooks.answers["/"] = 404
        ok("init")
        destination = ok("destination", "add", "orders", hooks.url("/"), "--allow-http", "-o", "json").json
        published = ok("publish", "order.paid", '{"n":1}', "--unique", "-o", "json").json
        ok("worker", "--burst")
        (delivery,) = published["deliveries"]
        replay = ok("replay", "plan", delivery, "--reason", "fixed", "-o", "json").json["id"]
        ok("replay", "start", replay)
        with Redrive(shop.url) as app:
            app.releases._step(replay)
            attempt = app.operations.attempts(delivery)[0].id
    ok("sweep", "install")
    ok("sweep", "run", "notes", "--at", AT)

    for subject, identity in {
        delivery: delivery,
        attempt: delivery,
        to_text("gen", replay_id(from_text("dlv", delivery), 1)): delivery,
        published["event"]: delivery,
        replay: replay,
        "orders": destination["destination_id"],
        destination["destination_id"]: destination["destination_id"],
        SWEEP: SWEEP,
    }.items():
        assert identity in ok("show", subject, "-o", "json").out
        assert ("WHEN (UTC)" in ok("show", subject).out) == (subject != SWEEP)
    for subject in (delivery, replay, "orders"):
        entries = ok("show", subject, "--timeline", "-o", "jsonl").lines
        assert entries
        assert all("kind" in entry for entry in entries)
    assert ok("show", delivery, "--payload").out == '{"n":1}'
    token = ok("token", "create", "--role", "viewer", "-o", "json").json["id"]
    assert ok("show", token, "-o", "json").json["role"] == "viewer"

    for subject in (
        "ordrs",
        "tok_x",
        "notes:2020-01-01T00:00Z",
        *(to_text(p, bytes(16)) for p in ("dlv", "att", "rdr")),
    ):
        assert run("show", subject, "-o", "json").error["code"] == "not_found", subject
    assert run("show", attempt, "--tenant", "other").code == 1
    assert run("show", "orders", "--payload").code == run("show", SWEEP, "--timeline").code == 2

"""Undo a sweep from the command line, with direct database access and over the API."""

import tomllib
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.cleanup_rig import AT, POLICY, SWEEP, Shop, run_worker
from tests.support.cli_rig import ok, run

from redrive import Redrive
from redrive.api import Api
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role

ARCHIVED = f'{POLICY}archive = "30d"\n'


@pytest.fixture
def shop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Shop]:
    monkeypatch.chdir(tmp_path)
    shop = Shop(f"sqlite:///{tmp_path}/shop.db", tmp_path)
    shop.settings(ARCHIVED)
    for tenant in ("acme", "zenith"):
        shop.add(tenant, 200, 2)
    ok("init")
    ok("sweep", "install")
    ok("sweep", "run", "notes", "--at", AT)
    run_worker()
    yield shop
    shop.engine.dispose()


@pytest.mark.slow
def test_sweep_reports_show_when_archived_rows_are_erased_and_export_lists_them(shop: Shop, tmp_path: Path) -> None:
    day = ok("show", SWEEP, "-o", "json").json["archive"]["expires_at"][:7]
    ok("sweep", "report", SWEEP, "--html", "report.html")
    outputs = [
        ok(*command).out for command in (("sweep", "plan", "notes"), ("show", SWEEP), ("sweep", "report", SWEEP))
    ]
    for output in (*outputs, (tmp_path / "report.html").read_text()):
        assert f"erased at {day}" in " ".join(output.split())
    exported = ok("sweep", "export", SWEEP, "--tenant", "zenith").lines
    assert sorted((line["tenant"], line["row"]["id"]) for line in exported) == [("zenith", 3), ("zenith", 4)]


@pytest.mark.slow
def test_policy_name_in_place_of_a_sweep_id_points_to_the_latest_sweep(shop: Shop) -> None:
    for command, *options in (["report"], ["export"], ["restore"], ["restore", "--reason", "mistake", "--yes"]):
        assert f"redrive sweep {command} {SWEEP}" in run("sweep", command, "notes", *options).err
    assert shop.notes() == set()


@pytest.mark.slow
def test_restore_says_whether_the_policy_still_needs_correcting_and_to_restart_the_workers(shop: Shop) -> None:
    unchanged = ok("sweep", "restore", SWEEP).err
    shop.settings(ARCHIVED.replace('keep = "180d"', 'keep = "20y"'))
    corrected = ok("sweep", "restore", SWEEP, "--reason", "mistake", "--yes").err
    assert ["still expired" in warning for warning in (unchanged, corrected)] == [True, False]
    assert all("restart" in warning for warning in (unchanged, corrected))


@pytest.mark.full
@pytest.mark.parametrize("access", ["database", "api"])
def test_restore_previews_confirms_and_honours_the_selected_tenant(shop: Shop, access: str) -> None:
    with Redrive(shop.url, cleanup=tomllib.loads(ARCHIVED)["cleanup"]) as app:
        server = AsgiServer(Api(app), "127.0.0.1", 0, only=True)
        try:
            remote = {"REDRIVE_LEDGER": server.address, "REDRIVE_TOKEN": app.tokens.create("ada", Role.ADMIN)[0]}
            env = remote if access == "api" else {}
            restore, acme = ("sweep", "restore", SWEEP), {**env, "REDRIVE_TENANT": "acme"}
            assert ok(*restore, "-o", "json", env=acme).json["restored"] == 2
            assert run(*restore, "--reason", "mistake", env=env).code != 0
            assert shop.notes() == set()
            assert "still expired" in ok(*restore, "--reason", "mistake", "--yes", env=acme).err
            assert shop.notes() == {1, 2}
            shop.add("zenith", 1)  # reuses the key 3
            result = run(*restore, "--tenant", "zenith", "--reason", "mistake", "--yes", "-o", "json", env=env)
            assert (result.code, [conflict["key"] for conflict in result.json["conflicts"]]) == (5, ["3"])
            assert "key_reused" in ok(*restore, env=env).out
            assert shop.notes() == {1, 2, 3, 4}
        finally:
            server.close()


@pytest.mark.slow
@pytest.mark.parametrize("access", ["database", "api"])
@pytest.mark.full_except("api")
def test_restore_accepts_values_renames_and_a_choice_for_triggers(shop: Shop, access: str) -> None:
    table = tomllib.loads(ARCHIVED)["cleanup"]["notes"]["table"]
    with shop.engine.begin() as db:
        for change in ("RENAME created_at TO at", "ADD done BOOL", "ADD body TEXT", "RENAME TO memo"):
            db.exec_driver_sql(f"ALTER TABLE {table} {change}")
        db.exec_driver_sql("CREATE TRIGGER wipe AFTER INSERT ON memo BEGIN DELETE FROM memo; END")
    renames = "--rename-table", f"{table}=memo", "--rename-column", "memo.created_at=at"
    restore = "sweep", "restore", SWEEP, *renames, "--value", "memo.done=false", "--value", "memo.body=a=b&'c"
    with Redrive(shop.url, cleanup=tomllib.loads(ARCHIVED)["cleanup"]) as app:
        server = AsgiServer(Api(app), "127.0.0.1", 0, only=True)
        try:
            remote = {"REDRIVE_LEDGER": server.address, "REDRIVE_TOKEN": app.tokens.create("ada", Role.ADMIN)[0]}
            env = remote if access == "api" else {}
            preview, refusal = ok(*restore, env=env), run(*restore, "--reason", "mistake", "--yes", env=env)
            assert refusal.code != 0
            for output in (preview.out, refusal.err):
                assert "wipe" in output
                assert "--triggers skip" in output
            ok(*restore, "--triggers", "skip", "--reason", "mistake", "--yes", env=env)
        finally:
            server.close()
    with shop.engine.begin() as db:
        assert list(map(tuple, db.exec_driver_sql("SELECT done, body FROM memo"))) == [(0, "a=b&'c")] * 4


@pytest.mark.slow
def test_merger_is_previewed_and_needs_confirmation(shop: Shop) -> None:
    merge = ("sweep", "move-tenant", "acme", "zenith")
    assert "cannot be reversed" in ok(*merge).err
    assert run(*merge, "--reason", "merged").code != 0
    preview = ok(*merge, "-o", "json").json
    assert (preview["preview"], preview["records"], preview["existing_records"]) == (True, {"notes": 2}, 2)
    assert "moved 2" in ok(*merge, "--reason", "merged", "--yes").out
    assert ok(*merge, "-o", "json").json["records"] == {}

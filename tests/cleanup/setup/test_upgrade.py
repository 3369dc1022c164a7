"""Guards of earlier releases keep protecting holds before, during and after their upgrade."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import sqlalchemy as sa
from packaging.version import Version
from tests.compatibility.record import commits, extract
from tests.support.cleanup_rig import AT, MINIMAL_POLICY, SWEEP, Shop, run_worker
from tests.support.cli_rig import environment, ok, run

pytestmark = [pytest.mark.full, pytest.mark.real_migrations]
RELEASES = commits(since="0.3.0+35eea32")


@pytest.fixture(scope="module")
def source(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> str:
    """The source of an earlier release, by default the last build with the old hold guards."""
    folder = tmp_path_factory.mktemp("release")
    extract(RELEASES[getattr(request, "param", "0.6.0.dev0+1167db8")], folder)
    return str(folder / "src")


@pytest.fixture
def shop(url: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Shop]:
    """A shop in which nothing is installed."""
    monkeypatch.chdir(tmp_path)
    empty = Shop(url, tmp_path)
    empty.settings(MINIMAL_POLICY)
    yield empty
    empty.engine.dispose()


def run_old_release(source: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "redrive", *arguments]
    return subprocess.run(
        command, env={**environment(), "PYTHONPATH": source}, capture_output=True, text=True, check=False
    )


def install_release(shop: Shop, source: str) -> None:
    assert run_old_release(source, "init").returncode == 0
    assert run_old_release(source, "retention", "install").returncode == 0
    ok("migrate")


@pytest.mark.parametrize("source", RELEASES, indirect=True)
def test_upgrade_preserves_legal_holds_and_their_change_counter(shop: Shop, source: str) -> None:
    install_release(shop, source)
    has_old_guards = Version(run_old_release(source, "--version").stdout.split()[1]) < Version("0.6.0")
    first, second, _ = shop.add("acme", 200, 3)
    shop.release(shop.place("acme", first))
    shop.place("acme", first)
    ok("retention", "install")
    assert ok("retention", "install", "--sql", "-o", "json").json == {"sql": ""}
    if has_old_guards:  # replacing them compacts the counter
        assert shop.count("redrive_hold_change") == 1
    assert sa.inspect(shop.engine).get_pk_constraint("redrive_hold_change")["constrained_columns"]

    assert run_old_release(source, "retention", "install").returncode == 0  # a deployment is rolled back
    shop.place("acme", second)
    ok("retention", "install")
    ok("sweep", "run", "notes", "--at", AT)
    run_worker()
    assert shop.notes() == {first, second}
    assert [tenant["hold_version"] for tenant in ok("sweep", "report", SWEEP, "-o", "json").json["tenants"]] == [4]

    ok("retention", "uninstall", "--yes")
    assert ok("retention", "uninstall", "--sql", "-o", "json").json == {"sql": ""}
    shop.place("acme", first)


@pytest.mark.parametrize("url", ["postgres"], indirect=True)
def test_first_sweep_is_refused_if_cleanup_tables_are_in_a_replication_publication(shop: Shop, source: str) -> None:
    install_release(shop, source)
    shop.do("CREATE PUBLICATION warehouse FOR ALL TABLES")
    shop.add("acme", 200)
    for command in (("sweep", "run", "notes"), ("retention", "install")):
        assert "warehouse" in run(*command).err
    assert shop.count("redrive_sweep") == 0


def test_install_removes_an_unused_legal_hold_trigger_from_an_earlier_release(shop: Shop, source: str) -> None:
    install_release(shop, source)
    shop.settings(MINIMAL_POLICY.partition("holds =")[0] + "holds = false\n")
    ok("retention", "install")
    shop.place("acme", 1)
    assert shop.count("redrive_hold_change") == 0

"""The ledger and the mechanism can be references, such as ``env:DATABASE_URL``."""

from pathlib import Path

import pytest
from tests.support.cli_rig import ok

from redrive import Redrive
from redrive.config.settings import load
from redrive.errors import ConfigError

URLS = {"ledger": "sqlite:///shop.db", "mechanism": "redis://127.0.0.1/3"}


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize("name", URLS)
def test_settings_and_the_library_read_a_variable_or_a_file(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SHOP_URL", URLS[name])
    Path("url").write_text(URLS[name] + "\r\n", "utf-8-sig")
    for reference in ("env:SHOP_URL", f"file:{Path('url').absolute()}"):
        assert getattr(load({name: reference}), name) == URLS[name]
        app = Redrive(**{name: reference})
        assert URLS[name] in (app.url, app.mechanism)


@pytest.mark.parametrize("name", URLS)
@pytest.mark.parametrize("value", [None, "", "env:OTHER", "mysql://app:hunter2@127.0.0.1/shop"])
def test_unusable_variable_is_named_unless_overridden(
    name: str, value: str | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    Path("redrive.toml").write_text(f'{name} = "env:SHOP_URL"')
    if value is not None:
        monkeypatch.setenv("SHOP_URL", value)
    with pytest.raises(ConfigError, match=r"redrive\.toml.*env:SHOP_URL") as refused:
        load()
    assert "hunter2" not in str(refused.value)
    assert getattr(load({name: URLS[name]}), name) == URLS[name]


@pytest.mark.real_migrations
def test_init_records_the_reference_instead_of_its_value(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SHOP_URL", "sqlite:///first.db")
    ok("init", "--ledger", "env:SHOP_URL")
    monkeypatch.setenv("SHOP_URL", "sqlite:///second.db")
    assert load().ledger == "sqlite:///second.db"

"""The alerts setting is validated early, and its URL stays secret."""

import json

import pytest
from tests.support.cli_rig import ok, run

from redrive import Redrive
from redrive.config.settings import load
from redrive.errors import ConfigError, InvalidInput

URL = "http://127.0.0.1:9/s3cr3t"


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize(
    "value",
    ["", 5, "ftp://host/s3cr3t", "host/s3cr3t", "https://a:s3cr3t@host/", "http://host/s3cr3t x", "env:a/s3cr3t"],
)
def test_invalid_value_is_refused_without_being_quoted(value):
    with pytest.raises(ConfigError) as caught:
        Redrive(alerts=value)
    assert caught.value.param == "alerts"
    assert "s3cr3t" not in f"{caught.value} {caught.value.hint}"


@pytest.mark.parametrize(
    ("name", "value"), [("public_url", "ops.example.com"), ("public_url", 5), ("alert_error_message", "no")]
)
def test_invalid_notice_setting_is_refused(name, value):
    with pytest.raises(InvalidInput) as caught:
        Redrive(**{name: value})
    assert caught.value.param == name


def test_slack_is_recognised_by_its_host_or_prefix():
    urls = ["https://hooks.slack.com/services/x", f"slack+{URL}", "https://hooks.slack.com.example.com/x", URL]
    assert [Redrive(alerts=url).alerts.is_slack for url in urls] == [True, True, False, False]


@pytest.mark.slow
@pytest.mark.parametrize("value", [URL, "env:ALERTS_URL"])
def test_config_and_check_hide_the_url(tmp_path, value):
    (tmp_path / "redrive.toml").write_text(f'alerts = "{value}"\n')
    ok("init")
    for arguments in (["config"], ["config", "-o", "json"], ["check"]):
        output = ok(*arguments, env={"ALERTS_URL": URL}).out
        assert "alerts" in output
        assert "s3cr3t" not in output
    assert "s3cr3t" not in f"{load({})} {load({}).alerts!r}"


@pytest.mark.slow
@pytest.mark.parametrize("value", ["page", "env:MISSING_ALERTS_URL"])
def test_missing_target_fails_the_check_and_the_worker(value):
    ok("init")
    checks = json.loads(run("check", "-o", "json", env={"REDRIVE_ALERTS": value}).out)["checks"]
    assert [check["check"] for check in checks if check["state"] == "failed"] == ["alerts"]
    with Redrive(alerts=value) as app, pytest.raises(ConfigError, match="alerts"):
        app.run(burst=True)

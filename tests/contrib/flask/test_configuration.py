"""A Flask application reads the configuration, except under test."""

from pathlib import Path

import pytest
from flask import Flask

from redrive import Redrive
from redrive.contrib.flask import FlaskRedrive


@pytest.mark.configured
@pytest.mark.promise("one-configuration")
def test_testing_application_ignores_the_configuration(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("redrive.toml").write_text(
        'ledger = "sqlite:///production.db"\nqueues.orders = {kind = "rabbitmq", url = "env:UNSET"}'
    )
    jobs = Redrive()
    for is_testing, url, queues in [(True, "sqlite:///redrive.db", []), (False, "sqlite:///production.db", ["orders"])]:
        app = Flask("shop")
        app.testing = is_testing
        FlaskRedrive(jobs).init_app(app)
        assert (jobs.url, list(jobs.queues)) == (url, queues)


@pytest.mark.configured
def test_application_that_is_marked_as_testing_later_keeps_only_the_webhook_settings(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SHOP_KEY", "any text of 32 characters or more")
    Path("redrive.toml").write_text('ledger = "sqlite:///production.db"\nsecret_keys = ["env:SHOP_KEY"]')
    app = Flask("shop")
    with Redrive() as jobs:
        FlaskRedrive(jobs).init_app(app)
        app.testing = True
        with app.app_context():
            jobs.init()
            assert jobs.endpoints("acme").create("https://hooks.example.com/acme").secret
    assert not Path("production.db").exists()

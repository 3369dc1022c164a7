"""A correction of a task's job must have that task's arguments."""

import importlib
import sys
from contextlib import closing

import pytest
from tests.support.cli_rig import ok, run

from redrive import PayloadInvalid
from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role

pytestmark = [pytest.mark.slow, pytest.mark.promise("dead-correct")]
SHOP = """
from redrive import Permanent, Redrive

app = Redrive("sqlite:///shop.db")

@app.task(name="charge")
def charge(cents: int) -> int:
    if cents < 0:
        raise Permanent("policy")
    return cents
"""


@pytest.fixture
def shop(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    (tmp_path / "corrected_shop.py").write_text(SHOP)
    module = importlib.import_module("corrected_shop")
    with module.app as app:
        app.init()
        module.dead = module.charge.enqueue(-1).id
        app.run(burst=True)
        yield module
    del sys.modules["corrected_shop"]


def test_library_and_api_refuse_other_arguments_and_keep_the_dead_letter(shop):
    app = shop.app
    token, _ = app.tokens.create("ada", Role.ADMIN)
    with closing(AsgiServer(Api(app), "127.0.0.1", 0, only=True)) as server, Client(server.address, token) as client:
        for backend in (app, client):
            for payload in ({"cents": "many"}, {}, {"cents": 1, "euros": 1}, [1]):
                with pytest.raises(PayloadInvalid):
                    backend.correct(shop.dead, payload, reason="wrong sign")
        new = client.correct(shop.dead, {"cents": 1}, reason="wrong sign")
    app.run(burst=True)
    assert shop.charge.job(new.id).result(0) == 1


def test_cli_imports_the_application_to_check_the_arguments(shop, tmp_path):
    settings = 'ledger = "sqlite:///shop.db"\nenvironment = "development"\nallow_http = false\n'
    (tmp_path / "redrive.toml").write_text(f"{settings}allowed_private = []\nallowed_ports = [443]\n")
    command = ("correct", shop.dead, '{"cents": "many"}', "--reason", "wrong sign")
    for options in ((), ("--dry-run",)):
        assert run(*command, "--app", "corrected_shop:app", *options).code == PayloadInvalid.exit_status
    assert "cannot be checked" in ok(*command, "--app", "absent:app").err

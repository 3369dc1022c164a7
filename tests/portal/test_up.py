"""The portal that ``redrive up`` serves."""

import httpx2
import pytest
from tests.support.cli_rig import call, spawn, wait_for_exit
from tests.support.endpoints_rig import KEY

from redrive.domain.actor import Role

pytestmark = pytest.mark.parametrize("saas", ["sqlite"], indirect=True)
KEYS = 'secret_keys = ["env:SHOP_KEY"]\n'
UP = ("up", "--portal", "127.0.0.1:0", "--console", "127.0.0.1:0")


@pytest.mark.slow
def test_portal_address_serves_neither_the_console_nor_the_api(saas, tmp_path):
    (tmp_path / "redrive.toml").write_text(KEYS + 'portal_url = "/hooks"\n[portal_options]\nname = "Corner Shop"')
    own, foreign = (endpoints.create(saas.hooks.url("/")) for endpoints in (saas.acme, saas.zenith))
    admin = {"authorization": f"Bearer {saas.app.tokens.create('ada', Role.ADMIN)[0]}"}
    process = spawn(*UP, "--ledger", saas.url, cwd=tmp_path, SHOP_KEY=KEY)
    try:
        urls = (httpx2.URL(line.split()[1]) for line in process.stderr if line.startswith(("portal:", "console:")))
        portal, console = next(urls), next(urls)
        with httpx2.Client(follow_redirects=True, trust_env=False, timeout=60) as browser:
            page = browser.get(saas.acme.portal_link(str(portal))).text
            assert ["Corner Shop" in page, own.id in page, foreign.id in page] == [True, True, False]
            for path in ("/workers", "/api/v1/deliveries"):
                assert browser.get(portal.join(path), headers=admin).status_code == 404
            assert browser.get(console.join("/workers")).url.path == "/sign-in"
            assert browser.get(console.join("/api/v1/deliveries")).status_code == 401
            assert browser.get(console.join("/api/v1/deliveries"), headers=admin).status_code == 200
    finally:
        process.terminate()
        wait_for_exit(process)


@pytest.mark.full
@pytest.mark.parametrize(("config", "setting"), [("", "secret_keys"), (KEYS + 'portal_options.color = "red"', "color")])
def test_up_refuses_a_portal_that_cannot_work(saas, tmp_path, config, setting):
    (tmp_path / "redrive.toml").write_text(config)
    result = call(*UP, "--ledger", saas.url, cwd=tmp_path, SHOP_KEY=KEY)
    assert result.code != 0
    assert setting in result.err

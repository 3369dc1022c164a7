"""The console and API work behind a real nginx that is configured as in the deployment manual."""

import json
import re
from collections.abc import Iterator
from pathlib import Path

import httpx2
import pytest
from tests.support import cli_rig
from tests.support.console_people import launch_browser
from tests.support.console_rig import INVALID, SAME_ORIGIN, console_rig
from tests.support.services.needs import required
from tests.support.services.nginx import EXAMPLES, Deployment, behind_nginx
from tests.support.waiting import until

from redrive import Redrive
from redrive.api import Api
from redrive.cli.commands.worker import child_arguments
from redrive.cli.session import CliSession
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role
from redrive.errors import PayloadTooLarge

pytestmark = pytest.mark.slow

MIB = 1024 * 1024
CONFIG = """
trusted_proxies = ["127.0.0.2"]
recovery.approve_over = 3
profile.prod.recovery.approve_over = 7
"""


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("deployment")


@pytest.fixture(scope="module")
def token(folder: Path) -> str:
    with Redrive(f"sqlite:///{folder}/redrive.db") as app:
        app.init()
        return app.tokens.create("ada", Role.ADMIN)[0]


@pytest.fixture(scope="module")
def site(folder: Path, token: str) -> Iterator[Deployment]:
    """A deployment that does not trust nginx's forwarding headers, as when nginx is on another host."""
    (folder / "redrive.toml").write_text(CONFIG)
    with behind_nginx(folder, "--profile", "prod") as deployment:
        yield deployment


@pytest.fixture
def client(site: Deployment) -> Iterator[httpx2.Client]:
    with httpx2.Client(
        base_url=site.url, verify=site.tls, headers=SAME_ORIGIN, follow_redirects=True, timeout=60
    ) as client:
        yield client


def test_deployment_docs_contain_the_tested_nginx_configuration() -> None:
    assert (EXAMPLES / "nginx.conf").read_text() in (EXAMPLES.parents[1] / "docs/operate/deploy.md").read_text()


@pytest.mark.full
@pytest.mark.promise("deploy-examples")
def test_redirects_links_and_cookies_use_the_public_url(site: Deployment, client: httpx2.Client, token: str) -> None:
    assert client.get(site.url).url == f"{site.url}/sign-in"
    page = client.post("/sign-in", data={"token": token, "next": "/redrives"})
    assert (page.url, page.headers["content-encoding"]) == (f"{site.url}/redrives", "gzip")
    cookie = page.history[0].headers["set-cookie"].lower().split("; ")
    assert {"secure", "httponly", "samesite=lax", "path=/redrive"} <= set(cookie)
    links = set(re.findall(r'(?:href|src)="(/[^"]*)"', page.text))
    assert "/redrive/deliveries" in links
    for link in links:
        assert client.get(page.url.join(link)).status_code == 200, link
    assert client.get("/api/v1/openapi.json").json()["servers"] == [{"url": "/redrive/api/v1"}]


@pytest.mark.parametrize("path", ["/redrives", "/redrive/redrives"])
def test_a_proxy_may_strip_or_keep_the_prefix(site: Deployment, client: httpx2.Client, path: str) -> None:
    response = client.get(site.upstream + path, follow_redirects=False)
    assert response.headers["location"] == "/redrive/sign-in?next=%2Fredrives"


def test_an_etag_weakened_by_gzip_allows_one_edit(client: httpx2.Client, token: str) -> None:
    client.headers["authorization"] = f"Bearer {token}"
    settings = {"url": "https://example.com/hooks"}
    created = client.post("/api/v1/destinations", json={"name": "crm", "tenant": "idle", "settings": settings})
    path = f"/api/v1/destinations/{created.json()['destination_id']}"
    etag = client.get(path).headers["etag"]
    assert etag.startswith("W/")
    change = {"settings": {"url": "https://example.com/moved"}}
    assert [client.patch(path, json=change, headers={"if-match": etag}).status_code for _ in range(2)] == [200, 412]


def test_api_server_uses_the_replay_approval_threshold_of_its_config_profile(client: httpx2.Client, token: str) -> None:
    response = client.get("/api/v1/redrives/rules", headers={"authorization": f"Bearer {token}"})
    assert response.json()["approve_over"] == 7


@pytest.mark.parametrize(("proxy", "statuses"), [("127.0.0.2", {401}), ("127.0.0.1", {401, 429})])
def test_x_forwarded_for_is_honoured_only_from_a_trusted_proxy(
    site: Deployment, proxy: str, statuses: set[int]
) -> None:
    required("127.0.0.2")
    transport = httpx2.HTTPTransport(local_address=proxy)
    with httpx2.Client(base_url=site.upstream, transport=transport, headers=SAME_ORIGIN, timeout=60) as client:
        responses = [
            client.post("/sign-in", data={"token": "mistyped"}, headers={"x-forwarded-for": f"192.0.2.{user}"})
            for user in range(21)  # exceeds ten failures a minute even if a new minute starts
        ]
    assert {response.status_code for response in responses} == statuses


@pytest.mark.promise("deploy-examples")
def test_the_log_contains_no_sign_in_link(site: Deployment) -> None:
    until(lambda: site.url in site.log.read_text())
    assert "/sign-in/" not in site.log.read_text()


def test_http_server_options_are_not_passed_to_worker_subprocesses() -> None:
    flags = {"console": "off", "public_url": "/redrive", "trusted_proxies": ["127.0.0.2"]}
    assert child_arguments(CliSession(flags), False) == child_arguments(CliSession({}), False)


@pytest.mark.parametrize(("size", "accepted"), [(8_000, True), (MIB, True), (MIB + 1, False)])
def test_remote_publish_is_limited_by_max_payload(
    site: Deployment, token: str, tmp_path: Path, size: int, accepted: bool
) -> None:
    payload = tmp_path / "payload.json"
    payload.write_text(json.dumps("x" * (size - 2)))
    env = {"REDRIVE_LEDGER": site.url, "REDRIVE_TOKEN": token, "SSL_CERT_FILE": str(site.certificate)}
    result = cli_rig.run("publish", "a.b", f"@{payload}", "--unique", "--max-payload", "2MiB", "-o", "json", env=env)
    assert (result.code == 0) == accepted, result.err
    assert accepted or result.error["code"] == PayloadTooLarge.code


def test_correcting_a_dead_letter_payload_over_the_api_is_limited_by_max_payload(tmp_path: Path) -> None:
    with console_rig(tmp_path / "ledger.db") as scenario:
        scenario.destination("crm")
        (dead,) = scenario.publish()
        scenario.work(INVALID)
        server = AsgiServer(Api(scenario.app), "127.0.0.1", 0, only=True)
        try:
            with Client(server.address, scenario.token("ada")) as remote:
                with pytest.raises(PayloadTooLarge):
                    remote.correct(dead, json.dumps("x" * MIB).encode(), reason="too large")
                payload = json.dumps("x" * 50_000).encode()
                corrected = remote.correct(dead, payload, reason="was truncated").id
                assert remote.operations.payload(corrected)[1] == payload
        finally:
            server.close()


@pytest.mark.full
def test_a_link_from_another_site_opens_signed_in_but_its_form_is_rejected(site: Deployment, token: str) -> None:
    mail = f'<a href="{site.url}/redrives">Review</a><form method="post" action="{site.url}/sign-out"><button>Send'
    inbox = site.upstream.replace("127.0.0.1", "localhost") + "/inbox"
    with launch_browser() as chromium:
        page = chromium.new_context(ignore_https_errors=True).new_page()
        page.route(inbox, lambda route: route.fulfill(body=mail, content_type="text/html"))
        page.goto(site.url)
        page.get_by_label("Access token").fill(token)
        page.get_by_role("button", name="Sign in").click()
        page.wait_for_url(f"{site.url}/")
        for control, path, status in (("Send", "/sign-out", 403), ("Review", "/redrives", 200)):
            page.goto(inbox)
            with page.expect_navigation() as navigation:
                page.get_by_text(control).click()
            assert (navigation.value.url, navigation.value.status) == (site.url + path, status)

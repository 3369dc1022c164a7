"""The console and the portal inside a Flask application with Flask-Login, Flask-WTF and a URL prefix."""

import re
from types import SimpleNamespace

import pytest
from flask import Flask, request
from flask_login import LoginManager
from flask_wtf import CSRFProtect
from starlette.responses import StreamingResponse

from redrive.contrib.flask.asgi_adapter import MAX_IN_MEMORY, call_asgi, save_request_body
from redrive.domain.actor import Role
from redrive.webhooks.guard import AddressPolicy

pytestmark = pytest.mark.slow
SAME_ORIGIN = {"Origin": "https://localhost"}
OTHER_ORIGIN = {"Origin": "https://other.test"}


@pytest.fixture
def app(shop):
    app = Flask("shop")
    app.config.update(SECRET_KEY="test", TESTING=True, APPLICATION_ROOT="/eu", PREFERRED_URL_SCHEME="https")
    shop.flask_redrive.init_app(app)
    CSRFProtect(app)
    app.before_request(lambda: request.form.get("never sent"))
    login = LoginManager(app)
    login.login_view = "/login"

    @login.request_loader
    def load_user(request):
        name = request.headers.get("User")
        return name and SimpleNamespace(email=name, account_id=name, is_staff=name == "staff", is_authenticated=True)

    shop.jobs.configure_webhooks(secret_keys="k" * 32)
    shop.jobs.endpoint_address_policy = AddressPolicy.build(["127.0.0.0/8"], {443})
    shop.jobs.init()
    return app


def test_console_requires_a_token_by_default(shop, app):
    app.register_blueprint(shop.flask_redrive.console(), url_prefix="/ops/jobs")
    client, form = app.test_client(), {"token": shop.jobs.tokens._create_sign_in_link("ada", Role.VIEWER)}
    assert client.get("/ops/jobs/").location == "/eu/ops/jobs/sign-in"
    assert "flask redrive token create" in re.sub("<.*?>", "", client.get("/ops/jobs/sign-in").text)
    assert client.post("/ops/jobs/sign-in", data=form, headers=OTHER_ORIGIN).status_code == 403
    assert client.post("/ops/jobs/sign-in", data={"token": "x" * 200_000}, headers=SAME_ORIGIN).status_code == 413
    cookie = client.post("/ops/jobs/sign-in", data=form, headers=SAME_ORIGIN).headers["Set-Cookie"]
    assert {"Path=/eu/ops/jobs", "Secure", "HttpOnly"} <= set(cookie.split("; "))
    page = client.get("/ops/jobs/deliveries?q=é")
    assert (page.status_code, page.mimetype) == (200, "text/html")
    assert set(re.findall(r'href="(/\w*/?\w*/?\w*)', page.text)) == {"/eu/ops/jobs"}


def test_console_behind_a_login_admits_only_staff_but_serves_its_health_url(shop, app):
    shop.register_pages(app)
    client = app.test_client()
    assert client.get("/redrive/").location.startswith("/login?next=")
    for path in ("/redrive/", "/redrive/metrics", "/redrive/audit.csv"):
        assert [client.get(path, headers={"User": name}).status_code for name in ("acme", "staff")] == [403, 200]
    assert client.get("/redrive/healthz").status_code in (200, 503)


def test_portal_serves_only_the_tenant_of_the_user_or_the_link(shop, app):
    shop.register_pages(app)
    client, path = app.test_client(), "/webhooks/endpoints/new"
    assert client.get("/webhooks/").location == "/login?next=%2Feu%2Fwebhooks%2F"
    account = re.search(r'name="account" value="(\w+)"', client.get(path, headers={"User": "acme"}).text)[1]
    form = {"account": account, "url": "https://127.0.0.1/acme-hooks"}
    assert client.post(path, data=form, headers={"User": "acme", **OTHER_ORIGIN}).status_code == 403
    assert client.post(path, data=form, headers={"User": "acme", **SAME_ORIGIN}).status_code < 400
    assert "acme-hooks" in client.get("/webhooks/", headers={"User": "acme"}).text
    assert "acme-hooks" not in client.get("/webhooks/", headers={"User": "globex"}).text
    link = shop.jobs.endpoints("acme").portal_link("/webhooks")
    assert "acme-hooks" in client.get(link, follow_redirects=True).text


def test_large_export_is_complete_and_a_failed_one_raises():
    def failing():
        yield b"first row"
        raise KeyError

    with Flask("shop").test_request_context():
        save_request_body()
        with call_asgi(StreamingResponse([b"x" * MAX_IN_MEMORY] * 2), "") as response:
            assert sum(map(len, response.response)) == 2 * MAX_IN_MEMORY
        with pytest.RaisesGroup(KeyError, allow_unwrapped=True):  # older Starlette wraps it
            call_asgi(StreamingResponse(failing()), "")

"""The customer portal through Django's request handler."""

import re
import socket
from urllib.parse import urlencode

from django.core.exceptions import ImproperlyConfigured
from django.test import Client, TransactionTestCase, override_settings
from django.urls import reverse, reverse_lazy

from redrive import AddressPolicy
from redrive.contrib.django import app
from redrive.domain.actor import Actor, Role
from suites.console import log_in

HOME = "/orgs/acme/webhooks/"
PORTAL = {"name": "Shop", "back_url": reverse_lazy("redrive_portal:portal", kwargs={"org": "other"})}


def tenant_of(request):
    org = request.resolver_match.kwargs["org"]
    return org if request.user.username.endswith(f"@{org}") else None


def tenant_in_session(request):
    return request.session.get("org", "acme")


def read_only_user(request):
    return Actor(request.user.username, Role.CUSTOMER, tenants=frozenset({"acme"}), read_only=True)


class Portal(TransactionTestCase):
    @override_settings(REDRIVE={"PORTAL": PORTAL, "PORTAL_TENANT": f"{__name__}.tenant_of"})
    def test_logged_in_user_manages_the_endpoints_of_their_tenant(self):
        listener = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        port = listener.getsockname()[1]
        app.endpoint_address_policy = AddressPolicy.build(["127.0.0.1/32"], [port], allow_http=True)
        app.configure_webhooks(secret_keys="any text of 32 characters or more")
        ada, outsider = log_in("ada@acme"), log_in("bob@zenith", is_superuser=True)
        assert reverse("redrive_portal:portal", kwargs={"org": "acme"}) == HOME
        assert self.client.get(HOME).url == f"/accounts/login/?{urlencode({'next': HOME})}"
        self.assertContains(Client().get(app.endpoints("acme").portal_link(HOME), follow=True), "<strong>acme<")
        assert outsider.get(HOME).status_code == 403
        form = ada.get(f"{HOME}endpoints/new").content.decode()
        assert ada.get(re.search(r'stylesheet" href="([^"]*)', form)[1])["content-type"].startswith("text/css")
        account = re.search(r'name="account" value="(\w+)"', form)[1]
        body = urlencode({"account": account, "url": f"http://127.0.0.1:{port}/"})
        responses = [
            ada.post(f"{HOME}endpoints/new", body, "application/x-www-form-urlencoded", headers={"origin": origin})
            for origin in ("null", "http://testserver")
        ]
        assert [response.status_code for response in responses] == [403, 303]
        (endpoint,) = app.endpoints("acme").list()
        self.assertContains(ada.get(responses[1].url), endpoint.url)
        entry = app.audit.list().items[0].entry
        assert (entry.actor, entry.role, entry.source) == ("ada@acme", "customer", "portal")

    @override_settings(REDRIVE={"PORTAL": PORTAL})
    def test_only_links_work_without_a_tenant_function(self):
        assert log_in("root", is_superuser=True).get(HOME).status_code == 403
        client = Client()
        with self.modify_settings(MIDDLEWARE={"append": "django.contrib.auth.middleware.LoginRequiredMiddleware"}):
            page = client.get(app.endpoints("acme").portal_link(HOME), follow=True)
        assert (page.status_code, page.request["PATH_INFO"]) == (200, HOME)
        assert [(cookie["path"], cookie["httponly"]) for cookie in client.cookies.values()] == [(HOME[:-1], True)]
        self.assertContains(client.get(app.endpoints("zenith").portal_link(HOME), follow=True), "<strong>zenith<")
        self.assertContains(client.get(page.redirect_chain[-1][0]), "<strong>acme<")

    @override_settings(REDRIVE={"PORTAL": PORTAL, "PORTAL_TENANT": f"{__name__}.tenant_in_session"})
    def test_tab_is_refused_after_the_user_switches_tenant(self):
        ada = log_in("ada")
        tab_url = ada.get(HOME, headers={"accept": "text/html"}).url
        self.assertContains(ada.get(tab_url), "<strong>acme<")
        session = ada.session
        session["org"] = "zenith"
        session.save()
        assert ada.get(tab_url).status_code == 409

    def test_invalid_options_name_the_setting(self):
        for options in ({}, {"name": "Shop", "colour": "#000"}, {"name": "Shop", "color": "red"}):
            with self.settings(REDRIVE={"PORTAL": options}), self.assertRaisesMessage(ImproperlyConfigured, "'PORTAL'"):
                self.client.get(HOME)

    def test_only_an_embeddable_portal_is_exempt_from_x_frame_options(self):
        for origins, header, ancestors in (([], "DENY", "'none'"), (["self"], None, "'self'")):
            with (
                self.settings(REDRIVE={"PORTAL": {**PORTAL, "embed_origins": origins}}),
                self.modify_settings(MIDDLEWARE={"append": "django.middleware.clickjacking.XFrameOptionsMiddleware"}),
            ):
                response = Client().get(HOME)
            assert response.get("x-frame-options") == header
            assert response["content-security-policy"].endswith(f"frame-ancestors {ancestors}")

    @override_settings(REDRIVE={"PORTAL": PORTAL, "PORTAL_TENANT": f"{__name__}.read_only_user"})
    def test_tenant_function_and_link_can_give_read_only_access(self):
        linked = Client()
        linked.get(app.endpoints("acme").portal_link(HOME, read_only=True))
        for client in (log_in("bob"), linked):
            assert [client.get(HOME + path).status_code for path in ("", "endpoints/new")] == [200, 403]

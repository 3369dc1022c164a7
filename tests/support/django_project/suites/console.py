"""The console through Django's WSGI and ASGI handlers."""

from contextvars import ContextVar
from types import SimpleNamespace
from unittest.mock import patch

from asgiref.sync import async_to_sync
from django.contrib.auth.models import Permission, User
from django.core.checks import run_checks
from django.db import connection, connections
from django.http import HttpRequest
from django.test import Client, TransactionTestCase
from shop.tasks.groups import create_group

from redrive.contrib.django import app, asgi_adapter
from redrive.contrib.django.views import actor_from_permissions
from redrive.domain.actor import Actor, Role


def tenant_viewer(request):
    return Actor(request.user.username, Role.VIEWER, "console", tenants=frozenset({"acme"}))


def own_tenant(request):
    actor = actor_from_permissions(request)
    return Actor(actor, actor.role, "console", tenants=frozenset({connection.schema_name}))


def staff_only(request):
    return actor_from_permissions(request) if request.user.is_staff else None


def in_schema(name):
    """Mark the connection as django-tenants does."""
    return patch.object(connections["default"], "schema_name", name, create=True)


def post(client, path, origin="http://testserver"):
    return client.post(path, "reason=duplicate", "application/x-www-form-urlencoded", headers={"origin": origin})


def log_in(name, *roles, **fields):
    user = User.objects.create(username=name, **fields)
    user.user_permissions.set(Permission.objects.filter(content_type__app_label="redrive", codename__in=roles))
    client = Client(enforce_csrf_checks=True)
    client.force_login(user)
    return client


class Console(TransactionTestCase):
    def test_health_url_needs_no_login(self):
        with self.modify_settings(MIDDLEWARE={"append": "django.contrib.auth.middleware.LoginRequiredMiddleware"}):
            assert self.client.get("/ops/jobs/healthz").json() == {"status": "ok"}
            assert self.client.head("/ops/jobs/healthz?require_worker").status_code == 503

    def test_user_model_may_require_or_lack_the_object_of_a_permission(self):
        client = log_in("ada")
        for has_perm in (lambda user, perm, obj: obj is None, lambda user, perm: True):
            with patch.object(User, "has_perm", has_perm):
                assert client.get("/ops/jobs/").status_code == 200

    def test_console_access_follows_django_permissions(self):
        job = create_group.enqueue("staff").delivery_id
        page = f"/ops/jobs/deliveries/{job}"
        staff, viewer = log_in("staff", is_staff=True), log_in("viewer", "viewer")
        operator, inactive = log_in("operator", "viewer", "operator"), log_in("gone", "admin", is_active=False)
        assert self.client.get(page).url == f"/accounts/login/?next={page}"
        assert [client.get(page).status_code for client in (inactive, staff, viewer)] == [302, 403, 200]
        self.assertContains(operator.get(page), f'action="{page}/cancel"')
        assert post(viewer, f"{page}/cancel").status_code == 403
        assert post(operator, f"{page}/cancel", "http://other.test").status_code == 403
        assert app.operations.result(job).state == "waiting"
        assert post(operator, f"{page}/cancel").status_code == 303
        assert app.operations.result(job).state == "cancelled"
        self.assertContains(viewer.get(page), "by operator")
        with self.settings(REDRIVE={"CONSOLE_ACTOR": f"{__name__}.tenant_viewer"}):
            assert [staff.get(path).status_code for path in ("/ops/jobs/deliveries", page)] == [200, 404]

    def test_superuser_of_a_tenant_schema_is_refused(self):
        page = f"/ops/jobs/deliveries/{create_group.enqueue('staff').delivery_id}"
        root = log_in("root", is_superuser=True, is_staff=True)
        with in_schema("acme"):
            assert (root.get(page).status_code, post(root, f"{page}/cancel").status_code) == (403, 403)
            with self.settings(REDRIVE={"CONSOLE_ACTOR": f"{__name__}.staff_only"}):
                assert root.get(page).status_code == 403
            with self.settings(REDRIVE={"CONSOLE_ACTOR": f"{__name__}.own_tenant"}):
                assert [root.get(path).status_code for path in ("/ops/jobs/deliveries", page)] == [200, 404]
        with patch.object(HttpRequest, "tenant", SimpleNamespace(schema_name="acme"), create=True):
            assert root.get(page).status_code == 403
        with in_schema("shared"), self.settings(PUBLIC_SCHEMA_NAME="shared"):
            assert root.get(page).status_code == 200
        if connection.vendor == "postgresql":  # a project that selects schemas without a library
            cursor = self.enterContext(connection.cursor())
            cursor.execute("CREATE SCHEMA acme; SET search_path = acme, public")
            self.addCleanup(cursor.execute, "RESET search_path; DROP SCHEMA acme CASCADE")
            cursor.execute("ALTER TABLE auth_user SET SCHEMA acme")
            assert root.get(page).status_code == 200  # the project's only user table
            cursor.execute("ALTER TABLE auth_user SET SCHEMA public; CREATE TABLE acme.auth_user AS TABLE auth_user")
            assert root.get(page).status_code == 403
            cursor.execute("SET search_path = public")
            assert root.get(page).status_code == 200

    def test_superuser_of_a_tenant_database_is_refused(self):
        def status(choose_database):
            with self.settings(DATABASE_ROUTERS=[SimpleNamespace(db_for_write=lambda model, **_: choose_database())]):
                return root.get("/ops/jobs/deliveries").status_code

        root, tenant = log_in("root", is_superuser=True), ContextVar("tenant")
        tenant.set("acme")
        assert status(tenant.get) == status(lambda: tenant.get("default")) == 403
        assert status(lambda: "accounts") == 200  # one database for all users

    def test_check_warns_of_a_console_on_tenant_domains(self):
        def warnings():
            return [message.id for message in run_checks(tags=["urls"])]

        assert warnings() == []
        with in_schema("public"):
            assert warnings() == ["redrive.W003"]
            with self.settings(ROOT_URLCONF="redrive.contrib.django.portal"):
                assert warnings() == []
            with self.settings(REDRIVE={"CONSOLE_ACTOR": f"{__name__}.own_tenant"}):
                assert warnings() == []

    def test_headers_cookies_and_downloads_pass_through(self):
        client = log_in("root", is_superuser=True)
        home = client.get("/ops/jobs/", SCRIPT_NAME="/site")
        self.assertContains(home, 'href="/site/ops/jobs/static/')
        assert "default-src 'none'" in home["content-security-policy"]
        assert [cookie["path"] for cookie in post(client, "/ops/jobs/theme").cookies.values()] == ["/ops/jobs"]

        async def download():
            self.async_client.cookies = client.cookies
            return b"".join([chunk async for chunk in await self.async_client.get("/ops/jobs/audit.csv")])

        expected = client.get("/ops/jobs/audit.csv").content
        assert b"actor" in expected
        with patch.object(asgi_adapter, "MAX_IN_MEMORY", 8):
            assert b"".join(client.get("/ops/jobs/audit.csv").streaming_content) == expected
            assert async_to_sync(download)() == expected

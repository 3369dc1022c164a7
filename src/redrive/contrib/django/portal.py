"""The customer portal's URLs: ``path("webhooks/", include("redrive.contrib.django.portal"))``."""

import inspect
from functools import cache
from typing import TYPE_CHECKING, Any

from asgiref.sync import async_to_sync
from django import urls
from django.conf import settings
from django.core.exceptions import ImproperlyConfigured, PermissionDenied
from django.core.signals import setting_changed
from django.http import HttpRequest, HttpResponseBase
from django.shortcuts import resolve_url
from django.utils.module_loading import import_string
from django.views.decorators.csrf import csrf_exempt
lazy from starlette.requests import Request

from redrive.contrib.django.application import app
from redrive.contrib.django.asgi_adapter import call_asgi
from redrive.contrib.django.conf import check_keys, read_config
from redrive.contrib.django.databases import without_atomic_requests
from redrive.contrib.django.discovery import discover_tasks
from redrive.domain.actor import Actor
from redrive.errors import ConfigError
from redrive.process.argument_types import read_signature
from redrive.process.event_loops import isolate_event_loops

if TYPE_CHECKING:
    from redrive.portal import Portal


def _serve(request: HttpRequest, portal_path: str = "", **_: object) -> HttpResponseBase:
    """Serve a page to the logged-in user's tenant or to the visitor of a portal link."""
    application, resolver_path, user = _portal(), read_config().portal_tenant, None
    if resolver_path is not None and request.user.is_authenticated:
        resolve = import_string(resolver_path)
        isolate_event_loops()
        tenant = (async_to_sync(resolve) if inspect.iscoroutinefunction(resolve) else resolve)(request)
        if tenant is None:
            raise PermissionDenied("You do not have permission to manage webhooks.")
        user = (tenant, str(request.user.get_username()))
    response = call_asgi(application, request, request.path.removesuffix(portal_path).rstrip("/"), user=user)
    if read_config().portal.get("embed_origins"):  # X-Frame-Options cannot name origins, as the portal's policy does
        response.xframe_options_exempt = True
    return response


async def _customer(request: Request) -> Actor | None:
    from redrive.portal.access import customer_actor

    return None if request.user is None else customer_actor(*request.user)


@cache
def _portal() -> Portal:
    try:
        from redrive.portal import Portal
    except ImportError as exc:
        raise ImproperlyConfigured("The portal is not installed: pip install 'redrive[console]'") from exc
    options = read_config().portal
    check_keys("REDRIVE['PORTAL']", options, read_signature(Portal).parameters.keys() - {"app", "resolve_tenant"})
    if "name" not in options:
        raise ImproperlyConfigured("REDRIVE['PORTAL'] needs your product's name, such as {'name': 'Shop'}")
    if read_config().portal_tenant is not None:
        options = {"login_url": resolve_url(settings.LOGIN_URL), **options}
    discover_tasks()
    try:
        return Portal(app, resolve_tenant=_customer, **options)
    except ConfigError as exc:
        raise ImproperlyConfigured(f"REDRIVE['PORTAL']: {exc.message}") from None


def _reload_options(setting: str, **_: Any) -> None:
    if setting in ("REDRIVE", "LOGIN_URL"):
        _portal.cache_clear()


setting_changed.connect(_reload_options)

# The portal checks the origin of each POST itself. On SQLite, ATOMIC_REQUESTS would lock out its writes.
portal = without_atomic_requests(csrf_exempt(_serve))
portal.login_required = False  # LoginRequiredMiddleware would block portal links

app_name = "redrive_portal"
urlpatterns = [urls.path("", portal, name="portal"), urls.path("<path:portal_path>", portal, name="portal")]

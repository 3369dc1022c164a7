"""The console as a Django view, behind Django's login."""

from functools import cache
from typing import TYPE_CHECKING, Any

from django.conf import global_settings, settings
from django.contrib.auth.views import redirect_to_login
from django.core.exceptions import ImproperlyConfigured, PermissionDenied
from django.http import HttpRequest, HttpResponseBase
from django.urls import NoReverseMatch, is_valid_path, reverse
from django.utils.module_loading import import_string
from django.views.decorators.csrf import csrf_exempt
from django.views.decorators.http import require_safe

from redrive.contrib.django.application import MANAGE_COMMAND, app
from redrive.contrib.django.asgi_adapter import call_asgi
from redrive.contrib.django.conf import read_config
from redrive.contrib.django.databases import without_atomic_requests
from redrive.contrib.django.discovery import discover_tasks
from redrive.contrib.django.tenant_schemas import is_in_tenant_schema
from redrive.domain.actor import Actor, Role
from redrive.domain.hints import HintBuilder
from redrive.process.argument_types import read_signature

if TYPE_CHECKING:
    from redrive.console import Console


def actor_from_permissions(request: HttpRequest) -> Actor | None:
    """Return the user with the highest role that they have a ``redrive.ROLE`` permission for, or None.

    In a tenant's schema, the actor has access to no tenant, because a customer may have granted the permission.
    """
    roles = [role for role in Role if role >= Role.VIEWER and _has_permission(request.user, f"redrive.{role.label}")]
    if not roles:
        return None
    tenants: frozenset[str] | None = frozenset() if is_in_tenant_schema(request) else None
    return Actor(str(request.user.get_username()), max(roles), "console", tenants)


def _has_permission(user: Any, permission: str) -> bool:
    """Check a global permission, also if the user model's ``has_perm`` requires its object argument."""
    try:
        read_signature(user.has_perm).bind(permission)
    except TypeError:
        return bool(user.has_perm(permission, None))
    return bool(user.has_perm(permission))


def _serve(request: HttpRequest, path: str = "") -> HttpResponseBase:
    if not request.user.is_authenticated:
        return redirect_to_login(request.get_full_path(), _login_url())
    actor = import_string(read_config().console_actor)(request)
    if not isinstance(actor, Actor):
        raise PermissionDenied("The redrive console requires a permission such as redrive.viewer.")
    if actor.tenants == frozenset() and is_in_tenant_schema(request):
        raise PermissionDenied(
            "Permissions in a tenant's schema do not grant access to the redrive console, which shows all tenants. "
            "Sign in on the public schema, or set REDRIVE['CONSOLE_ACTOR'] to choose each user's tenants."
        )
    hints = HintBuilder.from_options({}, program=MANAGE_COMMAND)
    return call_asgi(_console(), request, request.path.removesuffix(path).rstrip("/"), user=actor, redrive_hints=hints)


# The console checks the origin of each POST itself. On SQLite, ATOMIC_REQUESTS would lock out its writes.
console = without_atomic_requests(csrf_exempt(_serve))


def _serve_health(request: HttpRequest) -> HttpResponseBase:
    return call_asgi(_console(), request, request.path.removesuffix("/healthz"), user=None)


health = without_atomic_requests(require_safe(_serve_health))
health.login_required = False  # for LoginRequiredMiddleware


def _login_url() -> str | None:
    """Return the admin's login page if the project has no other. None selects ``LOGIN_URL``."""
    if settings.LOGIN_URL != global_settings.LOGIN_URL or is_valid_path(settings.LOGIN_URL):
        return None
    try:
        return str(reverse("admin:login"))
    except NoReverseMatch:
        return None


@cache
def _console() -> Console:
    try:
        from redrive.console import Console
    except ImportError as exc:
        raise ImproperlyConfigured("The redrive console is not installed: pip install 'redrive[console]'") from exc
    discover_tasks()
    return Console(app, resolve_actor=lambda request: request.user)

"""Recognizes schema-per-tenant projects, in which a user's permissions may have been granted by a customer."""

from concurrent.futures import ThreadPoolExecutor
from contextvars import Context

from django.conf import settings
from django.contrib.auth import get_user_model
from django.db import DEFAULT_DB_ALIAS, connections, router
from django.http import HttpRequest

from redrive.ledger.statements import load_statements


def has_tenant_backend() -> bool:
    """Return whether a database backend selects a schema per tenant, as that of django-tenants does."""
    return any(hasattr(connection, "schema_name") for connection in connections.all())


def is_in_tenant_schema(request: HttpRequest) -> bool:
    """Return whether a tenancy library or the project's own middleware has selected a tenant's schema or database."""
    public = {None, getattr(settings, "PUBLIC_SCHEMA_NAME", "public")}
    owners = [getattr(request, "tenant", None), *connections.all(initialized_only=True)]
    if any(getattr(owner, "schema_name", None) not in public for owner in owners):
        return True
    return _is_users_database_selected() or _users_schema() not in public


def _is_users_database_selected() -> bool:
    """Return whether a router gives this request other users than it gives to code outside any request."""

    def route_outside_request() -> object:
        try:
            return router.db_for_write(get_user_model())
        finally:
            connections.close_all()

    alias = router.db_for_write(get_user_model())
    if alias == DEFAULT_DB_ALIAS:
        return False
    with ThreadPoolExecutor(1) as executor:
        outside = executor.submit(Context().run, route_outside_request)
    return outside.exception() is not None or outside.result() != alias


def _users_schema() -> str | None:
    """Return the schema of the user table, if ``SET search_path`` has chosen it from several."""
    model = get_user_model()
    connection = connections[router.db_for_read(model)]
    if connection.vendor != "postgresql":
        return None
    statement = load_statements("postgres")["django_selected_schema"].replace("$1::", "%s::")
    with connection.cursor() as cursor:
        cursor.execute(statement, [connection.ops.quote_name(model._meta.db_table)])
        return next((str(schema) for (schema,) in cursor.fetchall()), None)

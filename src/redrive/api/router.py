"""The route table, shared by the server, the OpenAPI document and the authorization tests."""

from functools import cache
from typing import Final

from redrive.api.derived import derived_routes
from redrive.api.route import ApiRoute
from redrive.api.routes import batches, cancel, work

API_PREFIX: Final = "/api/v1"
"""Path prefix of all routes."""


@cache
def routes() -> tuple[ApiRoute, ...]:
    """Return the hand-written routes, followed by those derived from service methods."""
    modules = (work, batches, cancel)
    return (*(route for module in modules for route in module.ROUTES), *derived_routes())

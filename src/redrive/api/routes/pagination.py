"""Filters, pagination and conditional request checks shared by routes."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from datetime import datetime
from typing import Annotated, Any, Final

from redrive.api import responses
from redrive.api.authorization import Caller, ReplayId, Whose
from redrive.api.requests import FieldFormat, field_doc, read_text
from redrive.api.responses import PageResponse
from redrive.domain.selectors import without_none
from redrive.ledger.queries.criteria import (
    PARAMETERS,
    DeadLetterFilter,
    DeliveryFilter,
    to_filter_value,
)
from redrive.ledger.times import read_past

Past = Annotated[
    int | None,
    FieldFormat({"type": "string"}, lambda value, param, caller: _parse_past_time(value, param, caller)),
]
Limit = Annotated[int, field_doc("Maximum number of items to return.", minimum=1, maximum=1000)]
After = Annotated[str | None, field_doc("Pagination cursor: the `next` value of the previous page.")]
Reason = Annotated[str, field_doc("Explanation for the audit log.", minLength=1, maxLength=4000)]
WhyNot = Annotated[str | None, field_doc("Explanation for the audit log.", minLength=1, maxLength=4000)]


def _parse_past_time(value: Any, param: str, caller: Caller) -> int | None:
    return None if value is None else read_past(read_text(value, param, caller), caller.now, param)


@dataclass(frozen=True, slots=True)
class EmptyRequest:
    """A request without parameters."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PageParams:
    """Pagination parameters."""

    after: After = None
    limit: Limit = 50


def paginate[T](found: Iterable[T], given: PageParams, order: Callable[[T], str]) -> PageResponse[T]:
    """Paginate a small collection in memory."""
    return responses.paginate(found, given.after, given.limit, order)


_TYPE_OVERRIDES: Final[dict[str, Any]] = {"redrive": ReplayId | None}
"""Filter parameters with a parser of their own."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TenantFilter:
    """Base of requests that filter by tenant."""

    tenant: Whose = None


def with_filters[T](of: type[DeliveryFilter | DeadLetterFilter]) -> Callable[[type[T]], type[T]]:
    """Return a decorator that adds a field for each shared filter parameter. Place it below ``@dataclass``."""

    def decorate(request_class: type[T]) -> type[T]:
        annotations = {}
        for parameter in PARAMETERS:
            if not hasattr(TenantFilter, parameter.name):
                hint: Any = _TYPE_OVERRIDES.get(
                    parameter.name, Past if parameter.kind is datetime else parameter.kind | None
                )
                bounds = {"minimum": 0, "maximum": parameter.maximum} if parameter.kind is int else {}
                annotations[parameter.name] = Annotated[hint, field_doc(f"{parameter.describe(of)}.", **bounds)]
                setattr(request_class, parameter.name, None)
        request_class.__annotations__ = {**annotations, **request_class.__annotations__}
        return request_class

    return decorate


@dataclass(frozen=True, slots=True, kw_only=True)
@with_filters(DeliveryFilter)
class FilterParams(TenantFilter):
    """Base of requests that filter deliveries or dead letters."""


def common_filters(caller: Caller, given: FilterParams) -> dict[str, Any]:
    """Return the filter arguments shared by deliveries and dead letters."""
    values = {parameter.field: to_filter_value(getattr(given, parameter.name)) for parameter in PARAMETERS}
    if name := values["destination"]:
        naming = caller.app.operations.naming
        values["destination"] = naming.destination_key(
            name, tenant=given.tenant, handler=values["handler"], actor=caller.actor
        )
    return without_none(**values)

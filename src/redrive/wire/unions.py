"""Results that are one of several records. The response is the record, with a property that names its type."""

from dataclasses import is_dataclass
from typing import Any, Final

from redrive.access.request import union_members

TYPE_PROPERTY: Final = "object"


def record_name(record: type) -> str:
    """Return the name of a record's type in the API, such as ``Delivery``."""
    return record.__name__.removesuffix("View")


def record_choices(result_type: Any) -> dict[str, type]:
    """Return the records of a union by :func:`record_name`, or nothing if the type is not a union of records."""
    members = union_members(result_type)
    is_union_of_records = len(members) > 1 and all(is_dataclass(member) for member in members)
    return {record_name(member): member for member in members} if is_union_of_records else {}

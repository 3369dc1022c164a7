"""The base class of records, for modules that a producer loads. See :mod:`redrive.ledger.records`."""

from dataclasses import asdict, fields
from typing import Any

from redrive.domain.stack import ExceptionTrace, StackFrame
from redrive.ledger.times import format_iso


def _to_json_value(name: str, value: Any) -> Any:
    if isinstance(value, Record):
        return value.as_dict()
    if isinstance(value, StackFrame):
        return asdict(value)
    if isinstance(value, ExceptionTrace):
        frames = [asdict(frame) for frame in value.frames]
        return {"error": value.error, "frames": frames, "relation": value.relation.value}
    if isinstance(value, tuple):
        return [_to_json_value("", item) for item in value]
    if isinstance(value, int) and not isinstance(value, bool) and (name == "at" or name.endswith("_at")):
        return format_iso(value)
    return value


class Record:
    """Base class for records that can be serialized as JSON."""

    __slots__ = ()

    def as_dict(self) -> dict[str, Any]:
        """Return the record as a JSON-serializable dictionary, with timestamps in ISO 8601."""
        return {f.name: _to_json_value(f.name, getattr(self, f.name)) for f in fields(self)}  # type: ignore[arg-type]

"""Type tags, which restore the values that JSON turns into strings where no annotation names their type.

Tags are stored beside the data and never inside it, so no user value can be mistaken for one. The tags of a value are:

- for a string, the name of its original type, such as ``"uuid"``;
- for a container, an object with the tags of its members, by key, index or field name;
- for a dictionary member whose key was not a string, the pair ``[tag of the key, tags of the value or null]``.

A pydantic model's tags also list its unset fields under ``*unset``, because the JSON form holds every field.
"""

import base64
import contextlib
import dataclasses
from collections.abc import Callable, Mapping
from datetime import date, datetime, time
from decimal import Decimal
from types import NoneType
from typing import Any, Final
from uuid import UUID

from pydantic import BaseModel

_TYPES: Final[Mapping[str, tuple[type, Callable[[str], object]]]] = {
    "uuid": (UUID, UUID),
    "datetime": (datetime, datetime.fromisoformat),  # before date, which is its base class
    "date": (date, date.fromisoformat),
    "time": (time, time.fromisoformat),
    "decimal": (Decimal, Decimal),
    "bytes": (bytes, base64.urlsafe_b64decode),
    "utf8": (bytes, str.encode),  # a pydantic model stores bytes as text by default
    "int": (int, int),
}
"""The type and the parser of each tag. The names are stored, so they must not change."""
_UNSET: Final = "*unset"


def members_of(value: Any) -> Mapping[Any, Any] | None:
    """Return the items of a container or the fields of an object, or None for any other value."""
    if type(value) in (int, str, float, bool, NoneType):  # the checks below are slow
        return None
    if isinstance(value, list | tuple):
        return dict(enumerate(value))
    if isinstance(value, Mapping):
        return value
    if isinstance(value, BaseModel):
        return {name: getattr(value, name) for name in value.__pydantic_fields__} | (value.model_extra or {})
    if dataclasses.is_dataclass(value):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    return None


def find_tags(sent: Any, restored: Any) -> Any:
    """Return the tags that give ``restored`` the types and unset fields of ``sent``, or None if none apply."""
    if type(restored) in (int, float, bool, NoneType):
        return None
    if isinstance(restored, str):
        return None if sent == restored else _tag_of(sent, restored)
    if (before := members_of(sent)) is None or (after := members_of(restored)) is None or len(before) != len(after):
        return None
    tags = {}
    for (sent_key, sent_member), (key, member) in zip(before.items(), after.items(), strict=True):
        key_tag, member_tags = find_tags(sent_key, key), find_tags(sent_member, member)
        if key_tag or member_tags:
            tags[str(key)] = [key_tag, member_tags] if key_tag else member_tags
    if isinstance(sent, BaseModel) and (unset := before.keys() - sent.model_fields_set):
        tags[_UNSET] = sorted(unset)
    return tags or None


def _tag_of(sent: object, text: str) -> str | None:
    for tag, (cls, parse) in _TYPES.items():
        with contextlib.suppress(ValueError, ArithmeticError):
            # During a daylight saving change, a local time never equals the same instant with a fixed offset.
            if isinstance(sent, cls) and (parse(text) == sent or cls is datetime):
                return tag
    return None


def apply_tags(value: Any, tags: Any) -> Any:
    """Restore the tagged strings in a newly loaded value, which may be modified. Raises ``ValueError`` for a bad tag.

    A tag is ignored if its member is gone or is no longer a string, because the task may have gained an annotation.
    """
    if tags is None:
        return value
    if isinstance(tags, str) and tags in _TYPES:
        try:
            return _TYPES[tags][1](value) if isinstance(value, str) else value
        except ValueError, ArithmeticError:  # their messages quote the value
            raise ValueError(f"a value does not match its type tag {tags!r}") from None
    if not isinstance(tags, dict):
        raise ValueError("a type tag is unknown")
    if (members := members_of(value)) is None:
        return value
    if isinstance(value, BaseModel):
        if not isinstance(unset := tags.get(_UNSET, []), list):
            raise ValueError(f"the tag {_UNSET!r} must be an array of field names")
        value.model_fields_set.difference_update(map(str, unset))
    restored = {}
    for key, member in members.items():
        entry = tags.get(str(key))
        key_tag, member_tags = entry if isinstance(entry, list) and isinstance(value, Mapping) else (None, entry)
        restored[apply_tags(key, key_tag)] = apply_tags(member, member_tags)
    return _with_members(value, restored)


def _with_members(container: Any, members: dict[Any, Any]) -> Any:
    if isinstance(container, list | tuple):
        return getattr(container, "_make", type(container))(members.values())
    if isinstance(container, dict):
        container.clear()
        container.update(members)
    elif isinstance(container, Mapping):
        return members
    elif isinstance(container, BaseModel):
        extra = container.model_extra or {}
        for name, member in members.items():
            (extra if name in extra else vars(container))[name] = member  # the field may be frozen or deprecated
    else:
        for name, member in members.items():
            object.__setattr__(container, name, member)  # it may be frozen
    return container

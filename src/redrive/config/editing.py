"""Adds settings to a configuration file without changing its other content."""

from __future__ import annotations

import json
import os
import re
import shutil
import tempfile
from collections.abc import Mapping
from pathlib import Path

from redrive.domain.toml import parse_toml
from redrive.errors import InvalidInput


def add_settings(path: Path, values: Mapping[str, str], profile: str | None = None) -> bool:
    """Add settings to the top level of a file or to a profile, creating the file or profile if necessary.

    Return False, and leave the file as it is, if it cannot be written or the edit would change any other value.
    """
    try:
        old_text = path.read_bytes().decode() if path.exists() else ""
        expected = parse_toml(old_text, str(path))
        table = expected if profile is None else expected.setdefault("profile", {}).setdefault(profile, {})
        table.update(values)
        new_text = _insert(old_text, values, profile)
        if parse_toml(new_text, str(path)) != expected:
            return False
        _write(path.resolve(), new_text.encode())
    except (OSError, UnicodeError, InvalidInput):
        return False
    return True


def _insert(text: str, values: Mapping[str, str], profile: str | None) -> str:
    newline = "\r\n" if "\r\n" in text else "\n"
    lines = "".join(f"{name} = {json.dumps(value, ensure_ascii=False)}{newline}" for name, value in values.items())
    separator = newline if text else ""
    if profile is None:
        return f"{lines}{separator}{text}"
    key = profile if re.fullmatch(r"[\w-]+", profile, re.ASCII) else json.dumps(profile, ensure_ascii=False)
    if header := re.search(rf"^\[profile\.{re.escape(key)}].*\n", text, re.MULTILINE):
        return f"{text[: header.end()]}{lines}{text[header.end() :]}"
    return f"{text}{separator}[profile.{key}]{newline}{lines}"


def _write(path: Path, content: bytes) -> None:
    """Replace a writable file atomically, keeping its owner and permissions."""
    with path.open("ab"), tempfile.TemporaryDirectory(dir=path.parent) as directory:
        draft, original = Path(directory, path.name), path.stat()
        draft.write_bytes(content)
        shutil.copymode(path, draft)
        os.chown(draft, original.st_uid, original.st_gid)
        draft.replace(path)

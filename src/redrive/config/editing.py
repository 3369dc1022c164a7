"""Adds settings to a configuration file without changing its other content."""

import os
import shutil
import tempfile
from collections.abc import Mapping, MutableMapping
from pathlib import Path
from typing import Any

import tomlkit
from tomlkit.exceptions import TOMLKitError

from redrive.domain.text import decode_text
from redrive.domain.toml import parse_toml
from redrive.errors import InvalidInput


def add_settings(path: Path, values: Mapping[str, str], profile: str | None = None) -> bool:
    """Add settings to the top level of a file or to a profile, creating the file or profile if necessary.

    Return False, and leave the file as it is, if it cannot be written or the edit would change any other value.
    """
    try:
        old_text = decode_text(path.read_bytes(), str(path)) if path.exists() else ""
        expected, document = parse_toml(old_text, str(path)), tomlkit.parse(old_text)
        _update(expected, values, profile)
        _update(document, values, profile)
        new_text = document.as_string()
        if parse_toml(new_text, str(path)) != expected:  # tomlkit can misplace values among dotted keys
            return False
        _write(path.resolve(), new_text.encode())
    except OSError, ValueError, TOMLKitError, InvalidInput:
        return False
    return True


def _update(document: MutableMapping[str, Any], values: Mapping[str, str], profile: str | None) -> None:
    if profile is None:
        document.update(values)
    elif profile in document.setdefault("profile", {}):
        document["profile"][profile].update(values)
    else:
        document["profile"][profile] = values


def _write(path: Path, content: bytes) -> None:
    """Replace a writable file atomically, keeping its owner and permissions."""
    with path.open("ab"), tempfile.TemporaryDirectory(dir=path.parent) as directory:
        draft, original = Path(directory, path.name), path.stat()
        draft.write_bytes(content)
        shutil.copymode(path, draft)
        os.chown(draft, original.st_uid, original.st_gid)
        draft.replace(path)

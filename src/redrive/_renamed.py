"""The alias table: released names and the names that replaced them. :mod:`redrive._compat` applies it.

Each key is the module that defines the new name, or that exports it lazily. ``Class.old`` is a method, property,
instance attribute or enum member, listed under the class's current name. Never remove a row.
"""

from __future__ import annotations

from typing import Final

RENAMED: Final[dict[str, dict[str, str]]] = {}

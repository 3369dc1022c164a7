"""Installation of the SQL functions defined in ``functions/``.

All functions are installed together after the last migration, or on their own if only functions have changed. During a
deploy, an older release must not overwrite a newer release's functions. Row 0 of the migration table therefore records
the release that installed them, and their digest.

In a function, ``{statement name(a, b)}`` stands for a named statement of ``ledger/sql`` with these expressions as its
parameters. The expressions cannot contain commas or braces.
"""

import hashlib
import re
from collections.abc import Iterable, Sequence
from functools import cache
from importlib.resources import files
from typing import Any, Final, NamedTuple

import redrive
from redrive.ledger.migrate import SchemaMigration, is_older
from redrive.ledger.statements import load_statements, strip_comments

ROW: Final = 0
_BASE: Final = "base.sql"
_STATEMENT: Final = re.compile(r"\{statement (\w+)\(([^{}]*)\)\}")
_PARAMETER: Final = re.compile(r"\$(\d+)")
_CREATED: Final = re.compile(r"^CREATE OR REPLACE FUNCTION \{schema\}\.(\w+)", re.MULTILINE)


class InstalledFunctions(NamedTuple):
    """The release and digest of a ledger's installed functions."""

    release: str
    digest: str


@cache
def functions() -> tuple[str, str]:
    """Return two SQL scripts: the functions that migrations depend on, and those installed after migrations."""
    texts = {
        entry.name: entry.read_text(encoding="utf-8")
        for entry in files("redrive.ledger.postgres").joinpath("functions").iterdir()
        if entry.name.endswith(".sql")
    }
    base = texts.pop(_BASE)
    return base, _STATEMENT.sub(_expand_statement, "\n".join(texts[name] for name in sorted(texts)))


def _expand_statement(reference: re.Match[str]) -> str:
    text, arguments = strip_comments(load_statements("postgres")[reference[1]]), reference[2].split(",")
    return _PARAMETER.sub(lambda parameter: f"({arguments[int(parameter[1]) - 1].strip()})", text)


def digest() -> str:
    """Return the SHA-256 of the functions, ignoring comments."""
    return hashlib.sha256(strip_comments("\n".join(functions())).encode()).hexdigest()


def functions_migration() -> SchemaMigration:
    """Return a pseudo-migration that only installs the functions."""
    return SchemaMigration(ROW, "functions", "\n".join(functions()))


def find_installed(recorded: Iterable[Sequence[Any]]) -> InstalledFunctions | None:
    """Find the functions' entry among ``(version, name, digest)`` migration rows. Return None for 0.3.0 and earlier."""
    return next((InstalledFunctions(name, checksum) for version, name, checksum in recorded if version == ROW), None)


def may_install(there: InstalledFunctions | None) -> bool:
    """Return whether this release may install its functions without overwriting a newer release's."""
    return there is None or not is_older(redrive.__version__, there.release)


def is_outdated(there: InstalledFunctions | None) -> bool:
    """Return whether the installed functions differ from this release's and may be replaced."""
    return may_install(there) and (there is None or there.digest != digest())


def is_shared_with_earlier_release(there: InstalledFunctions | None) -> bool:
    """Return whether an earlier release installed functions identical to this release's."""
    return there is not None and is_older(there.release, redrive.__version__) and there.digest == digest()


def created_function(statement: str) -> str | None:
    """Return the name of the function that a statement creates, if any."""
    match = _CREATED.match(statement)
    return match[1] if match else None


def find_missing(names: Iterable[str]) -> list[str]:
    """Return the functions that this release requires and that are not in ``names``.

    If none are missing, an earlier release's definitions are compatible, because a change of parameters or meaning
    needs a new function.
    """
    return sorted({*_CREATED.findall("\n".join(functions()))}.difference(names))

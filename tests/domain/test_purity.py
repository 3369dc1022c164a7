"""The domain is pure: what each of its files imports and calls, read from the source.

import-linter forbids a list of modules; this allows a list of names, so that a module nobody thought of
(or ``datetime.now``, inside a module that is fine otherwise) is seen too.
"""

import ast
from pathlib import Path

import pytest

import redrive.domain

DOMAIN = Path(redrive.domain.__file__).parent
FILES = sorted(DOMAIN.rglob("*.py"))
NAMES = {path.name for path in FILES}

ALLOWED_MODULES = {
    "__future__",
    "codecs",
    "collections.abc",
    "contextlib",
    "copy",
    "dataclasses",
    "enum",
    "hashlib",
    "itertools",
    "json",
    "math",
    "re",
    "shlex",
    "unicodedata",
}
ALLOWED_MODULES |= {"typing"}
ALLOWED_NAMES = {
    "base64": {"b64decode", "b64encode"},
    "binascii": {"b2a_base32"},
    "bisect": {"bisect_left", "bisect_right"},
    "collections": {"Counter", "defaultdict"},
    "datetime": {"UTC", "date", "datetime", "time", "timedelta", "timezone", "tzinfo"},
    "decimal": {"Decimal"},
    "difflib": {"get_close_matches"},
    "functools": {"lru_cache", "partial"},
    "operator": {"attrgetter"},
    "tomllib": {"loads"},
    "uuid": {"UUID"},
    "warnings": {"warn"},
}
IMPURE_BUILTINS = {
    "open",
    "print",
    "input",
    "exec",
    "eval",
    "compile",
    "__import__",
    "breakpoint",
    "hash",
    "id",
}
ALLOWED_CALLS = {"payload_size.py": {"id"}}
"""That module uses ``id`` to recognize an object that it has already measured. No result depends on the address."""
IMPURE_METHODS = {"now", "today", "utcnow", "uuid1", "uuid4", "fromtimestamp", "astimezone"}


def imports(tree: ast.AST) -> list[tuple[str, str]]:
    """(module, name) for each thing imported, anywhere in the file; ``*`` for a whole module."""
    imported = []
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            imported += [(alias.name, "*") for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            module = "." * node.level + (node.module or "")
            imported += [(module, alias.name) for alias in node.names]
    return imported


def allowed(module: str, name: str) -> bool:
    is_internal = module == "redrive.errors" or module == "redrive.domain" or module.startswith("redrive.domain.")
    return is_internal or module in ALLOWED_MODULES or name in ALLOWED_NAMES.get(module, set())


def impure_calls(tree: ast.AST) -> list[str]:
    calls = []
    for node in ast.walk(tree):
        if isinstance(node, ast.Call):
            if isinstance(node.func, ast.Name) and node.func.id in IMPURE_BUILTINS:
                calls.append(node.func.id)
            # ``astimezone(UTC)`` is arithmetic; ``astimezone()`` asks the machine for its zone.
            elif isinstance(node.func, ast.Attribute) and node.func.attr in IMPURE_METHODS and not node.args:
                calls.append(node.func.attr)
    return calls


def test_purity_lint_covers_the_core_domain_modules() -> None:
    assert {"identity.py", "policy.py", "decide.py", "envelope.py", "delivery.py", "outcome.py"} <= NAMES


@pytest.mark.promise("imports-point-down")
@pytest.mark.parametrize("path", FILES, ids=lambda path: path.name)
def test_domain_modules_have_no_imports_or_calls_with_side_effects(path: Path) -> None:
    tree = ast.parse(path.read_text(encoding="utf-8"), path.name)
    assert [entry for entry in imports(tree) if not allowed(*entry)] == []
    assert set(impure_calls(tree)) <= ALLOWED_CALLS.get(path.name, set())
    assert not [node for node in ast.walk(tree) if isinstance(node, ast.AsyncFunctionDef | ast.Global)] or (
        path.name == "ports.py"
    )


@pytest.mark.promise("imports-point-down")
@pytest.mark.parametrize(
    "source",
    [
        "import time",
        "import os.path",
        "import datetime",
        "from uuid import uuid4",
        "from random import random",
        "from redrive.ledger import sqlite",
        "from .. import app",
        "def f():\n    import socket",
    ],
)
def test_purity_check_detects_a_forbidden_import(source: str) -> None:
    assert not all(allowed(*entry) for entry in imports(ast.parse(source)))


@pytest.mark.promise("imports-point-down")
@pytest.mark.parametrize("source", ["datetime.now()", "open('x')", "x.astimezone()", "print(1)"])
def test_purity_check_detects_a_call_with_side_effects(source: str) -> None:
    assert impure_calls(ast.parse(source))

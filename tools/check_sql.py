"""SQL lives in .sql files: no statement is written, joined or formatted in Python under src.

A statement in a string is invisible to the query-plan tests, and one in an f-string is an injection that
waits for its input. PRAGMAs and transaction words (BEGIN, COMMIT, SAVEPOINT) are the connection's own
business and allowed; SQLAlchemy Core builds statements without text.

On PostgreSQL each function of the schema stands once, in ``functions/``: a step of the schema creates none.

Only ``ledger/lifecycle/`` may run a statement that writes a delivery's state or history, directly or through a
PostgreSQL function. The statements are found from their SQL. ``STATE_WRITERS`` lists the exceptions.
"""

import ast
import re
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path

from tree import project_files, report, root_argument

STATEMENT = re.compile(
    r"""^\s*(?:--[^\n]*\n\s*)*(?:
        SELECT\s | select\s.+\sfrom\s
      | WITH\s+(?:RECURSIVE\s+)?\w+\s*(?:\([^)]*\)\s*)?AS\b
      | INSERT\s+(?:OR\s+\w+\s+)?INTO\b | insert\s+into\s+\w+\s*[(v]
      | UPDATE\s+(?:OR\s+\w+\s+)?\S+\s+(?:AS\s+\w+\s+)?SET\b | update\s+\w+\s+set\s
      | DELETE\s+FROM\b | delete\s+from\s+\w+\s+where\s
      | REPLACE\s+INTO\b | VACUUM\b
      | (?:CREATE|DROP|ALTER)\s+(?:TEMP\w*\s+|UNIQUE\s+)?(?:TABLE|INDEX|TRIGGER|VIEW|SCHEMA|FUNCTION)\b
    )""",
    re.VERBOSE | re.DOTALL,
)
FORMATTED = re.compile(
    r"\b(?:SELECT\s|INSERT\s+(?:OR\s+\w+\s+)?INTO\b|UPDATE\s+\S+\s+SET\b|DELETE\s+FROM\b|WHERE\s|ORDER\s+BY\b)"
)
FUNCTION = re.compile(r"^CREATE (OR REPLACE )?FUNCTION \{schema\}\.(\w+)(\([^)]*\))", re.MULTILINE)
HEADING = re.compile(r"^-- name: (\w+).*\n", re.MULTILINE)
COMMENT = re.compile(r"--[^\n]*")
CALL = re.compile(r"\{schema\}\.(\w+)\s*\(")
STATE_WRITE = re.compile(
    r"""\b(?:INTO | UPDATE(?:\s+OR\s+\w+)? | DELETE\s+FROM | TRUNCATE)\s+(?:ONLY\s+)?(?:\{schema\}\.)?
        (?:delivery_state|attempt|transition|dead_letter|generation)\b""",
    re.VERBOSE | re.IGNORECASE,
)
STATE_WRITERS = (
    "ledger/lifecycle/",
    # Enqueue, claim, heartbeat and close run for every delivery, so each backend has its own batched statements.
    "ledger/postgres/",
    "ledger/sqlite/",
    # Retention deletes finished deliveries together with their history, which is not a state transition.
    "ledger/maintenance/deletion.py",
)
"""Paths under src/redrive. ``redrive ledger copy`` needs no entry: its statements take the table as a parameter."""


def strings(tree: ast.Module) -> Iterator[tuple[int, str, bool]]:
    """(line, text, is an f-string) of every string that is not a docstring."""
    skipped: set[int] = set()
    for node in ast.walk(tree):
        # A string that is a statement by itself is prose: a docstring.
        if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):
            skipped.add(id(node.value))
        elif isinstance(node, ast.JoinedStr):
            parts = [part.value if isinstance(part, ast.Constant) else "{}" for part in node.values]
            skipped.update(id(part) for part in node.values)
            yield node.lineno, "".join(map(str, parts)), True
    for node in ast.walk(tree):
        if isinstance(node, ast.Constant) and isinstance(node.value, str) and id(node) not in skipped:
            yield node.lineno, node.value, False


def functions(files: Iterable[Path]) -> Iterator[str]:
    """What is wrong with where functions of the schema are created."""
    defining_files: dict[str, Path] = {}
    signatures: set[str] = set()
    for path in files:
        for match in FUNCTION.finditer(path.read_text(encoding="utf-8")):
            or_replace, name, parameters = match.groups()
            signature = name + " ".join(parameters.split())
            if path.parent.name != "functions":
                yield f"{path}: function {name} belongs into functions/"
            elif not or_replace:
                yield f"{path}: function {name}: write CREATE OR REPLACE, since it is installed again and again"
            elif defining_files.setdefault(name, path) != path or signature in signatures:
                yield f"{path}: function {name} is created in {defining_files[name].name} already"
            signatures.add(signature)


def state_statements(files: Iterable[Path]) -> set[str]:
    """Return the names of the statements that write a delivery's state or history, or call a function that does."""
    statements: list[tuple[str, str]] = []
    bodies: list[tuple[str, str]] = []
    for path in files:
        text = path.read_text(encoding="utf-8")
        parts = HEADING.split(text)
        statements += zip(parts[1::2], (COMMENT.sub("", part) for part in parts[2::2]), strict=True)
        parts = FUNCTION.split(COMMENT.sub("", text))
        bodies += zip(parts[2::4], parts[4::4], strict=True)
    bodies = [
        (name, body + "".join(text for reference, text in statements if f"{{statement {reference}(" in body))
        for name, body in bodies
    ]
    writing_functions: set[str] = set()

    def writers(definitions: list[tuple[str, str]]) -> set[str]:
        return {
            name
            for name, text in definitions
            if STATE_WRITE.search(text) or writing_functions.intersection(CALL.findall(text))
        }

    while new_functions := writers(bodies) - writing_functions:
        writing_functions |= new_functions
    return writers(statements)


def runs_statements(tree: ast.Module) -> bool:
    """Return whether a module turns names into statements. If so, any of its strings can be such a name."""
    callees = (ast.unparse(node.func) for node in ast.walk(tree) if isinstance(node, ast.Call))
    return any(callee.rpartition(".")[2] in ("sql", "StatementName", "get_statement") for callee in callees)


def main() -> int:
    """Return 1 if a rule in this module's docstring is broken, and otherwise 0."""
    root = root_argument(__doc__)
    files = [path for path in project_files(root) if path.is_relative_to(root / "src")]
    sql_files = [path for path in files if path.suffix == ".sql"]
    problems = list(functions(sql_files))
    restricted = state_statements(sql_files)
    sources = [path for path in files if path.suffix == ".py"]
    for path in sources:
        tree, name = ast.parse(path.read_text(encoding="utf-8")), path.relative_to(root).as_posix()
        may_write_state = name.removeprefix("src/redrive/").startswith(STATE_WRITERS)
        for line, text, formatted in strings(tree):
            if STATEMENT.search(text) or (formatted and FORMATTED.search(text)):
                excerpt = " ".join(text.split())[:80]
                problems.append(f"{name}:{line}: SQL in Python: {excerpt}")
            elif text in restricted and not may_write_state and runs_statements(tree):
                problems.append(f"{name}:{line}: {text} writes a delivery's state or history: use ledger/lifecycle/")
    if not sources:
        problems.append("no Python under src: nothing was checked")
    return report("sql", problems, f"{len(sources)} Python files under src")


if __name__ == "__main__":
    sys.exit(main())

"""Detection of side effects that a child process would repeat by importing the main script."""

import ast
import sys
import tokenize
from collections.abc import Iterable, Iterator
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Final

MAIN_GUARD_HINT: Final = 'Move code that must run only once under if __name__ == "__main__"'
_SETUP_CALL_PATTERNS: Final = (
    *("logging.*", "warnings.*", "sys.path.*", "os.environ.*"),
    *("*.init", "*.setup", "*load_dotenv", "*.handler(*)", "*.schedule(*)", "*.confirm(*)", "*.task", "*.task(*)"),
)
"""Patterns of setup calls that affect only the current process and are idempotent."""
_SIDE_EFFECT_PREFIXES: Final = ("enqueue", "publish", "run")
"""Prefixes of method names that count as side effects even in an assignment."""


def unsafe_import_reason() -> str | None:
    """Explain why the main script is unsafe to import, or return None if it is safe."""
    file = getattr(sys.modules["__main__"], "__file__", None) or "<stdin>"
    name = Path(file).name
    try:
        with tokenize.open(file) as source:
            body = ast.parse(source.read()).body
    except OSError, SyntaxError, ValueError:
        return f"the source of {name} cannot be checked for side effects"
    if not any(map(_is_guard, body)):
        return f'{name} has no if __name__ == "__main__"'
    line = next(_side_effect_lines(body), None)
    return None if line is None else f"line {line} of {name} would run again"


def _side_effect_lines(nodes: Iterable[ast.AST]) -> Iterator[int]:
    """Yield the line numbers of code that has side effects on import."""
    for node in nodes:
        match node:
            case ast.FunctionDef() | ast.AsyncFunctionDef() | ast.ClassDef() | ast.Lambda():
                continue
            case ast.If() if _is_guard(node):
                continue
            case ast.Expr(value=value) if not _is_idempotent(value):
                yield node.lineno
            case ast.Call(func=ast.Attribute(attr=name)) if name.startswith(_SIDE_EFFECT_PREFIXES):
                yield node.lineno
        yield from _side_effect_lines(ast.iter_child_nodes(node))


def _is_idempotent(value: ast.expr) -> bool:
    """Return whether an expression statement, such as a docstring or setup call, is idempotent."""
    if not isinstance(value, ast.Call):
        return isinstance(value, ast.Constant)
    function_name = ast.unparse(value.func)
    return any(fnmatchcase(function_name, pattern) for pattern in _SETUP_CALL_PATTERNS)


def _is_guard(node: ast.AST) -> bool:
    """Return whether ``node`` is ``if __name__ == "__main__"``, with the operands in either order."""
    match node:
        case ast.If(test=ast.Compare(left=left, ops=[ast.Eq()], comparators=[right])):
            return {ast.unparse(left), ast.unparse(right)} == {"__name__", "'__main__'"}
    return False

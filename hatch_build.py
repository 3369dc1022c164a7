"""Build hook that adds type stubs for old module paths and names, since type checkers ignore import hooks."""

import ast
import copy
import tempfile
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class AliasStubs(BuildHookInterface):
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        self._folder = tempfile.TemporaryDirectory()
        if version == "editable":
            return
        for path, text in stubs(Path(self.root, "src")).items():
            stub = Path(self._folder.name, path.replace("/", "."))
            stub.write_text(text, encoding="utf-8")
            build_data["force_include"][str(stub)] = path

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        self._folder.cleanup()


def stubs(source: Path) -> dict[str, str]:
    """Map the path of each stub in the wheel to its text."""

    def stub_path(module: str) -> str:
        path = module.replace(".", "/")
        return f"{path}/__init__.pyi" if (source / path).is_dir() else f"{path}.pyi"

    moved = _table(source / "redrive/_compat.py", "MOVED")
    renamed = _table(source / "redrive/_renamed.py", "RENAMED")
    texts = {stub_path(old): f"from {new} import *\n" for old, new in moved.items()}
    for file in sorted(source.glob("redrive/**/*.py")):
        module = ".".join(file.relative_to(source).with_suffix("").parts).removesuffix(".__init__")
        if module in renamed or module in _REEXPORTING:
            texts[stub_path(module)] = _module_stub(ast.parse(file.read_bytes()), renamed.get(module, {}), renamed)
    return texts


_REEXPORTING = ("redrive.ledger.queries.filters", "redrive.ledger.queries.search", "redrive.runtime.runner")
"""Modules from which the manual has imported a renamed class that another module defines."""


def _table(file: Path, name: str) -> dict[str, Any]:
    """Read a table without importing redrive."""
    assignments = (node for node in ast.parse(file.read_bytes()).body if isinstance(node, ast.AnnAssign))
    return next(ast.literal_eval(node.value) for node in assignments if ast.unparse(node.target) == name)


def _module_stub(tree: ast.Module, renames: dict[str, str], renamed: dict[str, dict[str, str]]) -> str:
    """Return a module's source with its released names added. A stub hides the module, so it must be complete."""
    aliases = {old: new for old, new in renames.items() if "." not in old}
    names = set()
    for node in tree.body:
        if isinstance(node, ast.ImportFrom) and (node.module or "").startswith("redrive"):
            for name in node.names:
                name.asname = name.asname or name.name  # a stub exports only `import x as x`
                aliases |= {old: new for old, new in renamed.get(node.module, {}).items() if new == name.asname}
        elif isinstance(node, ast.ClassDef):
            for old, new in renames.items():
                if old.startswith(f"{node.name}."):
                    node.body += _member_aliases(node, old.partition(".")[2], new)
        names.add(getattr(node, "name", None))
    lines = [f"{old} = {new}" for old, new in aliases.items() if old not in names and "." not in old]
    for node in tree.body:
        if isinstance(node, ast.Assign) and ast.unparse(node.targets[0]) == "__all__":
            exports = ast.literal_eval(node.value)
            node.value = (
                ast.parse(repr(exports + [old for old, new in aliases.items() if new in exports])).body[0].value
            )
    for node in ast.walk(tree):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef) and not _body_affects_types(node):
            node.body = node.body[:1] if ast.get_docstring(node) else [ast.Expr(ast.Constant(...))]
    return "\n".join([ast.unparse(tree), *lines, ""])


def _member_aliases(owner: ast.ClassDef, old: str, new: str) -> list[ast.stmt]:
    """Declare ``old`` like the member ``new``."""
    definitions = [copy.deepcopy(node) for node in owner.body if getattr(node, "name", None) == new]
    for definition in definitions:
        definition.name = old
        for decorator in definition.decorator_list:
            if isinstance(decorator, ast.Attribute) and decorator.attr == "setter":
                decorator.value = ast.Name(old)
    is_assigned = any(isinstance(node, ast.Assign) and ast.unparse(node.targets[0]) == new for node in owner.body)
    if definitions or is_assigned:
        return definitions or ast.parse(f"{old} = {new}").body
    return ast.parse(f"from typing import Any\n{old}: Any").body  # an instance attribute


def _body_affects_types(function: ast.FunctionDef | ast.AsyncFunctionDef) -> bool:
    """Return whether a function is a generator, or may declare attributes."""
    return any(
        isinstance(node, ast.Yield) or (isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store))
        for node in ast.walk(function)
    )

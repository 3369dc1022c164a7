"""Threads never race to create the ``__dict__`` of a module-level SQLAlchemy object, which crashes Python 3.11."""

import json
import subprocess
import sys

import pytest

PROGRAM = """
import gc, importlib, json, pathlib, sys, types
import redrive

root = pathlib.Path(redrive.__file__).parent
paths = [path for path in root.rglob("*.py") if "contrib" not in path.parts and "sqlalchemy" in path.read_text()]
names = [".".join(path.relative_to(root.parent).with_suffix("").parts).removesuffix(".__init__") for path in paths]
modules = [importlib.import_module(name) for name in names]
pending = [
    (f"{module.__name__}.{name}", value)
    for module in modules for name, value in vars(module).items() if not name.startswith("__")
]
visited, instances, without_dict = {}, 0, set()
while pending:
    name, value = pending.pop()
    if id(value) in visited or isinstance(value, (type, types.ModuleType, types.FunctionType)):
        continue
    visited[id(value)] = value
    referents = gc.get_referents(value)
    pending += [(name, referent) for referent in referents]
    if type(value).__module__.startswith("sqlalchemy.") and hasattr(value, "__dict__"):
        instances += 1
        # An object refers to its __dict__ only once that exists.
        if sys.version_info < (3, 12) and not any(referent is vars(value) for referent in referents):
            without_dict.add(f"{name}: {type(value).__name__}")
print(json.dumps([instances, sorted(without_dict)]))
"""


@pytest.mark.slow
def test_importing_a_module_creates_the_dicts_of_its_sqlalchemy_objects() -> None:
    instances, without_dict = json.loads(subprocess.check_output([sys.executable, "-c", PROGRAM], timeout=120))
    assert instances > 100
    assert without_dict == []

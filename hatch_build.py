"""Build hook that adds a type stub to the wheel for each old module path, since type checkers ignore import hooks."""

import runpy
import tempfile
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class AliasStubs(BuildHookInterface):
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        self._folder = tempfile.TemporaryDirectory()
        if version == "editable":
            return
        source = Path(self.root, "src")
        for old, new in runpy.run_path(str(source / "redrive/_compat.py"))["MOVED"].items():
            stub = Path(self._folder.name, old)
            stub.write_text(f"from {new} import *\n", encoding="utf-8")
            path = old.replace(".", "/")
            build_data["force_include"][str(stub)] = path + ("/__init__.pyi" if (source / path).is_dir() else ".pyi")

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        self._folder.cleanup()

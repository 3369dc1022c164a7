"""Users can import every type that the public API takes or returns, and the manual imports nothing else."""

import importlib
import re
import subprocess
import sys

import pytest
from tests.support.pages import ROOT

import redrive.types

PUBLIC_MODULES = re.compile(r"redrive(\.(types|testing|client|receiver|console|portal|api|tracing|contrib\.\w+))?")
DOCUMENTED_MODULES = {"redrive.contrib.django.testing"}
INTERNAL_IMPORTS = {
    # The demo crashes a worker and audits the result, so it needs the ledger's raw rows.
    "examples/demo/checker/__init__.py": {"redrive.domain.handlers", "redrive.domain.identity"},
    "examples/demo/checker/evidence.py": {
        *("redrive.domain.identity", "redrive.ledger", "redrive.ledger.opening"),
        *("redrive.ledger.postgres.connect", "redrive.ledger.tx"),
    },
    "examples/demo/run.py": {"redrive.domain.identity"},
}


def test_guides_and_examples_import_only_from_the_public_packages() -> None:
    pages = [page for page in ROOT.glob("docs/**/*.md") if page.parent.name != "contributing"]
    examples = [path for path in ROOT.glob("examples/**/*.py") if "node_modules" not in path.parts]
    internal = {}
    for path in (ROOT / "README.md", *pages, *examples):
        text = path.read_text(encoding="utf-8")
        modules = set(re.findall(r"^[ >]*(?:lazy )?(?:from|import) (redrive[\w.]*)", text, re.MULTILINE))
        if others := {module for module in modules - DOCUMENTED_MODULES if not PUBLIC_MODULES.fullmatch(module)}:
            internal[str(path.relative_to(ROOT))] = others
    assert internal == INTERNAL_IMPORTS


def test_importing_the_types_package_loads_no_other_module() -> None:
    program = "import sys, redrive.types; print(*[name for name in sys.modules if name.startswith('redrive')])"
    assert subprocess.check_output([sys.executable, "-c", program], text=True).split() == ["redrive", "redrive.types"]


@pytest.mark.slow
def test_every_type_in_a_public_signature_can_be_imported(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(ROOT / "tools")
    paths = importlib.import_module("reference").public_types()
    assert [path for name, path in paths.items() if name not in redrive.types.__all__] == []
    assert all(hasattr(redrive.types, name) for name in redrive.types.__all__)
    for name, path in paths.items():
        assert getattr(redrive.types, name) is getattr(importlib.import_module(path.rpartition(".")[0]), name)

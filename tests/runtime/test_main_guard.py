"""What importing a script would do a second time."""

import sys
from pathlib import Path
from types import ModuleType

import pytest

from redrive.runtime import main_guard as script

GUARD = 'if __name__ == "__main__":\n    app.run()\n'
HARMLESS = [
    GUARD,
    "if '__main__' == __name__:\n    main()\n",
    '"""About it."""\nimport os\nfrom x import y\nA: int = 1\napp = Redrive()\nclass C: pass\n' + GUARD,
    "@app.handler('job')\nasync def job(ctx, payload):\n    print(payload)\n" + GUARD,
    "try:\n    import fast\nexcept ImportError:\n    fast = None\n" + GUARD,
    "import logging, sys\nlogging.basicConfig()\nsys.path.insert(0, 'lib')\n" + GUARD,
    "app.init()\napp.handler('job')(work)\nlater = lambda: app.run()\n" + GUARD,
    "if __name__ == '__main__':\n    main()\nelse:\n    imported()\n",
]
REPEATED = {
    "app = Redrive()\napp.run()\n": "has no if __name__",
    "rest = app.run()\n": "has no if __name__",
    "app.enqueue('job', key=1)\n" + GUARD: "line 1 of",
    "for n in range(3):\n    send(n)\n" + GUARD: "line 2 of",
    "try:\n    pass\nfinally:\n    tidy()\n" + GUARD: "line 4 of",
    "try:\n    import x\nexcept ImportError:\n    install()\n" + GUARD: "line 4 of",
    "match mode:\n    case 1:\n        begin()\n" + GUARD: "line 3 of",
    "jobs = [app.enqueue('job', key=n) for n in range(3)]\n" + GUARD: "line 1 of",
    "version = subprocess.run(['make', 'clean'])\n" + GUARD: "line 1 of",
    "[send(n) for n in range(3)]\n" + GUARD: "line 1 of",
    "if __name__ != '__main__':\n    raise SystemExit\nmain()\n": "has no if __name__",
    "def\n": "cannot be checked",
}


@pytest.fixture
def main(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    module = ModuleType("__main__")
    module.__file__ = str(tmp_path / "shop_script.py")
    monkeypatch.setitem(sys.modules, "__main__", module)
    return tmp_path / "shop_script.py"


@pytest.mark.promise("no-script-runs-twice")
@pytest.mark.parametrize("text", HARMLESS)
def test_script_with_only_definitions_is_safe_to_import_again(main: Path, text: str) -> None:
    main.write_text(text)
    assert script.unsafe_import_reason() is None


@pytest.mark.promise("no-script-runs-twice")
@pytest.mark.parametrize("text", REPEATED)
def test_script_with_side_effects_outside_a_main_guard_is_reported_as_unsafe_to_import(main: Path, text: str) -> None:
    main.write_text(text)
    assert REPEATED[text] in str(script.unsafe_import_reason())

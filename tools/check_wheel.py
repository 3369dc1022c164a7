"""Build the wheel, install it in a fresh environment and use it outside the checkout.

The wheel is built from the sdist, which also checks the sdist. It must contain exactly the files under src and the
licence.
"""

import argparse
import shutil
import subprocess
import sys
import tempfile
import tomllib
import zipfile
from pathlib import Path

from tree import ROOT, clean_environ, is_generated

PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]
UV = str(ROOT / "tools/uv")
LOCK = (ROOT / "tools/constraints.txt").as_uri()  # uv would split a path at its spaces
IMPORT_ALL = """
import importlib, django.conf
apps = ["django.contrib.auth", "django.contrib.contenttypes", "redrive.contrib.django", "redrive.receiver.django"]
django.conf.settings.configure(INSTALLED_APPS=apps)
django.setup()
for name in {modules}:
    importlib.import_module(name)
"""


def run(command: list[str], cwd: Path, timeout_s: float = 300) -> str:
    """Run and return the output; leave with all of it when the command fails."""
    process = subprocess.run(
        command, cwd=cwd, env=clean_environ(), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
        timeout=timeout_s, check=False,
    )  # fmt: skip
    if process.returncode != 0:
        command_line = " ".join([Path(command[0]).name, *command[1:]])
        raise SystemExit(f"wheel: `{command_line}` failed with {process.returncode}:\n{process.stdout}")
    return process.stdout


def make_venv(venv: Path) -> None:
    """Create an empty virtual environment."""
    run([sys.executable, "-I", "-m", "venv", "--clear", "--without-pip", str(venv)], venv.parent)


def install(venv: Path, *arguments: str) -> None:
    """Install packages into ``venv`` in their locked versions."""
    constraints = ["--constraint", LOCK, "--build-constraint", LOCK]
    run([UV, "pip", "install", "--python", str(venv), *constraints, *arguments], venv.parent)


def missing_and_extra(names: set[str], root: Path) -> list[str]:
    """Compare a wheel's entries with the files under src."""
    source = root / "src"
    expected = {
        path.relative_to(source).as_posix()
        for path in source.rglob("*")
        if path.is_file() and not any(is_generated(part) for part in path.relative_to(source).parts)
    }
    packaged = {name for name in names if ".dist-info/" not in name}
    problems = [f"not in the wheel: {name}" for name in sorted(expected - packaged)]
    problems += [f"in the wheel, not under src: {name}" for name in sorted(packaged - expected)]
    if "redrive/py.typed" not in packaged:
        problems.append("no py.typed: type checkers would ignore the package's types")
    if not any(name.endswith(".sql") for name in packaged):
        problems.append("no .sql file: the ledger could not work")
    if not any(name.endswith("/LICENSE") for name in names):
        problems.append("no LICENSE")
    return problems


def module_names() -> list[str]:
    """Return the name of every module under src."""
    files = [path.relative_to(ROOT / "src").as_posix() for path in (ROOT / "src").rglob("*.py")]
    paths = {file.removesuffix(".py").removesuffix("/__init__") for file in files}
    return sorted(path.replace("/", ".") for path in paths)


def build(work_dir: Path) -> Path:
    """Build the wheel and check its contents."""
    run([sys.executable, "-m", "build", "--no-isolation", "--outdir", str(work_dir / "dist"), str(ROOT)], work_dir)
    (wheel,) = (work_dir / "dist").glob("*.whl")
    with zipfile.ZipFile(wheel) as archive:
        problems = missing_and_extra(set(archive.namelist()), ROOT)
    if problems:
        raise SystemExit("\n".join(f"wheel: {problem}" for problem in problems))
    return wheel


def smoke_test(venv: Path, source: str, *arguments: str) -> None:
    """Run the end-to-end test against the package installed in ``venv``."""
    script = shutil.copy(ROOT / "tests/repository/wheel_smoke.py", venv.parent)
    output = run([str(venv / "bin/python"), "-I", str(script), *arguments], venv.parent)
    print(f"{source}: {output.strip()}", flush=True)


def check_imports(venv: Path) -> None:
    """Import every module."""
    install(venv, "django", "pytest")  # the integrations import them
    modules = module_names()
    (venv.parent / "import_all.py").write_text(IMPORT_ALL.format(modules=modules), encoding="utf-8")
    run([str(venv / "bin/python"), "-I", "import_all.py"], venv.parent)
    print(f"wheel: imported all {len(modules)} modules", flush=True)


def check_locked(wheel: Path, venv: Path) -> None:
    """Check the wheel with locked dependencies, first without extras and then with all of them."""
    python, work_dir = str(venv / "bin/python"), venv.parent
    install(venv, str(wheel))
    version = run([str(venv / "bin/redrive"), "--version"], work_dir).strip()
    if PROJECT["version"] not in version:
        raise SystemExit(f"wheel: `redrive --version` printed {version!r}; expected {PROJECT['version']}")
    print(run([python, "-I", str(ROOT / "tools/check_slim.py")], work_dir).strip())
    smoke_test(venv, "wheel without extras", "--no-console")
    install(venv, f"{wheel}[{','.join(PROJECT['optional-dependencies'])}]")
    smoke_test(venv, "wheel")
    check_imports(venv)
    shutil.copy(ROOT / "tests/typing/api.py", work_dir)
    run([sys.executable, "-m", "mypy", "--strict", "--python-executable", python, "api.py"], work_dir)
    print("wheel: a typed program passes mypy", flush=True)


def check_git(venv: Path) -> None:
    """Check an installation of the current commit from a git URL."""
    commit = run(["git", "rev-parse", "HEAD"], ROOT).strip()
    install(venv, f"redrive[console] @ git+{ROOT.as_uri()}@{commit}")
    smoke_test(venv, "git URL")


def main() -> int:
    """Return 0 if every installation works."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--git", action="store_true", help="also install the current commit from a git URL")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="redrive-wheel-") as scratch:
        wheel, venv = build(Path(scratch)), Path(scratch, "venv")
        make_venv(venv)
        check_locked(wheel, venv)
        if options.git:
            make_venv(venv)
            check_git(venv)
    print(f"wheel: ok, {wheel.name}")
    return 0


if __name__ == "__main__":
    sys.exit(main())

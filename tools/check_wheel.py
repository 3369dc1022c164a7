"""Build the wheel, install it in a fresh environment and use it outside the checkout.

The wheel is built from the sdist, which also checks the sdist. It must contain exactly the files under src and the
licence.
"""

from __future__ import annotations

import argparse
import shutil
import subprocess
import sys
import tempfile
import tomllib
import zipfile
from pathlib import Path

from packaging.requirements import Requirement
from tree import ROOT, clean_environ, is_generated

PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]
UV = str(ROOT / "tools/uv")
LOCK = (ROOT / "tools/constraints.txt").as_uri()  # uv would split a path at its spaces
HOST_TEST = "docs/test_readme.py::test_readme_runs_on_host[heroku]"
TEST_BY_EXTRA = {
    **dict.fromkeys(("console", "postgres", "redis"), HOST_TEST),
    **dict.fromkeys(("bullmq", "rabbitmq", "sqs"), "queues/test_adapters.py"),
    "asyncio": "producer/test_enqueue_transactions.py",
    "celery": "contrib/celery/test_original_message.py::test_json_task_can_be_corrected",
    "flask": "contrib/flask/test_blueprints.py",
    "otel": "app/test_tracing.py",
    "reload": "runtime/test_worker_options.py::test_reload_shuts_down_gracefully_and_survives_a_syntax_error[worker]",
    "reports": "simulation/test_command.py::test_simulation_html_report_is_self_contained_and_escapes_text",
    "sentry": "contrib/test_sentry.py::test_exceptions_and_dead_letters_are_reported_without_payloads[installed]",
    "tasks": "tasks/test_type_tags.py",
}
SQLALCHEMY_TEST = "testing/test_sandbox_sessions.py"  # the sandbox depends most on SQLAlchemy's internals
EXTRAS_TEST_TOOLS = (
    "asyncpg",
    "fastapi",
    "flask-cors",
    "flask-login",
    "flask-migrate",
    "flask-sqlalchemy",
    "flask-wtf",
    "httpx",
    "moto",
    "opentelemetry-sdk",
)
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


def make_venv(python: Path, venv: Path) -> None:
    """Create an empty virtual environment."""
    run([str(python), "-I", "-m", "venv", "--clear", "--without-pip", str(venv)], venv.parent)


def install(venv: Path, *arguments: str, locked: bool = True) -> None:
    """Install packages into ``venv``, by default in their locked versions."""
    constraints = ["--constraint", LOCK, "--build-constraint", LOCK] if locked else []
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
    install(venv, "django", "django-tasks", "pytest")  # the integrations import them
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


def lowest_pins() -> list[str]:
    """Pin each dependency, extras included, to its lower bound. A resolver would skip a bound that it cannot meet."""
    pins = []
    for group in (PROJECT["dependencies"], *PROJECT["optional-dependencies"].values()):
        for text in group:
            if not any(clause.operator == ">=" for clause in Requirement(text).specifier):
                raise SystemExit(f"wheel: give {text} a lower bound in pyproject.toml")
            pins.append(text.replace(">=", "==", 1))
    return pins


def check_lowest(wheel: Path, venv: Path, *, every_extra: bool) -> None:
    """Check the wheel with each direct dependency at its lower bound, and their own dependencies at the newest."""
    if untested := PROJECT["optional-dependencies"].keys() - TEST_BY_EXTRA.keys():
        raise SystemExit(f"wheel: add a test of the extra {min(untested)} to TEST_BY_EXTRA in tools/check_wheel.py")
    install(venv, *lowest_pins(), str(wheel), locked=False)
    smoke_test(venv, "lowest dependencies")
    check_imports(venv)
    install(venv, *lowest_pins(), "hypothesis", "psutil", *(EXTRAS_TEST_TOOLS if every_extra else ()), locked=False)
    selected = {*TEST_BY_EXTRA.values(), SQLALCHEMY_TEST} if every_extra else {HOST_TEST}
    tests = sorted(f"tests/{test}" for test in selected)
    options = ["-q", "-p", "no:cacheprovider", "-o", "filterwarnings="]  # old libraries make deprecated calls
    print(run([str(venv / "bin/python"), "-m", "pytest", *options, *tests], ROOT, timeout_s=1800), flush=True)


def check_git(venv: Path) -> None:
    """Check an installation of the current commit from a git URL."""
    commit = run(["git", "rev-parse", "HEAD"], ROOT).strip()
    install(venv, f"redrive[console] @ git+{ROOT.as_uri()}@{commit}")
    smoke_test(venv, "git URL")


def main() -> int:
    """Return 0 if every installation works."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--python", type=Path, default=Path(sys.executable), help="interpreter to install for")
    parser.add_argument("--lowest", action="store_true", help="use the lowest allowed dependencies, not the lock")
    parser.add_argument("--every-extra", action="store_true", help="with --lowest, run tests of every extra")
    parser.add_argument("--git", action="store_true", help="also install the current commit from a git URL")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="redrive-wheel-") as scratch:
        wheel, venv = build(Path(scratch)), Path(scratch, "venv")
        make_venv(options.python.absolute(), venv)
        if options.lowest:
            check_lowest(wheel, venv, every_extra=options.every_extra)
        else:
            check_locked(wheel, venv)
        if options.git:
            make_venv(options.python.absolute(), venv)
            check_git(venv)
    print(f"wheel: ok, {wheel.name}")
    return 0


if __name__ == "__main__":
    sys.exit(main())

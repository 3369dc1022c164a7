"""Tasks, middleware and schedules behind lazy imports are registered, or the worker refuses to start."""

import importlib
import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest
from tests.support.cli_rig import environment
from tests.support.waiting import DEADLINE_S

from redrive import ConfigError, Redrive
from redrive.testing import Sandbox

CORE = """
import pathlib, redrive

app = redrive.Redrive("sqlite:///ledger.db")

def record(effect):
    with pathlib.Path("effects").open("a") as file:
        file.write(effect + "\\n")
"""
MAIL = """
from lz_core import app, record

@app.task(name="send", isolate={isolate})
def send(order: int):
    record(f"send-{{order}}")
"""
AUDIT = """
from lz_core import app, record

@app.hooks.around_job
def audit(ctx, payload):
    record("audit")
    yield
"""
NIGHTLY = """
from lz_core import app, record

@app.schedule("nightly", every="1d")
def nightly(ctx, payload): ...
"""
REGISTERING = {
    "lz_core.py": CORE,
    "lz_parts/__init__.py": "",
    "lz_parts/audit.py": AUDIT,
    "lz_parts/mail.py": MAIL.format(isolate=False),
    "lz_parts/nightly.py": NIGHTLY,
}
PARTS = "lz_parts.audit, lz_parts.mail, lz_parts.nightly"
STYLES = {
    "from": {"lz_shop.py": "lazy from lz_parts.mail import send\nlazy from lz_parts import audit, nightly"},
    "dotted": {"lz_shop.py": f"lazy import {PARTS}"},
    "aliased": {"lz_shop.py": "\n".join(f"lazy import {part} as _" for part in PARTS.split(", "))},
    "listed": {"lz_shop.py": f"__lazy_modules__ = {PARTS.split(', ')}\nimport {PARTS}"},
    "chained": {
        "lz_shop.py": "lazy import lz_parts",
        "lz_parts/__init__.py": "lazy from . import audit\nlazy from .mail import send",
        "lz_parts/audit.py": AUDIT + "lazy from . import nightly",
    },
}
EFFECTS = {"audit": 3, "send-0": 1, "send-1": 1, "send-2": 1}
WHEEL = {"shop-1.dist-info/RECORD": "lz_core.py,,\nlz_shop.py,,\nlz_audit.py,,\nlz_parts/__init__.py,,"}


@pytest.fixture
def project(tmp_path, monkeypatch):
    """Return a function that writes files into a directory on the path, and returns the directory."""

    def write(files, directory="shop"):
        for name, source in files.items():
            (path := tmp_path / directory / name).parent.mkdir(parents=True, exist_ok=True)
            path.write_text(source + "\n")
        monkeypatch.syspath_prepend(tmp_path / directory)
        return tmp_path / directory

    monkeypatch.chdir(tmp_path)
    yield write
    for name in [name for name in sys.modules if name.startswith("lz_")]:
        del sys.modules[name]
    sys.lazy_modules.difference_update([name for name in sys.lazy_modules if name.startswith("lz_")])


def load(module="lz_shop"):
    importlib.import_module(module)
    return importlib.import_module("lz_core").app


def enqueue_from_another_application():
    with Redrive("sqlite:///ledger.db") as app:
        app.init()
        app.handler("send")(lambda ctx, payload: None)
        for order in range(3):
            app.enqueue("send", {"order": order}, key=order)


def count_effects():
    return Counter(Path("effects").read_text().split())


def run_python(folder, *arguments, status=0, **variables):
    env = environment(PYTHONPATH=str(folder), **variables)
    result = subprocess.run([sys.executable, *arguments], env=env, capture_output=True, text=True, timeout=DEADLINE_S)
    assert result.returncode == status, result.stdout + result.stderr
    return result.stdout + result.stderr


@pytest.mark.promise("lazy-imports")
@pytest.mark.parametrize("directory", ["shop", "site-packages"])
@pytest.mark.parametrize("style", STYLES)
def test_sandbox_registers_everything_behind_lazy_imports(project, style, directory):
    project(REGISTERING | STYLES[style] | WHEEL, directory)
    with Sandbox(app := load()) as box:
        for order in range(3):
            app.enqueue("send", {"order": order}, key=order)
        box.drain()
    assert count_effects() == EFFECTS
    assert "nightly" in app._known_schedules


@pytest.mark.slow
@pytest.mark.promise("lazy-imports")
@pytest.mark.parametrize(
    ("arguments", "mode"),
    [
        (("-m", "redrive", "--app", "lz_shop:app", "worker", "--burst", "--processes", "2"), "normal"),
        (("-m", "redrive", "--app", "lz_shop:app", "worker", "--burst"), "all"),
        (("-c", "import lz_shop; lz_shop.app.run(burst=True)"), "all"),
        (("-c", "import asyncio, lz_shop; asyncio.run(lz_shop.app.work(burst=True))"), "normal"),
    ],
    ids=["processes", "command", "run", "work"],
)
def test_workers_and_their_isolated_children_register_everything(project, arguments, mode):
    shop = f"lazy from lz_core import app\n{'lazy ' * (mode == 'normal')}import {PARTS}"
    folder = project(REGISTERING | {"lz_shop.py": shop, "lz_parts/mail.py": MAIL.format(isolate=True)})
    enqueue_from_another_application()
    run_python(folder, *arguments, PYTHON_LAZY_IMPORTS=mode)
    assert count_effects() == EFFECTS
    with load("lz_core") as app:
        assert [schedule.name for schedule in app.schedules.list()] == ["nightly"]


@pytest.mark.slow
def test_commands_that_use_sqlalchemy_work_when_all_imports_are_lazy(project):
    folder = project(REGISTERING | {"lz_shop.py": f"from lz_core import app\nimport {PARTS}"})
    enqueue_from_another_application()
    run_python(folder, "-m", "redrive", "--app", "lz_shop:app", "dead", "list", PYTHON_LAZY_IMPORTS="all")


@pytest.mark.promise("lazy-imports")
@pytest.mark.parametrize("directory", ["shop", "site-packages"])
@pytest.mark.parametrize(
    ("source", "problem"),
    [
        ("import lz_absent", "'lz_absent'"),
        ("raise KeyError('hunter2')", "KeyError at lz_audit.py:1"),
        ("raise SystemExit", "SystemExit"),
        ("def broken(:", "SyntaxError at lz_audit.py:1"),
    ],
)
def test_worker_refuses_to_start_if_a_module_of_the_application_fails(project, source, problem, directory):
    project({"lz_core.py": CORE + "lazy import lz_audit", "lz_audit.py": source + AUDIT} | WHEEL, directory)
    for _ in range(2):
        with pytest.raises(ConfigError, match=problem) as caught:
            load("lz_core").run(burst=True)
    assert "hunter2" not in str(caught.value)


def test_worker_refuses_to_start_if_a_module_of_the_application_is_missing(project):
    project({"lz_core.py": CORE + "lazy import lz_parts.adit", "lz_parts/__init__.py": "", "lz_parts/audit.py": AUDIT})
    with pytest.raises(ConfigError, match=r"needs the module 'lz_parts\.adit'"):
        load("lz_core").run(burst=True)


def test_optional_and_type_only_imports_do_not_stop_a_worker(project):
    project({"lz_gpu.py": "raise OSError('no driver')"}, "site-packages")
    optional = "lazy import lz_absent, lz_gpu\nlazy from _typeshed import StrPath\nlazy from lz_core import Stub\n"
    project(REGISTERING | {"lz_shop.py": f"{optional}lazy import {PARTS}"})
    enqueue_from_another_application()
    with load() as app:
        app.run(burst=True)
    assert count_effects() == EFFECTS


def test_installed_package_that_requires_redrive_is_part_of_the_application(project):
    plugin = {
        "lz_plugin/__init__.py": "lazy import lz_plugin.audit",
        "lz_plugin/audit.py": AUDIT,
        "plugin-1.dist-info/RECORD": "lz_plugin/__init__.py,,",
        "plugin-1.dist-info/METADATA": "Name: plugin\nRequires-Dist: redrive>=1",
    }
    project(plugin, "site-packages")
    project({"lz_core.py": CORE, "lz_shop.py": "import lz_plugin"})
    with Sandbox(app := load()):
        assert len(app.hooks._registered.job) == 1


def test_lazy_imports_within_a_library_stay_lazy(project):
    project({"lz_library/__init__.py": "lazy import lz_library.heavy", "lz_library/heavy.py": ""}, "site-packages")
    project({"lz_core.py": CORE, "lz_shop.py": "lazy import lz_library"})
    with Sandbox(load()):
        assert "lz_library" in sys.modules
        assert "lz_library.heavy" not in sys.modules


@pytest.mark.parametrize("first", ["lz_orders", "lz_tasks"])
@pytest.mark.parametrize("header", ["", "from __future__ import annotations\n"], ids=["deferred", "strings"])
@pytest.mark.parametrize(
    ("statement", "order"), [("from lz_orders import Order", "Order"), ("import lz_orders", "lz_orders.Order")]
)
def test_lazy_annotation_breaks_an_import_cycle(project, first, header, statement, order):
    orders = "import dataclasses\nfrom lz_tasks import ship\n@dataclasses.dataclass\nclass Order:\n    number: int"
    tasks = f"""{header}lazy {statement}
from lz_core import app, record

@app.task
def ship(order: {order}, others: list[{order}] | None = None) -> {order}:
    record(f"ship-{{order.number}}")
    return order
"""
    project({"lz_core.py": CORE, "lz_orders.py": orders, "lz_tasks.py": tasks})
    with Sandbox(load(first)):
        module = sys.modules["lz_orders"]
        assert module.ship.enqueue(module.Order(7)).result() == module.Order(7)
    assert count_effects() == {"ship-7": 1}


def test_annotation_that_cannot_be_imported_is_reported_on_first_use(project):
    task = "lazy from lz_absent import Order\n@app.task\ndef ship(order: Order): ..."
    project({"lz_core.py": CORE + task})
    with Sandbox(load("lz_core")), pytest.raises(ConfigError, match=r"ship.*lz_absent"):
        sys.modules["lz_core"].ship.enqueue({})

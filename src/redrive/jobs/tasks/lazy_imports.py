"""Performs an application's lazy imports (PEP 810), because tasks, hooks and schedules are registered on import.

The application consists of the top-level packages outside the standard library and ``site-packages``, and of the
installed distributions that require redrive or have a module that the caller names. The lazy imports within other
packages, including redrive, stay lazy.

Only an import shows whether a module registers anything. A library that is missing or fails is optional. If the
application's own module is missing or fails, its registrations may be incomplete, so that is an error.
"""

import os
import re
import sys
import traceback
from collections.abc import Callable, Iterable
from functools import cache
from importlib.util import find_spec
from pathlib import Path
from types import LazyImportType
from typing import Final
lazy from importlib.metadata import distributions

from redrive.errors import ConfigError, RedriveError

_STANDARD_LIBRARY: Final = f"{Path(os.__file__).parent}/"
_INSTALLED: Final = frozenset({"site-packages", "dist-packages"})


def import_lazy_modules(application_modules: Callable[[], Iterable[str]]) -> None:
    """Import the modules that the application imports lazily, and then those that they import lazily.

    Args:
        application_modules: Returns modules whose packages belong to the application even if they are installed. An
            import can add to them.

    Raises:
        ConfigError: A module of the application raised an exception.
    """
    attempted: set[str] = set()
    while True:
        packages = _application_packages(application_modules())
        if not (names := _lazy_names(packages) - attempted):
            return
        for name in sorted(names):  # every process must register middleware in the same order
            try:
                _import(name)
            except (Exception, SystemExit) as exc:
                if _is_application_failure(exc, packages):
                    raise _refusal(name, exc) from exc
        attempted |= names


def calling_module() -> str:
    """Return the name of the module that has called into redrive."""
    for frame, _ in traceback.walk_stack(sys._getframe()):
        name = str(frame.f_globals.get("__name__"))
        if _package(name) != "redrive" or frame.f_code.co_name == "<module>":
            break
    return name


def _package(module: str) -> str:
    return module.partition(".")[0]


def _application_packages(modules: Iterable[str]) -> set[str]:
    local = set(filter(_is_local, set(map(_package, [*sys.modules, *sys.lazy_modules]))))
    installed = frozenset(map(_package, modules)) - local - sys.stdlib_module_names - {"redrive"}
    return (local | installed | _distributed_with(installed, tuple(sys.path))) - {"redrive"}


@cache
def _distributed_with(packages: frozenset[str], path: tuple[str, ...]) -> set[str]:
    """Return the top-level packages of the distributions that require redrive or have one of ``packages``."""
    found: set[str] = set()
    for distribution in distributions(path=list(path)):
        # Parsing every distribution's files, as packages_distributions() does, can take a second.
        files = f"\n{distribution.read_text('RECORD')}"
        has_package = any(f"\n{package}/" in files or f"\n{package}.py," in files for package in packages)
        if has_package or "\nRequires-Dist: redrive" in (distribution.read_text("METADATA") or ""):
            found.update(re.findall(r"\n(\w+)(?:/|\.py,)", files))
    return found


def _is_local(package: str) -> bool:
    """Return whether a top-level package exists outside the standard library and ``site-packages``."""
    try:
        spec = find_spec(package)
    except ValueError:  # a script has no spec
        return package == "__main__"
    if spec is None or _package(spec.name) == "redrive":
        return False
    paths = [spec.origin] if spec.origin and spec.has_location else spec.submodule_search_locations or ()
    return any(_INSTALLED.isdisjoint(path.split("/")) and not path.startswith(_STANDARD_LIBRARY) for path in paths)


def _lazy_names(packages: set[str]) -> set[str]:
    """Return the dotted names that the packages import lazily."""
    # A global shows only the last import that bound it, as in "lazy import shop.mail, shop.audit".
    names = {name for name in sys.lazy_modules.copy() if _package(name) in packages}
    for name, module in sys.modules.copy().items():
        if _package(name) in packages:
            values = list(getattr(module, "__dict__", {}).values())
            # Only the repr has the target's name, and resolve() would not import the submodule of a dotted name.
            names.update(repr(value).split("'")[1] for value in values if type(value) is LazyImportType)
    return names


def _import(name: str) -> None:
    """Import a module, or a module's attribute."""
    parent, _, child = name.rpartition(".")
    if parent:
        getattr(__import__(parent, fromlist=[child]), child)
    else:
        __import__(name)


def _is_application_failure(exc: BaseException, packages: set[str]) -> bool:
    """Return whether an import missed one of the application's modules, or stopped partway through its code."""
    if isinstance(exc, ModuleNotFoundError) and _package(exc.name or "") in packages:
        return True
    frames = (frame for frame, _ in traceback.walk_tb(exc.__traceback__) if frame.f_code.co_name == "<module>")
    interrupted = {_package(str(frame.f_globals.get("__name__"))) for frame in frames}
    return isinstance(exc, SyntaxError) or any(package in packages or _is_local(package) for package in interrupted)


def _refusal(name: str, exc: BaseException) -> ConfigError:
    hint = (
        "redrive performs the application's lazy imports at startup, to find its tasks, hooks and schedules; "
        "fix the module, or if it registers none, import it inside the function that uses it"
    )
    if isinstance(exc, RedriveError):  # unlike the application's own exceptions, these contain no secrets
        return ConfigError(f"the lazy import of {name} failed: {exc.message}", hint=exc.hint or hint)
    if isinstance(exc, ModuleNotFoundError) and exc.name:
        return ConfigError(f"the lazy import of {name} needs the module {exc.name!r}", hint=hint)
    return ConfigError(f"the lazy import of {name} raised {describe_import_error(exc)}", hint=hint)


def describe_import_error(exc: BaseException) -> str:
    """Return an exception's type and location, without its message, which can contain a secret."""
    frame = traceback.extract_tb(exc.__traceback__)[-1]
    file, line = frame.filename, frame.lineno
    if isinstance(exc, SyntaxError) and exc.filename:
        file, line = exc.filename, exc.lineno
    return f"{type(exc).__name__} at {Path(file).name}:{line}"

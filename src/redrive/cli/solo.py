"""The isolated child process of an embedded worker, which runs jobs suspected of crashing that worker.

Started as ``python -m redrive.cli.solo FD``. The parent sends the application's location, the ledger URL and the
settings over the descriptor, which keeps them out of the process list. The child reads the parent's configuration, and
stops when the parent exits and the descriptor closes.
"""

import importlib
import importlib.util
import json
import os
import sys
from pathlib import Path
from types import ModuleType
from typing import Any, Final

from redrive.config.settings import Settings, load, use_settings
from redrive.domain.breaker import BreakerRules
from redrive.errors import ConfigError, RedriveError
from redrive.ledger import opening
from redrive.runtime.isolation import mark_as_child
from redrive.runtime.parent_check import check_parent
from redrive.runtime.runner import run
from redrive.runtime.supervisor import stop_with_parent
from redrive.runtime.template_process import is_template
from redrive.worker.settings import WorkerSettings
lazy from redrive.app import Redrive
lazy from redrive.runtime.internals import AppInternals

_SCRIPT_MODULE: Final = "__redrive_main__"
"""Module name for the parent's script. It must not be ``__main__`` or collide with a real module."""


def main(fd: int) -> int:
    """Run a worker's child process, which attempts deliveries in isolation, and return its exit code.

    The code is 2 if the child cannot run the parent's application.
    """
    startup_message = _read_startup_message(fd)
    if startup_message is None:
        return 0
    settings = WorkerSettings(
        **{**startup_message["worker"], "breaker": BreakerRules(**startup_message["worker"]["breaker"])}
    )
    if not is_template():
        stop_with_parent(fd, lambda: settings.drain_s)
    mark_as_child(json.dumps(startup_message).encode() + b"\n")
    try:
        directory = startup_message["settings_directory"]
        with use_settings(Settings() if directory is None else load(cwd=Path(directory), resolve=())):
            app = _load_application(startup_message)
            app.worker_settings = settings
            run(AppInternals(app), burst=True, linger=startup_message["idle_s"], solo=fd, owned=True)
    except (RedriveError, ImportError) as exc:
        sys.stderr.write(f"redrive: {exc}\n")
        return 2
    app.close()
    return 0


def _read_startup_message(fd: int) -> dict[str, Any] | None:
    """Read the parent's startup message, one line of JSON. Return None if the parent has exited."""
    received = b""
    while not received.endswith(b"\n"):
        if not (chunk := os.read(fd, 65536)):
            return None
        received += chunk
    startup_message: dict[str, Any] = json.loads(received)
    return startup_message


def _load_application(startup_message: dict[str, Any]) -> Any:
    """Load the parent's application with the parent's ledger. Raise :class:`ConfigError` if it is not the same."""
    sys.path[:] = startup_message["path"]
    app: Any = _import_once(startup_message["module"], startup_message["file"])
    for module, file in startup_message["homes"]:
        _import_once(module, file)
    for part in startup_message["name"].split("."):
        app = getattr(app, part, None)
    import_path = f"{startup_message['module'] or startup_message['file']}:{startup_message['name']}"
    if not isinstance(app, Redrive):
        raise ConfigError(f"{import_path} is a {type(app).__name__}, not a Redrive", param="solo_app")
    internals = AppInternals(app)
    internals.import_lazy_modules(startup_message["module"] or _SCRIPT_MODULE)
    internals.keep_settings()  # the parent has checked them, and sends its own ledger and worker settings
    internals.register_policies()
    check_parent(internals, adopts_ledger=True)
    for name, versions in startup_message["routes"]:
        job = internals.job_handlers.get(name)
        if job is None or not job.envelope_versions.issuperset(versions):
            raise ConfigError(
                f"importing {import_path} registers no handler {name!r} that decodes versions {versions}",
                param="solo_app",
            )
    app.close()
    if startup_message["needs_binding"] and opening.get_url_source(startup_message["ledger"]) is None:
        raise ConfigError(
            f"importing {import_path} does not bind the worker's engine, whose do_connect listeners the ledger needs",
            param="solo_app",
            hint="set WorkerSettings(solo_app=...) to a module that calls the application's factory",
        )
    # An engine that the import has bound may be on another server than the parent's.
    source = opening.get_url_source(app.url) if internals.bound_engine is None else None
    if startup_message["has_url_source"] and source:
        opening.set_url_source(startup_message["ledger"], source)  # the password in the parent's URL may have expired
    app.url, app.environment = startup_message["ledger"], startup_message["environment"]
    app.max_payload_bytes = startup_message["max_payload_bytes"]
    return app


def _import_once(module: str | None, file: str | None) -> ModuleType | None:
    """Import a module by name, or the parent's script by path, at most once."""
    if module is not None:
        return importlib.import_module(module)
    if file is None or _SCRIPT_MODULE in sys.modules:
        return sys.modules.get(_SCRIPT_MODULE)
    spec = importlib.util.spec_from_file_location(_SCRIPT_MODULE, file)
    if spec is None or spec.loader is None:
        raise ConfigError(f"{file} cannot be imported", param="solo_app")
    script_module = importlib.util.module_from_spec(spec)
    sys.modules[_SCRIPT_MODULE] = script_module
    spec.loader.exec_module(script_module)
    return script_module


if __name__ == "__main__":
    sys.exit(main(int(sys.argv[1])))

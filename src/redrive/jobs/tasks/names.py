"""Default task names, which must be the same in producers and workers."""

import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

from redrive.domain.values import check_slug
from redrive.errors import ConfigError, InvalidInput


def default_name(function: Callable[..., Any]) -> str:
    """Return ``module.function``. A main script has the module name under which a worker would import it."""
    name = f"{_import_name(function.__module__)}.{function.__name__}"
    try:
        return check_slug(name, "name")
    except InvalidInput:
        raise ConfigError(
            f"{name!r} is not a valid task name", param="name", hint='use @app.task(name="...")'
        ) from None


def _import_name(name: str) -> str:
    if name not in ("__main__", "__mp_main__"):
        return name
    module = sys.modules.get(name)
    if (spec := getattr(module, "__spec__", None)) and spec.name != name:  # python -m
        return str(spec.name)
    file = Path(getattr(module, "__file__", None) or "").absolute()
    if not file.is_file():  # an interactive session
        return "__main__"
    parts = [file.stem]
    for folder in file.parents:
        if not (folder / "__init__.py").exists():
            break
        parts.append(folder.name)
    return ".".join(reversed(parts))

"""Restarts a worker when source files change. This process never imports the application, so it survives errors."""

import contextlib
import os
import subprocess
from collections.abc import Callable, Generator, Mapping, Sequence
from importlib.util import cache_from_source
from pathlib import Path
from typing import Final

from redrive.errors import ConfigError
from redrive.runtime.stop_signals import EXIT_INTERRUPTED, stop_signals

_TICK_MS: Final = 100
_IGNORED_DIRS: Final = frozenset({"site-packages", "node_modules"})
Command = Callable[[int], Sequence[str]]


class _ReloadableWorker:
    """A worker that drains when its pipe closes, which also happens if this process is killed."""

    def __init__(self, command: Command, environment: Mapping[str, str]) -> None:
        """Start a worker process that inherits a pipe's read end. Closing ``self.pipe`` shuts it down gracefully."""
        reader, writer = os.pipe()
        self.pipe = os.fdopen(writer, "wb")
        try:
            # Use a new session, so that Ctrl-C reaches only this process.
            self.process = subprocess.Popen(  # noqa: S603
                command(reader), pass_fds=(reader,), env={**os.environ, **environment}, start_new_session=True
            )
        finally:
            os.close(reader)


def run_with_reload(
    command: Command, config: str | None, report: Callable[[str], None], environment: Mapping[str, str] | None = None
) -> int:
    """Run a worker until SIGTERM or SIGINT, draining and replacing it after each change. Return the exit status.

    ``command``, ``report`` and ``environment`` are as for the supervisor. ``config`` is another file to watch.
    """
    with (
        stop_signals() as signals,
        contextlib.closing(_watch_changes(Path(config or "redrive.toml").resolve())) as changes,
    ):
        next(changes)  # start watching before the worker reads any file
        report(f"watching {Path.cwd()} for changes")
        child: _ReloadableWorker | None = _ReloadableWorker(command, environment or {})
        is_outdated = False
        for changed in changes:
            if changed and not signals.received:
                report(f"{os.path.relpath(min(changed))} changed; reloading after running attempts finish")
                is_outdated = True
            if child is not None:
                if signals.is_forced:
                    child.process.kill()
                if is_outdated or signals.received:
                    child.pipe.close()
                if (status := child.process.poll()) is None:
                    continue
                if not child.pipe.closed:
                    report(f"the worker exited with status {status}; it restarts when a file changes")
                    child.pipe.close()
                child = None
            if signals.received:
                break
            if is_outdated:
                child, is_outdated = _ReloadableWorker(command, environment or {}), False
    return EXIT_INTERRUPTED if signals.is_forced else 0


def _watch_changes(config: Path) -> Generator[set[str]]:
    """Yield the changed Python and configuration files, or an empty set, several times a second."""
    try:
        import watchfiles
    except ImportError:
        hint = 'pip install "redrive[reload]"'
        raise ConfigError("--reload needs the watchfiles package", param="reload", hint=hint) from None
    root = Path.cwd()
    paths = [root] if config.is_relative_to(root) else [root, config.parent]
    # Filter here, because watchfiles does not yield while an ignored file, such as the ledger, keeps changing.
    for events in watchfiles.watch(
        *paths,
        watch_filter=None,
        debounce=3 * _TICK_MS,
        rust_timeout=_TICK_MS,
        yield_on_timeout=True,
        ignore_permission_denied=True,
    ):
        changed = {path for _, path in events if Path(path) == config or _is_source(Path(path), root)}
        for path in changed:
            # Cached bytecode still looks valid after an edit within the same second that keeps the file's size.
            with contextlib.suppress(OSError):
                Path(cache_from_source(path)).unlink()
        yield changed


def _is_source(path: Path, root: Path) -> bool:
    if path.suffix != ".py" or not path.is_relative_to(root):
        return path == root / "pyproject.toml"
    return not any(part.startswith(".") or part in _IGNORED_DIRS for part in path.relative_to(root).parts)

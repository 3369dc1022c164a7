"""New SQLite ledgers, as copies of one that was made before."""

from __future__ import annotations

from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

from redrive.ledger.opening import create


def new_ledger(path: Path, environment: str, now: int) -> None:
    """What ``create`` makes at ``now``, microseconds UTC, in a hundredth of the time."""
    path.write_bytes(_template_bytes(environment, now))


@cache
def _template_bytes(environment: str, now: int) -> bytes:
    with TemporaryDirectory() as folder:
        path = Path(folder) / "ledger.db"
        create(f"sqlite:///{path}", environment, lambda: now)
        assert [file.name for file in path.parent.iterdir()] == [path.name]
        return path.read_bytes()

"""A shop whose application writes while a sweep's batch runs."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa
from tests.support.cleanup_rig import Shop
from tests.support.cli_rig import ok
from tests.support.waiting import until

HOLDS = {"table": "legal_hold", "object": "note_id", "tenant": "tenant_id", "released": "released_at"}
NOTES: dict[str, Any] = {"table": "note", "tenant": "tenant_id", "age": "created_at", "keep": "180d", "holds": HOLDS}
NOTES |= {"timezone": "UTC", "max_share": "100%"}


@pytest.fixture
def shop(database: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Shop]:
    """On PostgreSQL: on SQLite none of this can happen, since whoever writes is alone."""
    monkeypatch.chdir(tmp_path)
    postgres_shop = Shop(database, tmp_path)
    ok("init")
    ok("sweep", "install")
    yield postgres_shop
    postgres_shop.engine.dispose()


@contextmanager
def uncommitted_change(shop: Shop, change: sa.Executable) -> Iterator[None]:
    """Commit a change only once a worker waits for it, and let that worker finish the sweep."""
    with shop.engine.connect() as db:
        db.execute(change)
        # Unlike a burst, this retries a batch whose lock timeout expires before the observer has looked.
        worker = threading.Thread(target=ok, args=("worker", "--until-idle"))
        worker.start()
        waits = sa.text("SELECT count(*) FROM pg_locks WHERE NOT granted")
        with shop.engine.connect() as observer:
            until(lambda: observer.execute(waits).scalar_one() or not worker.is_alive())
            assert worker.is_alive(), "the worker did not wait for the change"
            yield
        db.commit()
        worker.join()


def partition_notes(shop: Shop) -> None:
    """Make ``note`` a partitioned table, in which batches find their rows again by key instead of by ``ctid``."""
    shop.do(
        "ALTER TABLE note RENAME TO first_notes",
        "CREATE TABLE note (LIKE first_notes INCLUDING ALL) PARTITION BY RANGE (id)",
        "ALTER TABLE note ATTACH PARTITION first_notes DEFAULT",
    )
    ok("sweep", "install")

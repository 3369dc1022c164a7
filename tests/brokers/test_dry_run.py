"""Dry runs of the commands that change a broker."""

from pathlib import Path

import pytest
from tests.support.cli_rig import ok
from tests.support.raw_sql import dump
from tests.support.source_rig import Source


@pytest.mark.full_except("redis-stream")
@pytest.mark.parametrize("kind", ["redis-stream", "sqs", "rabbitmq"])
def test_dry_run_of_queue_setup_lists_the_missing_parts_and_creates_none(
    kind: str, request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    Source(kind, request).configure()
    ok("init")
    setup = ("queue", "setup", "orders", "-o", "json")
    changes, created = ok(*setup, "--dry-run").json["changes"], ok(*setup).json["created"]
    assert len(changes) == len(created) > 0
    assert ok(*setup, "--dry-run").json["changes"] == []
    if kind != "redis-stream":
        before = dump("sqlite:///redrive.db")
        ok("dead", "import", "orders", "--dry-run")
        assert dump("sqlite:///redrive.db") == before

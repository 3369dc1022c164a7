"""The Node.js example, as a user runs it: npm install, node enqueue.mjs."""

from __future__ import annotations

import hashlib
import json
import os
import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import Any

import psycopg
import pytest
from tests.support.services.needs import required
from tests.support.wording import mentions

from redrive import Conflict, Policy, Redrive

ROOT = Path(__file__).resolve().parents[2]
EXAMPLE = ROOT / "examples" / "node"
INSTALL_S, RUN_S = 300, 120


@pytest.fixture(scope="module")
def example() -> Path:
    """The example with its package, in a folder that later runs find again. A missing Node.js fails."""
    npm, manifests = required("npm"), [EXAMPLE / "package.json", EXAMPLE / "package-lock.json"]
    digest = hashlib.sha256(b"".join(file.read_bytes() for file in manifests))
    folder = ROOT / "build" / f"node-example-{digest.hexdigest()[:12]}"
    if not folder.exists():
        folder.parent.mkdir(exist_ok=True)
        with tempfile.TemporaryDirectory(dir=folder.parent) as temporary:
            staging = Path(temporary) / "made"
            staging.mkdir()
            for file in manifests:
                shutil.copy(file, staging)
            command = [str(npm), "ci", "--no-audit", "--no-fund", "--ignore-scripts"]
            process = subprocess.run(
                command, cwd=staging, capture_output=True, text=True, timeout=INSTALL_S, check=False
            )
            assert process.returncode == 0, process.stderr[-2000:]
            if not folder.exists():  # another run may have been quicker
                staging.rename(folder)
    shutil.copy(EXAMPLE / "enqueue.mjs", folder)
    return folder


def run(
    example: Path, database: str, *arguments: str, program: str = "enqueue.mjs"
) -> subprocess.CompletedProcess[str]:
    environment = {"PATH": os.environ["PATH"], "DATABASE_URL": database}
    command = [str(required("Node.js")), program, *arguments]
    return subprocess.run(
        command, cwd=example, env=environment, capture_output=True, text=True, timeout=RUN_S, check=False
    )


def decisions(process: subprocess.CompletedProcess[str]) -> tuple[bool, list[str], Any]:
    assert (process.returncode, process.stderr) == (0, "")
    output = json.loads(process.stdout)
    return output["committed"], [row["decided"] for row in (output["job"], output["event"], *output["batch"])], output


@pytest.mark.full
@pytest.mark.promise("sql-node-example")
def test_node_example_enqueues_jobs_idempotently_through_sql(example: Path, database: str) -> None:
    with Redrive(database) as app:
        app.init()
        committed, decided, first = decisions(run(example, database, "1001", "129.5"))
        assert (committed, decided) == (True, ["created"] * 4)
        committed, decided, second = decisions(run(example, database, "1001", "129.5"))
        assert (committed, decided) == (True, ["duplicate"] * 4)
        assert [second["job"]["delivery_id"], second["event"]["event_id"]] == [
            first["job"]["delivery_id"],
            first["event"]["event_id"],
        ]
        committed, decided, _ = decisions(run(example, database, "1001", "130"))
        assert (committed, decided) == (False, ["conflict", "conflict", "duplicate", "duplicate"])

        # Python names the same work alike.
        payload = {"order": 1001, "amount": 129.5}
        options = {"key": ("order", 1001), "tenant": "acme", "policy": Policy(), "allow_unknown": True}
        job = app.enqueue("invoice", payload, **options)  # type: ignore[arg-type]
        assert (job.delivery_id, job.created) == (first["job"]["delivery_id"], False)
        event = app.publish("order.paid", payload, event_id="order-1001-paid", tenant="acme")
        assert (event.event_id, event.created) == (first["event"]["event_id"], False)
        with pytest.raises(Conflict):
            app.enqueue("invoice", {}, **options)  # type: ignore[arg-type]
        with psycopg.connect(database) as conn:
            assert conn.execute("SELECT id, amount::text FROM orders").fetchall() == [(1001, "129.5")]
            assert conn.execute("SELECT handler, max_attempts FROM redrive.delivery ORDER BY seq").fetchall() == [
                ("invoice", 5),
                ("pack", 24),
                ("ship", 24),
            ]


@pytest.mark.promise("sql-node-example")
def test_node_example_errors_are_actionable(example: Path, database: str) -> None:
    with Redrive(database) as app:
        app.init()
    process = run(example, database, "0.5")
    assert process.returncode == 1
    assert process.stdout == ""
    assert "invalid input syntax for type bigint" in process.stderr
    source = (example / "enqueue.mjs").read_text()
    (example / "wrong.mjs").write_text(source.replace("'order.paid'", "'order paid'"))
    process = run(example, database, "1", program="wrong.mjs")
    assert process.returncode == 1
    message, hint = process.stderr.splitlines()
    assert mentions(message, "redrive: event_type", "ASCII", at_start=True)
    assert "order.paid" in hint
    with psycopg.connect(database) as conn:
        assert conn.execute("SELECT count(*) FROM orders").fetchone() == (0,)

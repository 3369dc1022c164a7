"""The TypeScript example: a client generated from the OpenAPI file passes its type check, and works."""

import hashlib
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest
from tests.support.console_rig import console_rig
from tests.support.services.needs import required

from redrive.api import Api
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role

pytestmark = pytest.mark.real_migrations

ROOT = Path(__file__).resolve().parents[2]
EXAMPLE = ROOT / "examples" / "typescript"
INSTALL_S, RUN_S = 300, 180


def npm(folder: Path, *arguments: str, **environment: str) -> subprocess.CompletedProcess[str]:
    command = [str(required("npm")), *arguments]
    env = {**os.environ, **environment}
    return subprocess.run(command, cwd=folder, env=env, capture_output=True, text=True, timeout=INSTALL_S, check=False)


@pytest.fixture(scope="module")
def example() -> Path:
    """The example with its packages, in a folder that later runs find again."""
    manifests = [EXAMPLE / "package.json", EXAMPLE / "package-lock.json"]
    digest = hashlib.sha256(b"".join(file.read_bytes() for file in manifests))
    folder = ROOT / "build" / f"typescript-example-{digest.hexdigest()[:12]}"
    if not folder.exists():
        folder.parent.mkdir(exist_ok=True)
        with tempfile.TemporaryDirectory(dir=folder.parent) as temporary:
            staging = Path(temporary) / "made"
            staging.mkdir()
            for file in manifests:
                shutil.copy(file, staging)
            process = npm(staging, "ci", "--no-audit", "--no-fund", "--ignore-scripts")
            assert process.returncode == 0, process.stderr[-2000:]
            if not folder.exists():  # another run may have been quicker
                staging.rename(folder)
    process = npm(folder, "run", "--silent", "client")
    assert process.returncode == 0, process.stdout + process.stderr
    return folder


@pytest.mark.slow
@pytest.mark.promise("api-typescript")
def test_a_generated_client_passes_its_type_check_and_works(example: Path, tmp_path: Path) -> None:
    shutil.copy(EXAMPLE / "shop.ts", example)
    built = npm(example, "run", "--silent", "build")
    assert built.returncode == 0, built.stdout + built.stderr
    with console_rig(tmp_path / "l.db") as scenario:
        scenario.destination("hooks", "default")
        server = AsgiServer(Api(scenario.app), "127.0.0.1", 0, only=True)
        token = scenario.token("shop", Role.OPERATOR)
        outputs = []
        for _ in range(2):
            environment = {"PATH": os.environ["PATH"], "REDRIVE_URL": server.address, "REDRIVE_TOKEN": token}
            command = [str(required("Node.js")), "build/shop.js", "A-1"]
            process = subprocess.run(
                command, cwd=example, env=environment, capture_output=True, text=True, timeout=RUN_S, check=False
            )
            assert process.returncode == 0, process.stderr
            outputs.append(process.stdout)
        server.close()
    assert outputs == ["published 1\nwaiting 0 of 1\n", "published before 1\nwaiting 0 of 1\n"]


@pytest.mark.full
def test_type_check_rejects_an_invalid_request_field(example: Path) -> None:
    broken_source = (EXAMPLE / "shop.ts").read_text("utf-8").replace("event_type:", "type:")
    (example / "shop.ts").write_text(broken_source, "utf-8")
    process = npm(example, "run", "--silent", "build")
    assert process.returncode != 0
    assert "event_type" in process.stdout

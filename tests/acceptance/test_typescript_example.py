"""The TypeScript example: a client generated from the OpenAPI file passes its type check, and works."""

from __future__ import annotations

import hashlib
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest
from tests.acceptance.console_rig import night
from tests.services.needs import required

from redrive.api import Api
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role

ROOT = Path(__file__).resolve().parents[2]
EXAMPLE = ROOT / "examples" / "typescript"
INSTALL_S, RUN_S = 180, 60


def npm(folder: Path, *arguments: str, **environment: str) -> subprocess.CompletedProcess[str]:
    command = [str(required("npm")), *arguments]
    env = {**os.environ, **environment}
    return subprocess.run(command, cwd=folder, env=env, capture_output=True, text=True, timeout=INSTALL_S, check=False)


@pytest.fixture(scope="module")
def example() -> Path:
    """The example with its packages, in a folder that later runs find again."""
    described = [EXAMPLE / "package.json", EXAMPLE / "package-lock.json"]
    digest = hashlib.sha256(b"".join(file.read_bytes() for file in described))
    folder = ROOT / "build" / f"typescript-example-{digest.hexdigest()[:12]}"
    if not folder.exists():
        folder.parent.mkdir(exist_ok=True)
        with tempfile.TemporaryDirectory(dir=folder.parent) as temporary:
            made = Path(temporary) / "made"
            made.mkdir()
            for file in described:
                shutil.copy(file, made)
            done = npm(made, "ci", "--no-audit", "--no-fund", "--ignore-scripts")
            assert done.returncode == 0, done.stderr[-2000:]
            if not folder.exists():  # another run may have been quicker
                made.rename(folder)
    done = npm(folder, "run", "--silent", "client")
    assert done.returncode == 0, done.stdout + done.stderr
    return folder


@pytest.mark.promise("api-typescript")
def test_a_generated_client_passes_its_type_check_and_works(example: Path, tmp_path: Path) -> None:
    shutil.copy(EXAMPLE / "shop.ts", example)
    built = npm(example, "run", "--silent", "build")
    assert built.returncode == 0, built.stdout + built.stderr
    with night(tmp_path / "l.db") as here:
        here.destination("hooks", "default")
        server = AsgiServer(Api(here.app), "127.0.0.1", 0, only=True)
        token = here.token("shop", Role.OPERATOR)
        said = []
        for _ in range(2):
            environment = {"PATH": os.environ["PATH"], "REDRIVE_URL": server.address, "REDRIVE_TOKEN": token}
            command = [str(required("Node.js")), "build/shop.js", "A-1"]
            done = subprocess.run(
                command, cwd=example, env=environment, capture_output=True, text=True, timeout=RUN_S, check=False
            )
            assert done.returncode == 0, done.stderr
            said.append(done.stdout)
        server.close()
    assert said == ["published 1\nwaiting 0 of 1\n", "published before 1\nwaiting 0 of 1\n"]


@pytest.mark.full
def test_the_type_check_refuses_what_the_api_would(example: Path) -> None:
    wrong = (EXAMPLE / "shop.ts").read_text("utf-8").replace("event_type:", "type:")
    (example / "shop.ts").write_text(wrong, "utf-8")
    done = npm(example, "run", "--silent", "build")
    assert done.returncode != 0
    assert "event_type" in done.stdout

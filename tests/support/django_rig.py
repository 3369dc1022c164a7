"""Runs a copy of the Django project in ``django_project``."""

import json
import re
import subprocess
import sys
import tempfile
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from tests.support.cli_rig import environment


@dataclass
class Project:
    folder: Path
    database: dict[str, object] = field(default_factory=dict)
    settings: dict[str, object] = field(default_factory=dict)

    def start(self, *arguments: str, temporary: str | None = None, **options: Any) -> subprocess.Popen[str]:
        """Start manage.py from another directory."""
        (elsewhere := self.folder / "tmp").mkdir(exist_ok=True)
        variables = {"SHOP_DATABASE": json.dumps(self.database), "SHOP_REDRIVE": json.dumps(self.settings)}
        return subprocess.Popen(
            [sys.executable, str(self.folder / "manage.py"), *arguments],
            cwd=elsewhere,
            env=environment(TMPDIR=temporary or str(elsewhere), **variables),
            text=True,
            **options,
        )

    def manage(self, *arguments: str, status: int = 0) -> str:
        """Run manage.py, and return its output."""
        with (
            tempfile.TemporaryDirectory() as temporary,  # pytest's paths are too long for forkserver's socket
            self.start(*arguments, temporary=temporary, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process,
        ):
            try:
                output = "".join(process.communicate(timeout=300))
            finally:
                process.kill()
            leftovers = [*Path(temporary).iterdir(), *(self.folder / "tmp").iterdir()]
        assert process.returncode == status, output
        assert not leftovers, "temporary files were left behind"
        return output

    def shell(self, code: str) -> str:
        return self.manage("shell", "-v0", "-c", code).strip()

    def test(self, *arguments: str) -> None:
        assert re.search(r"Ran [1-9]\d* tests? .*\n\nOK\n", self.manage("test", "--noinput", *arguments))

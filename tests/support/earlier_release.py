"""Runs commands with the source of an earlier release."""

import subprocess
import sys

from tests.compatibility import record
from tests.support.cli_rig import command, environment


class Release:
    """The command line of an earlier release, run from its own source."""

    def __init__(self, version, url, folder):
        record.extract(record.commits()[version], folder / "source")
        self._options = {"cwd": folder, "env": environment(PYTHONPATH=str(folder / "source/src"), REDRIVE_LEDGER=url)}

    def run(self, *arguments):
        return subprocess.check_output(command(*arguments), timeout=120, **self._options)

    def python(self, program):
        subprocess.run([sys.executable, "-c", program], check=True, timeout=120, **self._options)

    def start(self, *arguments):
        return subprocess.Popen(command(*arguments), **self._options)

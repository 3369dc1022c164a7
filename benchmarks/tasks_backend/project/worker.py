"""Runs ``python -m MODULE ARGUMENTS`` once every worker process has loaded the project, so that they start together.

Usage: ``worker.py PROCESSES MODULE ARGUMENTS``
"""

import runpy
import sys
import time
from importlib import import_module
from pathlib import Path

import django

from benchmarks.saas.workers import READY_FILE, load_options

if __name__ == "__main__":
    processes, module = int(sys.argv.pop(1)), sys.argv.pop(1)
    django.setup()
    import_module(f"{__package__}.tasks")
    load_options()  # reports this process as ready
    while Path(READY_FILE).stat().st_size < processes:
        time.sleep(0.02)
    runpy.run_module(module, run_name="__main__")

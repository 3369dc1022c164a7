"""The time for which legal holds wait while a new worker archives one project with 52 cascading tables.

As a program, it prints the figures of the redrive on ``PYTHONPATH`` as JSON. The argument is the database's URL.
"""

import json
import logging
import subprocess
import sys

import psycopg
from tests.sweeps.guard_recorder import record_guarded_transactions
from tests.sweeps.projects import CHILDREN_PER_PROJECT, PROJECT_POLICIES, create_project_schema

import redrive
from benchmarks.scenario import Context, Figures, RunFailed
from benchmarks.support.versions import prepare_sources
from benchmarks.support.worker_command import TIMEOUT_S, environment
from redrive import Redrive, WorkerSettings

BASELINE = "fa439534"


def measure(context: Context, version: str) -> Figures:
    source = prepare_sources(BASELINE, context.folder)[version]
    with context.database(context.template("projects", lambda url: create_project_schema(url, 1, live=20))) as url:
        command, env = [sys.executable, "-m", __name__, url], environment(PYTHONPATH=source.python_path)
        figures: Figures = json.loads(subprocess.check_output(command, env=env, cwd=context.folder, timeout=TIMEOUT_S))
        with psycopg.connect(url) as conn:
            ((archived,),) = conn.execute("SELECT count(deleted_from) FROM redrive_cleanup.redrive_archive_row")
    source.check_imported(figures["module"])
    if archived != 1 + CHILDREN_PER_PROJECT:
        raise RunFailed(f"{archived} rows were archived instead of a project and its {CHILDREN_PER_PROJECT} children")
    return figures


def main(url: str) -> None:
    with Redrive(url, cleanup=PROJECT_POLICIES) as app:
        app.init()
        app.sweeps.install()
        app.sweeps.run("projects")
    with (  # a new application has compiled nothing
        record_guarded_transactions() as batches,
        Redrive(url, cleanup=PROJECT_POLICIES, worker=WorkerSettings(slots=1)) as app,
    ):
        app.run(burst=True)
    batch = max(batches, key=lambda batch: batch.seconds)
    sizes = {"statements": len(batch.statements), "sql_bytes": sum(map(len, batch.statements))}
    print(json.dumps({"module": redrive.__file__, "wait_ms": batch.seconds * 1e3, **sizes}))


if __name__ == "__main__":
    logging.disable()
    main(sys.argv[1])

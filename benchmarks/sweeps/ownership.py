"""The CPU time of a batch that archives 12 invoices, which inherit legal holds by 32 paths.

As a program, it prints the figures of the redrive on ``PYTHONPATH`` as JSON. The argument is the database's URL.
"""

import json
import logging
import os
import subprocess
import sys
from datetime import UTC, datetime

import psycopg
from tests.sweeps.billing import EXPIRED_PER_ORGANIZATION, billing_policies, create_billing_schema

import redrive
from benchmarks.scenario import Context, Figures, RunFailed
from benchmarks.support.measure import Meter
from benchmarks.support.versions import prepare_sources
from benchmarks.support.worker_command import TIMEOUT_S, environment
from redrive import Redrive, WorkerSettings

BASELINE = "13a99361"
ORGANIZATIONS = 30
_WARM_UP = """
UPDATE invoices SET created_at = '2000-01-01' WHERE created_at < '2011-01-01' AND organization_id = uuid_of(0)
"""


def measure(context: Context, version: str) -> Figures:
    source = prepare_sources(BASELINE, context.folder)[version]
    organizations = context.scaled(ORGANIZATIONS, minimum=3)
    with context.database(context.template("billing", lambda url: create_billing_schema(url, organizations))) as url:
        command, env = [sys.executable, "-m", __name__, url], environment(PYTHONPATH=source.python_path)
        figures: Figures = json.loads(subprocess.check_output(command, env=env, cwd=context.folder, timeout=TIMEOUT_S))
    source.check_imported(figures["module"])
    if figures["deleted"] != (organizations - 1) * EXPIRED_PER_ORGANIZATION:
        raise RunFailed(f"{figures['deleted']} invoices of {organizations - 1} organizations were deleted")
    return figures


def main(url: str) -> None:
    """Sweep one organization to load modules and compile statements, and then measure the sweep of the others."""
    with (
        Redrive(url, cleanup=billing_policies(), worker=WorkerSettings(slots=1)) as app,
        psycopg.connect(url, autocommit=True) as conn,
        Meter(url, [os.getpid()]) as meter,
    ):
        app.init()
        app.sweeps.install()
        conn.execute(_WARM_UP)
        app.sweeps.run("invoices", datetime(2010, 1, 1, tzinfo=UTC))
        app.run(burst=True)
        sweep = app.sweeps.run("invoices").id
        meter.start()
        app.run(burst=True)
        cost = meter.stop()
        receipts = "SELECT count(*), sum(deleted) FROM redrive_cleanup.redrive_receipt WHERE sweep = %s"
        ((batches, deleted),) = conn.execute(receipts, [sweep])
    cpu_ms = (cost.worker_cpu_s + cost.server_cpu_s) / batches * 1e3
    print(json.dumps({"module": redrive.__file__, "deleted": int(deleted), "cpu_ms": cpu_ms, **cost.per_item(batches)}))


if __name__ == "__main__":
    logging.disable()
    main(sys.argv[1])

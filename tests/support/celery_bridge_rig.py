"""A Celery application that runs on a ledger, with its worker's threads in the test's process."""

import asyncio
import contextlib
import logging
from functools import partial
from unittest import mock

from celery import Celery
from tests.support.reads_support import ledger_location, opened

from redrive import Redrive
from redrive.contrib.celery import run_on
from redrive.domain.identity import to_text
from redrive.domain.units import SECOND
from redrive.ledger.tables.celery_states import find_task


class BridgeRig:
    """Define tasks with ``rig.task``, send them, and call ``rig.work()``."""

    def __init__(self, harness, app, **options):
        self.harness, self.app = harness, app
        self.celery = Celery("shop", set_as_current=False, fixups=[])
        self.celery.conf.result_backend = "redis://"
        self.calls = []
        run_on(self.celery, app, **{"threads": True, **options})

    def task(self, function=None, **options):
        def register(function):
            function.__name__ = function.__name__.strip("<>").replace("lambda", "task")  # Celery compiles the name
            return self.celery.task(function, **{"name": function.__name__, "shared": False, "lazy": False, **options})

        return register if function is None else register(function)

    def work(self, after_s=0):
        """Let time pass, and then run every job that is due."""
        self.harness.pass_time(round((after_s + 1) * SECOND))
        asyncio.run(self.app.work(burst=True))

    def job(self, result):
        """Return the latest job of an ``AsyncResult``, or None."""
        job, _ = self.app.ledger.read_sync(lambda tx: find_task(tx, result.id))
        return job and self.app.operations.show(to_text("dlv", bytes(job.delivery_id)))

    def rows(self, query):
        """Run a query in which ``@`` precedes each table's name."""
        return self.app.ledger.read_sync(
            lambda tx: tx.rows(query.replace("@", "{schema}." if tx.dialect == "postgres" else ""))
        )

    def job_count(self, handler):
        return self.rows("SELECT handler FROM @delivery").count((handler,))


def _tick(harness):
    """Advance a little with each reading, because PostgreSQL gives successive claims successive times."""
    harness.pass_time(10)
    return harness.clock()


@contextlib.contextmanager
def _celery_loggers_enabled():
    """Undo the logging set-up of earlier tests in this process, so that Celery's records reach ``caplog``."""
    with contextlib.ExitStack() as patches:
        for name in [name for name in logging.root.manager.loggerDict if name.partition(".")[0] == "celery"]:
            logger = logging.getLogger(name)
            patches.enter_context(mock.patch.multiple(logger, disabled=False, propagate=True, level=logging.NOTSET))
        yield


@contextlib.contextmanager
def bridge_rig(request, tmp_path, *, app_options=None, **options):
    """Yield a rig on the ledger that ``request.param``, one of ``LEDGERS``, names. ``options`` go to ``run_on``."""
    with (
        _celery_loggers_enabled(),
        opened(ledger_location(request, tmp_path)) as harness,
        Redrive(harness.url, environment="test", clock=partial(_tick, harness), **(app_options or {})) as app,
    ):
        yield BridgeRig(harness, app, **options)
        harness.pass_time(SECOND)
        problems = app.operations.verify().problems
        assert not problems, problems

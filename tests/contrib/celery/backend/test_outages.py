"""Sending while the ledger is unavailable."""

import socket

import pytest
from celery import Celery, chord, group
from celery.exceptions import OperationalError
from tests.support.celery_bridge_tasks import do_nothing

from redrive import Redrive
from redrive.contrib.celery import run_on
from redrive.errors import LedgerUnavailable


@pytest.mark.slow
def test_failed_send_raises_celerys_operational_error():
    with socket.socket() as closed_port:
        closed_port.bind(("127.0.0.1", 0))
        celery = Celery("shop", set_as_current=False, fixups=[])
        run_on(celery, Redrive(f"postgresql://shop@127.0.0.1:{closed_port.getsockname()[1]}/shop"))
        step = celery.task(do_nothing, name="step", shared=False).si()

        for workflow in (step, group([step], app=celery), chord([step, step], step, app=celery)):
            with pytest.raises(OperationalError) as failure:
                workflow.delay()
            assert isinstance(failure.value, LedgerUnavailable)

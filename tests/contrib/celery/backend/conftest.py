"""Fixtures for Celery applications that run on the ledger."""

import pytest
from tests.support.celery_bridge_rig import bridge_rig
from tests.support.reads_support import LEDGERS


@pytest.fixture(params=LEDGERS)
def rig(request, tmp_path):
    with bridge_rig(request, tmp_path) as bridge:
        yield bridge

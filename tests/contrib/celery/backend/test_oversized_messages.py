"""Oversized Celery messages are refused before they are expanded or parsed."""

import pytest
from tests.support.celery_chords import define_tasks

from redrive import PayloadTooLarge

pytestmark = [pytest.mark.slow, pytest.mark.full_except("sqlite")]


def test_oversized_arguments_are_refused(rig):
    echo, _, _ = define_tasks(rig)
    rig.app.max_payload_bytes = 2000
    shared = []
    for _ in range(40):
        shared = [shared, shared]
    for value in (shared, [0] * 5000):
        with pytest.raises(PayloadTooLarge, match="at least"):
            echo.delay(value)

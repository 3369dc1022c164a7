"""Worker settings for jobs that share a test's database connection."""

import contextlib
from collections.abc import Iterator
from dataclasses import replace
from unittest.mock import patch

lazy from redrive.app import Redrive
lazy from redrive.runtime.internals import AppInternals


@contextlib.contextmanager
def one_job_at_a_time(app: Redrive) -> Iterator[None]:
    """Make workers that start during the block run one job at a time, in this process."""
    with contextlib.ExitStack() as stack:
        stack.enter_context(patch.object(app, "_worker", replace(app._worker, slots=1, spare_slots=0, threads=None)))
        for job in AppInternals(app).job_handlers.values():  # a child process cannot share a connection
            stack.enter_context(patch.object(job, "isolate", False))
        yield

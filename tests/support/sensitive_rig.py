"""An application with a sensitive task, for tests of erasure."""

import pytest
from tests.support.fleet_support import execute

from redrive import Context, Permanent, Redrive, WorkerSettings
from redrive.testing import Clock

SECRET_KEYS = ["any text of 32 characters or more"]
_STORED = {
    "payloads": "delivery WHERE content_type LIKE '%encrypted%' AND length(payload) > 0",
    "events": "event WHERE content_type LIKE '%encrypted%' AND length(payload) > 0",
    "checkpoints": "job_checkpoint",
    "results": "(SELECT value FROM {s}job_result UNION ALL SELECT value FROM {s}batch_member) AS r "
    "WHERE value LIKE 'encrypted:%'",
    "callbacks": "batch_callback WHERE request IS NOT NULL",
}


def count_stored(url):
    """Count the ledger's sensitive data by kind, leaving out the kinds of which it has none."""
    sources = {kind: rows if rows.startswith("(") else "{s}" + rows for kind, rows in _STORED.items()}
    (counts,) = execute(url, "SELECT " + ", ".join(f"(SELECT count(*) FROM {rows})" for rows in sources.values()))
    return {kind: count for kind, count in zip(sources, counts, strict=True) if count}


class SensitiveRig:
    """The task ``issue`` saves a checkpoint and returns its argument. It fails for ``bad`` until ``is_fixed``."""

    def __init__(self, url, **options):
        self.url, self.clock, self.is_fixed = url, Clock(), False
        worker = WorkerSettings(slots=4, solo_children=0)
        self.app = Redrive(url, clock=self.clock, worker=worker, secret_keys=SECRET_KEYS, **options)
        self.app.init()

        @self.app.task(name="issue", sensitive=True)
        def issue(context: Context, token: str) -> str:
            context.checkpoint(token)
            if token == "bad" and not self.is_fixed:
                raise Permanent("rejected")
            return token

        self.issue = issue

    def run(self, after_s=0):
        self.clock.advance(after_s)
        self.app.run(burst=True)

    def stored(self):
        """Verify the ledger, and count its sensitive data."""
        problems = self.app.operations.verify().problems
        assert not problems, problems
        return count_stored(self.url)


@pytest.fixture
def rig(url):
    rig = SensitiveRig(url)
    with rig.app:
        yield rig

"""The cost and fairness of large claims on PostgreSQL, when every tenant has a limit."""

from collections import Counter
from collections.abc import Iterator
from contextlib import closing

import psycopg
import pytest
from tests.support.fair_support import JOB, LEASE, QueueHarness, tenants
from tests.support.reads_support import LedgerHarness

from redrive.domain.identity import compute_route_id
from redrive.domain.limits import GateKind

pytestmark = pytest.mark.slow

TENANTS = [f"t{number}" for number in range(300)]


@pytest.fixture
def queue(database: str) -> Iterator[QueueHarness]:
    with closing(LedgerHarness(database)) as harness:
        queue = QueueHarness(harness)
        queue.add_each({"tenant": name} for name in TENANTS * 3)
        queue.limit(GateKind.TENANT, "*", concurrency=2)
        yield queue


def test_claim_checks_the_limits_of_all_its_tenants_in_one_step(queue: QueueHarness, database: str) -> None:
    claim = (
        "SELECT count(seq) FROM redrive.reserve(%s, %s, %s, 0, 0, %s, 0, false, false" + ", '{}'" * 9 + ", NULL, NULL)"
    )
    steps = "SELECT calls FROM pg_stat_xact_user_functions WHERE funcname = 'gates_over'"
    options = f"-c redrive.now={queue.desk.now} -c track_functions=pl"
    for size in (100, 159, 161):
        with psycopg.connect(database, options=options) as conn:
            assert conn.execute(claim, [queue.desk.worker, [compute_route_id(*JOB)], size, LEASE]).fetchone() == (size,)
            assert conn.execute(steps).fetchone() == (1,)
            conn.rollback()


@pytest.mark.promise("claims-are-fair")
def test_large_claims_serve_every_tenant_once_per_round_until_its_limit_is_full(queue: QueueHarness) -> None:
    for sizes in ((100, 100, 100), (159, 141)):
        assert tenants(lease for size in sizes for lease in queue.claim(size).leases) == Counter(TENANTS)
    assert not queue.claim(100).leases

"""Jobs that handlers enqueue record their parent, which reveals re-enqueue loops."""

import itertools
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.engine_support import assert_verified, drain
from tests.support.reads_support import LEDGERS, START, ledger_location, opened

from redrive import UNIQUE, Context, JobSpec, Redrive
from redrive.ledger.queries import timeline
from redrive.tuning.doctor.loops import ANY_PAYLOAD, JobLink, find_loops
from redrive.tuning.doctor.rules import Rule

pytestmark = pytest.mark.slow


@pytest.fixture(params=LEDGERS)
def app(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Redrive]:
    clock = itertools.count(START, 100).__next__
    with (
        opened(ledger_location(request, tmp_path)) as harness,
        Redrive(harness.url, environment="test", clock=clock) as application,
    ):
        yield application
        assert_verified(application)


def enqueue_loops(app: Redrive) -> dict[str, int]:
    suspects = app.diagnose().suspects
    return {
        suspect.delivery.destination: suspect.alike
        for suspect in suspects
        if suspect.findings[0].rule is Rule.ENQUEUE_LOOP
    }


def test_timeline_and_doctor_show_two_handlers_that_enqueue_each_other_forever(app: Redrive) -> None:
    chain: list[str] = []

    @app.handler("ping")
    def ping(context: Context, payload: None) -> None:
        chain.append(context.delivery_id)
        if len(chain) < 9:
            app.enqueue("pong", key=UNIQUE)

    @app.handler("pong")
    async def pong(context: Context, payload: None) -> None:
        chain.append(context.delivery_id)
        await app.enqueue_async("ping", key=1, if_pending="keep")

    app.enqueue("ping", key=UNIQUE)
    drain(app)
    facts = [app.operations.timeline(job)[0].facts for job in chain]
    assert [entry_facts.get("parent_delivery") for entry_facts in facts] == [None, *chain[:-1]]
    assert facts[-1]["re_enqueues"] == 4
    assert enqueue_loops(app) == {"handler ping": 5}


def test_fan_out_to_child_jobs_is_not_reported_as_a_loop_and_other_tenants_cannot_see_the_parent_id(
    app: Redrive,
) -> None:
    children: list[str] = []

    @app.handler("job")
    def job(context: Context, payload: None) -> None:
        if context.tenant == "default":
            app.enqueue_many([JobSpec("job", key=UNIQUE, tenant="acme")] * 6)
        else:
            children.append(context.delivery_id)

    parent = app.enqueue("job", key=1).delivery_id
    drain(app)
    assert enqueue_loops(app) == {}
    assert parent in app.operations.timeline(children[0])[0].text
    scoped = app.ledger.read_sync(
        lambda tx: timeline.timeline(tx, timeline.resolve_seq(tx, children[0]), sees_all=False)
    )
    assert parent not in repr(scoped)


def test_enqueue_loop_with_changing_payloads_is_reported_only_for_longer_chains() -> None:
    links = [JobLink((n + 1).to_bytes(16), n.to_bytes(16), "page", bytes([n])) for n in range(ANY_PAYLOAD)]
    assert list(find_loops(links[1:])) == []
    assert [(loop.delivery.destination, loop.alike) for loop in find_loops(links)] == [("handler page", ANY_PAYLOAD)]

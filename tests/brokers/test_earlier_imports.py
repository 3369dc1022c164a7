"""Letters that an earlier release imported with a guessed origin."""

from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from tests.support.broker_rig import connect, new_queue
from tests.support.source_rig import running_worker
from tests.support.waiting import until

from redrive import Redrive
from redrive.brokers.broker import ReceivedMessage
from redrive.brokers.dead_letters import formats
from redrive.brokers.dead_letters.source import DeadLetterSource
from redrive.brokers.dead_letters.store import store
from redrive.domain.message import QueueMessage
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx
from redrive.operations.replays.preview import Selection

BILLING = Selection(DeadLetterFilter(destination="billing"))


@pytest.mark.full
@pytest.mark.parametrize("kind", ["rabbitmq", "sqs"])
def test_dead_letters_imported_by_an_older_version_are_replayed_only_to_a_verified_source_queue(
    request: pytest.FixtureRequest, tmp_path: Path, kind: str
) -> None:
    billing = new_queue(request, kind, idempotent=True)
    shipping = billing | {"queue": f"{billing['queue']}-shipping"}
    guess = {"queue": billing["queue"]} | ({"routing_key": billing["queue"]} if kind == "rabbitmq" else {})
    headers: dict[str, Any] = {
        "invoice": {"NServiceBus.FailedQ": billing["queue"]},
        "parcel": {"NServiceBus.FailedQ": shipping["queue"]},
        "unconfigured": {"NServiceBus.FailedQ": "audit"},
        "no evidence": {},
    }
    received = [ReceivedMessage(QueueMessage(body.encode(), headers[body], origin=guess), body) for body in headers]
    app = Redrive(f"sqlite:///{tmp_path}/ledger.db", queues={"billing": billing, "shipping": shipping})
    with closing(app), connect(billing) as billing_client, connect(shipping) as shipping_client:
        app.init()
        billing_client.setup()
        shipping_client.setup()
        source = DeadLetterSource.of(app.queues, "billing")

        def import_with_the_guess(tx: Tx, now: int) -> None:
            for queue in source.origins:
                tx.run(sql("foreign_queue_save"), (queue.name, source.key, queue.queue, 1, 1, 0, now))
            store(tx, now, app.ledger, source, [formats.read(kind, message) for message in received], "ops")

        app.ledger.transact_sync(import_with_the_guess)
        assert app.plans.preview(BILLING).left_out == {"unknown_origin": 2}
        with pytest.MonkeyPatch.context() as patch:  # a replay that was started before the upgrade has all four
            patch.setattr("redrive.ledger.tables.foreign_letters.origin_of", lambda queues, name, origin: queues[name])
            replay = app.plans.create(BILLING, reason="fixed", start=True, attended=True).id
            app.releases._step(replay)
        with running_worker(app):
            until(lambda: app.plans.show(replay).failed == 2)
            until(lambda: app.operations.status().dispositions["delivered"].count == 2)
        for client, body in ((billing_client, b"invoice"), (shipping_client, b"parcel")):
            assert client.depth().ready == 1
            assert client.take(1)[0].message.body == body

"""Released names type-check against the wheel's stubs. ``tools/check_wheel.py`` runs mypy on this file."""

from typing import assert_type

import redrive
from redrive import Context, Redrive, Rest, Sent
from redrive.client import Client
from redrive.doctor.diagnosis import Diagnosis
from redrive.insight.why import Because
from redrive.ledger.queries.filters import DeadFilter
from redrive.recovery.dead_letters import Seen
from redrive.recovery.preview import Selection, Survey
from redrive.testing import Inbox, Sandbox, WorkDied


def operate(app: Redrive | Client, selection: Selection) -> None:
    assert_type(app.plans.look(selection), Survey)
    assert_type(app.letters.look(selection), Seen)
    assert_type(app.insight.why(), Because)
    assert_type(app.examine(), Diagnosis)
    app.operations.dead(DeadFilter())
    app.insight.figures()


def work(app: Redrive, context: Context, sent: Sent) -> None:
    assert_type(app.run(burst=True), Rest | None)
    assert_type(sent, redrive.Sent)
    context.close_in(object())


def drain(sandbox: Sandbox, inbox: Inbox) -> None:
    inbox.answer(503)
    try:
        sandbox.drain()
    except WorkDied:
        sandbox.dead()

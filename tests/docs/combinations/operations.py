"""The columns of the manual's tables of combinations: the calls that make up each operation."""

from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from tests.docs.combinations.scenario import SUBJECT, TENANT

from redrive import JobSpec
from redrive.domain.limits import Gate, GateKind
from redrive.ledger.tables.retention import RetentionRules
from redrive.operations.pause.pausing import Pausing
from redrive.operations.replays.preview import Selection

NEW_PAYLOAD = {"name": SUBJECT, "version": 2}
REASON = "test"
JOBS, EVENTS, HTTP_JOBS = ("job",), ("event",), ("http",)


class Operation(NamedTuple):
    """One way to perform an operation."""

    apply: Callable
    """Acts on a scenario's subject. If that suspends the subject, returns the function that lets it continue."""
    after: str | None = None
    """The outcome of an attempt that the subject needs first."""
    kinds: tuple[str, ...] = JOBS + EVENTS + HTTP_JOBS


def retry(scenario):
    scenario.app.retry([scenario.subject], reason=REASON)


def hold(scenario):
    pausing = Pausing(scenario.app.ledger)
    pausing.hold(scenario.subject, reason=REASON)
    return partial(pausing.release, scenario.subject, reason=REASON)


def pause(scenario, stop_age=False):
    pausing, gate = Pausing(scenario.app.ledger), Gate(GateKind.HANDLER, scenario.handler)
    pausing.pause(gate, reason=REASON, stop_age=stop_age)
    return partial(pausing.resume, gate, reason=REASON)


def pause_ageing(scenario):
    return pause(scenario, stop_age=True)


def disable_endpoint(scenario):
    scenario.customer.disable(scenario.endpoint)
    return partial(scenario.customer.enable, scenario.endpoint)


def replace(scenario):
    if scenario.spec.if_pending or scenario.spec.debounce:
        scenario.configure(payload=NEW_PAYLOAD)
    scenario.submit(JobSpec(SUBJECT, NEW_PAYLOAD, key=scenario.spec.key, tenant=TENANT, if_pending="replace"))


def cancel(scenario):
    scenario.app.cancel(scenario.subject, reason=REASON)


def erase_payload(scenario):
    scenario.customer.erase_payload(scenario.spec.key)


def expire(scenario):
    scenario.clock.advance("25h")
    scenario.work()


def _start_plan(scenario, selection):
    return scenario.app.releases.start(scenario.app.plans.create(selection, reason=REASON).id).id


def replay(scenario):
    _start_plan(scenario, Selection(deliveries=(scenario.subject,)))


def recover(scenario):
    scenario.app.recover(tenant=TENANT, reason=REASON)


def recover_endpoint(scenario):
    scenario.customer.recover(scenario.endpoint, since="1d")


def resume_endpoint(scenario):
    scenario.customer.disable(scenario.endpoint)
    scenario.customer.resume(scenario.endpoint)


def _stop_replay(scenario, stop):
    replay_id = _start_plan(scenario, Selection(deliveries=(scenario.subject,)))
    scenario.app.releases._step(replay_id)
    return stop(replay_id, reason=REASON).id


def halt(scenario):
    return partial(scenario.app.releases.resume, _stop_replay(scenario, scenario.app.releases.halt), reason=REASON)


def end(scenario):
    _stop_replay(scenario, scenario.app.releases.end)


def discard(scenario):
    scenario.app.cancel([scenario.subject], dead=True, reason=REASON)


def correct(scenario):
    scenario.app.correct(scenario.subject, NEW_PAYLOAD, reason=REASON)


def resend(scenario):
    scenario.app.releases._step(scenario.app.resend(scenario.subject, reason=REASON).id)


def resend_as_customer(scenario):
    scenario.customer.resend(scenario.subject)


def purge(scenario):
    scenario.clock.advance("2h")
    scenario.app.operations.purge(RetentionRules(delivered="1h"), actor="ada")
    assert scenario.subject not in [view.id for view in scenario.app.operations.search().items]


OPERATIONS = {
    "retry": [Operation(retry, "retry"), Operation(recover, "retry"), Operation(recover_endpoint, "retry", EVENTS)],
    "hold": [Operation(hold)],
    "pause": [Operation(pause), Operation(pause_ageing), Operation(disable_endpoint, kinds=EVENTS)],
    "replace": [Operation(replace, kinds=JOBS)],
    "cancel": [Operation(cancel), Operation(erase_payload, kinds=EVENTS)],
    "expiry": [Operation(expire)],
    "replay": [
        Operation(replay, "dead"),
        Operation(recover, "dead"),
        *(Operation(call, "dead", EVENTS) for call in (recover_endpoint, resume_endpoint, resend_as_customer)),
    ],
    "halt": [Operation(halt, "dead")],
    "end": [Operation(end, "dead")],
    "discard": [Operation(discard, "dead"), Operation(erase_payload, "dead", EVENTS)],
    "correct": [Operation(correct, "dead")],
    "resend": [Operation(resend, "success"), Operation(resend_as_customer, "success", EVENTS)],
    "retention": [Operation(purge, "success")],
}

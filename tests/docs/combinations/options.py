"""The rows of the manual's tables of combinations: how each option is set, and how its effect is observed.

An observer never sees the operation or the expected result.
"""

from dataclasses import replace
from datetime import timedelta
from typing import get_args

from tests.docs.combinations.scenario import POLICY, SUBJECT

from redrive.domain.job_options import Expiry, options_of
from redrive.domain.pending import IfPending
from redrive.domain.sensitive import is_encrypted
from redrive.domain.units import MINUTE
from redrive.ledger.queries.timeline import resolve_seq
from redrive.ledger.tables.pools import stored_options


class Option:
    """An option that is a field of the delivery's record. The methods are called in the order of their definitions."""

    outcome = "success"
    """The outcome with which the subject reveals the option."""

    def __init__(self, **arguments):
        self.arguments = arguments

    def configure(self, scenario):
        scenario.configure(**self.arguments)

    def submit(self, scenario):
        """Create the subject, if the option needs more than an enqueue."""

    def before_operation(self, scenario):
        pass

    def after_operation(self, scenario):
        pass

    def result(self, scenario):
        if scenario.run is None:
            return "ends"
        return "kept" if self.applies(scenario) else "dropped"

    def applies(self, scenario):
        return all(getattr(scenario.view, name) == value for name, value in self.arguments.items())


class ContextOption(Option):
    def applies(self, scenario):
        return all(getattr(scenario.run, name) == value for name, value in self.arguments.items())


class Sensitive(Option):
    def configure(self, scenario):
        scenario.app.configure_webhooks(secret_keys="env:REDRIVE_SECRET_KEY")
        super().configure(scenario)

    def applies(self, scenario):
        return is_encrypted(scenario.view.content_type)


class RetryPolicy(Option):
    def applies(self, scenario):
        return scenario.app.operations.policy(scenario.run.delivery) == self.arguments["policy"]


class Timeout(Option):
    outcome = "slow"

    def applies(self, scenario):
        return scenario.app.operations.attempts(scenario.run.delivery)[-1].outcome == "unknown"


class RetryOn(Option):
    outcome = "exception"

    def applies(self, scenario):
        return scenario.app.operations.attempts(scenario.run.delivery)[-1].outcome == "permanent"


class OnFailure(Option):
    outcome = "dead"

    def applies(self, scenario):
        return any(
            entry.kind == "callback_enqueued" and entry.facts["generation"] == scenario.view.generation
            for entry in scenario.app.operations.timeline(scenario.run.delivery)
        )


class Delay(Option):
    def before_operation(self, scenario):
        self.operated_at = scenario.clock()

    def applies(self, scenario):
        return scenario.app.operations.attempts(scenario.run.delivery)[-1].started_at > self.operated_at + 5 * MINUTE


class DueTime(Delay):
    def configure(self, scenario):
        scenario.configure(at=scenario.clock.now + timedelta(minutes=10))


class Expires(Option):
    def applies(self, scenario):
        delivery = scenario.run.delivery
        options = scenario.app.ledger.read_sync(lambda tx: stored_options(tx, resolve_seq(tx, delivery)))
        return scenario.view.generation == 0 and options_of(options).expires != Expiry()


class Key(Option):
    def result(self, scenario):
        return "kept" if scenario.submit(scenario.spec) == scenario.subject else "dropped"


class Merging(Option):
    def after_operation(self, scenario):
        (job,) = scenario.app.enqueue_many([scenario.spec])
        self.has_merged = not job.created or job.replaced is not None
        if not self.has_merged:
            scenario.app.cancel(job.delivery_id, reason="only a probe")

    def applies(self, scenario):
        return self.has_merged


class Lock(Option):
    def before_operation(self, scenario):
        scenario.submit(scenario.other("rival", **self.arguments))

    def result(self, scenario):
        if "rival" not in scenario.names:
            return "blocks"
        result = super().result(scenario)
        return "yields" if result == "kept" and scenario.names[0] == "rival" else result


class Sequence(Option):
    outcome = "dead"

    def before_operation(self, scenario):
        self.follower = scenario.submit(scenario.other("follower", sequence="s"))

    def after_operation(self, scenario):
        self.can_overtake = scenario.app.operations.show(self.follower).hold is None  # whether or not it wins the race

    def result(self, scenario):
        if scenario.run is None and "follower" not in scenario.names:
            return "blocks"
        result = super().result(scenario)
        return "yields" if result == "kept" and (self.can_overtake or scenario.names[0] == "follower") else result

    def applies(self, scenario):
        return scenario.view.sequence == "s" and self.continues(scenario) == (scenario.spec.on_dead == "continue")

    def continues(self, scenario):
        scenario.submit(scenario.other("latecomer", sequence="s"))
        scenario.work()
        return "latecomer" in scenario.names


class Member(Option):
    def submit(self, scenario):
        """Create a batch that a held second member keeps open."""
        sibling = scenario.other("sibling", policy=replace(POLICY, max_age="9d"))
        self.batch = scenario.app.batch([scenario.spec, sibling], on_success=scenario.other("report"))
        scenario.subject, self.sibling = (member.delivery for member in self.batch.members())
        scenario.app.pause(self.sibling, reason="keep the batch open")

    def after_operation(self, scenario):
        scenario.app.resume(self.sibling, reason="let the batch finish")

    def result(self, scenario):
        if "report" not in scenario.names:
            assert self.batch.status().state == "failed"
            return "blocks" if self.batch.status().closed_at is None else "fails"
        assert scenario.names.index("report") == len(scenario.names) - 1
        return "kept" if list(self.batch.results()) == [SUBJECT, "sibling"] else "dropped"


class Callback(Option):
    def __init__(self, role):
        super().__init__()
        self.role = role

    def submit(self, scenario):
        self.batch = scenario.app.batch([], key=self.role, **{self.role: scenario.spec})
        scenario.subject = self.batch.status().callbacks[0].delivery

    def applies(self, scenario):
        return [run.batch for run in scenario.runs if run.name == SUBJECT].count(self.batch.id) == 1


OPTIONS = {
    "key": [Key()],
    "lock": [Lock(lock="l")],
    "sequence": [Sequence(sequence="s")],
    "on_dead": [Sequence(sequence="s", on_dead="continue")],
    "if_pending": [Merging(if_pending=mode) for mode in get_args(IfPending)],
    "debounce": [Merging(debounce="2s")],
    "max_wait": [Merging(debounce="2s", max_wait="3s")],
    "delay": [Delay(delay="10m")],
    "at": [DueTime()],
    "member": [Member()],
    "callback": [Callback("on_success"), Callback("on_complete")],
    "pool": [ContextOption(pool="reports")],
    "metadata": [ContextOption(metadata={"trace": 7})],
    "timeout": [Timeout(timeout="0.2s")],
    "retry_on": [RetryOn(retry_on=[ConnectionError])],
    "on_failure": [OnFailure(on_failure="cleanup")],
    "sensitive": [Sensitive(sensitive=True)],
    "expires": [Expires(expires="30d")],
    "priority": [Option(priority=0)],
    "policy": [RetryPolicy(policy=replace(POLICY, max_attempts=7))],
    "destination": [Option(destination="crm")],
    "scope": [Option(scope="eu")],
    "tenant": [Option(tenant="acme")],
}
"""The variants of each option. Observers have state, so copy one before using it."""
EVENT_OPTIONS = {"key", "sequence", "on_dead", "scope", "tenant", "delay", "at"}

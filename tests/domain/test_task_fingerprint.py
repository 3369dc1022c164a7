"""The identity of a Celery task across the headers that tracers add."""

from redrive.domain.message import QueueMessage
from redrive.domain.task_identity import fingerprint


def traced_task(span, tenant):
    trace = {"sentry-trace": span, "baggage": f"sentry-trace_id={span}, tenant={tenant}"}
    return QueueMessage(b"[[], {}, {}]", {"task": "shop.charge", "id": "invoice-1", **trace, "headers": trace})


def test_runs_in_different_traces_are_one_task():
    assert fingerprint(traced_task("a", "acme")) == fingerprint(traced_task("b", "acme")) is not None


def test_tenants_named_in_baggage_have_separate_tasks():
    assert fingerprint(traced_task("a", "acme")) != fingerprint(traced_task("a", "zenith"))

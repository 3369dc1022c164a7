"""The test of a real receiver: one event, sent twice."""

from collections.abc import Callable, Iterator

from redrive.app import Redrive
from redrive.domain.identity import to_text
from redrive.domain.outcome import Flag
from redrive.rehearsal.report import Inconclusive, RehearsalReport, RehearsalResult, RehearsalStatus, evaluate, require
from redrive.webhooks import probe
from redrive.webhooks.catalog import DestinationCache
from redrive.webhooks.model import Destination
from redrive.webhooks.observation import Response
lazy from redrive.runtime.internals import AppInternals


def send_twice(
    app: Redrive, destination: Destination, actor: str, show: Callable[[RehearsalResult], None]
) -> RehearsalReport:
    """Send a test event, repeat it as a retry would, and interpret the responses. ``show`` receives each result."""
    lease = probe.new_lease(destination)
    responses: list[probe.ProbeResult] = []

    def send(attempt: int) -> str:
        request = lease._replace(attempt=attempt, fence=attempt)
        reason = f"deduplication rehearsal, request {attempt} of 2"
        signing, endpoint_policy = AppInternals(app).signing, app.endpoint_address_policy
        catalog = DestinationCache(app.ledger, app.address_policy, signing=signing, endpoint_policy=endpoint_policy)
        probe_result = probe.test(catalog, destination, actor, reason, request)
        responses.append(probe_result)
        outcome = probe_result.outcome
        return (
            f"request {attempt} with Webhook-Id {to_text('dlv', lease.delivery_id)}: "
            f"{outcome.status or 'no response'}, {outcome.kind} ({outcome.category})"
        )

    def send_original() -> Iterator[str]:
        yield send(1)
        require(responses[0].delivered, f"check that the receiver is up and acknowledges {probe.EVENT_TYPE} events")
        require(not _is_duplicate(responses[0]), "the receiver reported a new event as a duplicate; check its key")

    def send_duplicate() -> Iterator[str]:
        yield send(2)
        yield from _compare(*responses, header=destination.settings.duplicate_header)

    first = evaluate("accepted", "The receiver accepts a test event", send_original)
    show(first)
    name, title = "deduplicated", "The receiver recognizes the same event again"
    if first.status is RehearsalStatus.PASSED:
        second = evaluate(name, title, send_duplicate)
    else:
        second = RehearsalResult(name, title, RehearsalStatus.SKIPPED, problem="the second request was not sent")
    show(second)
    subject = {"ledger": app.ledger.where, "environment": app.environment}
    return RehearsalReport(subject | {"tenant": destination.tenant, "destination": destination.name}, [first, second])


def _compare(first: probe.ProbeResult, second: probe.ProbeResult, *, header: str) -> Iterator[str]:
    advice = "respond to duplicates with 2xx"
    if second.outcome.status == 409:
        advice += ", or set --duplicate-status 409 on the destination"
    require(second.delivered, f"the duplicate was not acknowledged, so a retry after a lost response fails; {advice}")
    if _is_duplicate(second):
        yield "the receiver reported the second request as a duplicate"
        return
    first_response, second_response = first.observation, second.observation
    if (
        isinstance(first_response, Response)
        and isinstance(second_response, Response)
        and not (first_response.truncated or second_response.truncated)
    ):
        yield (
            f"the two response bodies are {'identical' if first_response.body == second_response.body else 'different'}"
        )
    raise Inconclusive(
        "the receiver accepted both requests without reporting a duplicate; "
        f"look for the Webhook-Id in its records, or have it respond to duplicates with {header}: true"
    )


def _is_duplicate(probe_result: probe.ProbeResult) -> bool:
    return Flag.RECEIVER_DUPLICATE in probe_result.outcome.flags

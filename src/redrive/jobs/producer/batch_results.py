"""The selection of members' return values, shared by the library and the API client."""

from collections.abc import Iterable, Iterator
from typing import Any

from redrive.domain.results import require_stored
from redrive.errors import JobCancelled, JobFailed, ResultTimeout
lazy from redrive.ledger.tables.batches import MemberResult


def return_values(results: Iterable[MemberResult], handler: str | None, only_successful: bool) -> Iterator[Any]:
    """Yield the JSON values of the members with this handler, or of all. Raise for a member that has none."""
    for result in results:
        if handler not in (None, result.handler):
            continue
        if result.state in ("delivered", "no_op"):
            require_stored(f"member {result.delivery}", result.omitted)
            yield result.value
        elif not only_successful:
            error, problem = {
                "dead": (JobFailed, "was dead-lettered"),
                "cancelled": (JobCancelled, "was cancelled"),
            }.get(result.state, (ResultTimeout, "has not finished"))
            raise error(
                f"member {result.delivery} ({result.handler}) {problem}",
                hint="to skip the members that have not succeeded, pass only_successful=True",
            )

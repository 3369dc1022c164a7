"""The tables, headers and verification example of the webhook protocol match the code."""

import re
from collections.abc import Callable
from itertools import product
from pathlib import Path

import pytest

from redrive.domain.limits import blocks_destination
from redrive.domain.outcome import Outcome, OutcomeKind
from redrive.errors import InvalidInput
from redrive.webhooks.compiled import PER_REQUEST_HEADERS, SIGNATURE
from redrive.webhooks.observation import NO_SLOT, Fault, Observation, Phase, Response, TransportFailure
from redrive.webhooks.outcomes import OutcomeTable
from redrive.webhooks.signing import Signer, generate_secret

pytestmark = pytest.mark.real_migrations

DOCS = Path(__file__).parents[2] / "docs"
PAGE = (DOCS / "webhooks/protocol.md").read_text() + (DOCS / "reference/webhooks.md").read_text()
TABLE = OutcomeTable()


def rows(first_column: str) -> list[list[str]]:
    """The cells of the table that begins with this column."""
    (body,) = re.findall(rf"^\| {first_column} \|.*\n\|[-|]+\n((?:\|.*\n)+)", PAGE, re.MULTILINE)
    return [[cell.strip() for cell in line.strip("|").split("|")] for line in body.splitlines()]


def cell_lists(cell: str, value: object) -> bool:
    return cell == "any" or str(value) in cell.split(", ")


def covers(cell: str, status: int) -> bool:
    if cell == "any other":
        return True
    spans = [part.partition("-") for part in cell.split(", ")]
    return any(int(low) <= status <= int(high or low) for low, _, high in spans)


def check(
    table: list[list[str]], observations: dict[str, Observation], matches: Callable[[list[str], str], bool]
) -> None:
    """Each observation is what the first row that covers it says, and every row is the first for something."""
    used = set()
    for name, observation in observations.items():
        number, row = next((n, row) for n, row in enumerate(table) if matches(row, name))
        used.add(number)
        assert documented_outcome(row) == kind_and_category(TABLE.classify(observation, 0)), (name, row)
    assert used == set(range(len(table))), "a row that never applies"


def documented_outcome(row: list[str]) -> tuple[str, str]:
    kinds = [cell for cell in row if re.fullmatch("delivered|retryable|permanent|unknown|deferred", cell)]
    assert len(kinds) == 1, row
    return kinds[0], row[row.index(kinds[0]) + 1]


def kind_and_category(outcome: Outcome) -> tuple[str, str]:
    return str(outcome.kind), str(outcome.category)


@pytest.mark.promise("webhooks-page-true")
def test_documented_outcome_of_every_http_status_matches_the_code() -> None:
    table = rows("Status")
    observations: dict[str, Observation] = {str(status): Response(status) for status in range(1000)}
    check(table, observations, lambda row, name: covers(row[0], int(name)))
    disabling = [row[0] for row in table if "disabled" in row[3]]
    assert disabling == [str(s) for s in range(1000) if TABLE.classify(Response(s), 0).disable_destination] == ["410"]


@pytest.mark.promise("webhooks-page-true")
def test_documented_outcome_of_every_transport_failure_matches_the_code() -> None:
    observations: dict[str, Observation] = {}
    for phase, fault, sent in product(Phase, Fault, (False, True)):
        observations[f"{'yes' if sent else 'no'} {phase} {fault}"] = TransportFailure(phase, fault, sent)
    # No connection was free: whatever else is known, the row of `pool` is meant.
    observations[f"no {Phase.CONNECT} {NO_SLOT}"] = TransportFailure(Phase.CONNECT, Fault.TIMEOUT, False, NO_SLOT)
    table = rows("Write started")
    check(
        table,
        observations,
        lambda row, name: all(cell_lists(cell, word) for cell, word in zip(row, name.split(), strict=False)),
    )


@pytest.mark.promise("webhooks-page-true")
def test_documented_throttling_scope_matches_the_code() -> None:
    table = rows("Response")
    used = set()
    for status in range(1000):
        for column, headers in ((1, ((b"retry-after", b"5"),)), (2, ())):
            outcome = TABLE.classify(Response(status, headers), 0)
            if outcome.kind in (OutcomeKind.RETRYABLE, OutcomeKind.UNKNOWN):
                row = next(row for row in table if row[0] in (str(status), "any other"))
                used.add(row[0])
                assert row[column].startswith(
                    "the whole destination" if blocks_destination(outcome) else "this delivery"
                ), status
    assert len(used) == len(table)
    overridden_table = OutcomeTable(overrides={"429": "unknown", "503": "unknown"})
    assert not any(
        blocks_destination(overridden_table.classify(Response(status, ((b"retry-after", b"5"),)), 0))
        for status in (429, 503)
    )


@pytest.mark.promise("webhooks-page-true")
def test_documented_request_headers_match_the_code() -> None:
    listed = [row[0].strip("`").lower() for row in rows("Header")]
    assert listed == [name.decode().lower() for name in (*PER_REQUEST_HEADERS, SIGNATURE)]


@pytest.mark.promise("webhooks-page-true")
def test_documented_http_status_overrides_and_duplicate_response_handling_match_the_code() -> None:
    table = OutcomeTable("200-204", 208, {"404": "retryable", "410": "retryable", "4xx": "unknown"})
    assert kind_and_category(table.classify(Response(226), 0)) == ("unknown", "bad_response")
    assert kind_and_category(table.classify(Response(208), 0)) == ("delivered", "receiver_duplicate")
    assert kind_and_category(table.classify(Response(404), 0))[0] == "retryable", "the narrower of two wins"
    assert kind_and_category(table.classify(Response(403), 0))[0] == "unknown"
    assert not table.classify(Response(410), 0).disable_destination
    duplicate_response = Response(200, ((b"webhook-duplicate", b"true"),))
    assert kind_and_category(TABLE.classify(duplicate_response, 0)) == ("delivered", "receiver_duplicate")
    with pytest.raises(InvalidInput):
        OutcomeTable(overrides={"4xx": "deferred"})


@pytest.mark.promise("webhooks-page-true")
def test_documented_verification_example_works() -> None:
    code, *_ = re.findall(r"^```python\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL)
    scope: dict[str, Callable[..., bool]] = {}
    exec(code, scope)
    old, new, unrelated = generate_secret(), generate_secret(), generate_secret()
    signature = Signer([new, old]).sign("dlv_1", 1_000, b'{"n": 1}')
    headers = {"webhook-id": "dlv_1", "webhook-timestamp": "1000", "webhook-signature": signature}
    verified = scope["verified"]
    assert verified(old, headers, b'{"n": 1}', 1_300.0)
    assert verified(new, headers, b'{"n": 1}', 700.0)
    assert not verified(unrelated, headers, b'{"n": 1}', 1_000.0)
    assert not verified(new, headers, b'{"n":1}', 1_000.0)
    assert not verified(new, headers, b'{"n": 1}', 1_301.0)

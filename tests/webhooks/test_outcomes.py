"""The outcome table: complete, total, and honest about what may have happened."""

from itertools import product

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redrive.domain.outcome import Category, Flag, Outcome, OutcomeKind
from redrive.domain.redaction import redact
from redrive.domain.units import TEN_YEARS
from redrive.errors import InvalidInput
from redrive.webhooks.observation import Fault, Phase, Response, TransportFailure
from redrive.webhooks.outcomes import OutcomeTable

NOW_US = 1_787_277_600_000_000  # 2026-08-21T02:00:00Z
TABLE = OutcomeTable()
S = 1_000_000
D, R, P, U = OutcomeKind.DELIVERED, OutcomeKind.RETRYABLE, OutcomeKind.PERMANENT, OutcomeKind.UNKNOWN


def response(status: int, *headers: tuple[bytes, bytes], body: bytes = b"", truncated: bool = False) -> Response:
    return Response(status, headers, body, truncated)


def expected_outcome(status: int) -> tuple[OutcomeKind, Category]:
    """The facts page's table, written out again."""
    match status:
        case _ if 200 <= status <= 299:
            return D, Category.OK
        case _ if 300 <= status <= 399:
            return P, Category.HTTP_3XX
        case 429:
            return R, Category.HTTP_429
        case 401 | 403 | 407:
            return R, Category.CREDENTIAL_REFUSED
        case 408 | 409 | 423 | 425:
            return R, Category.HTTP_4XX
        case 410:
            return P, Category.GONE
        case _ if 400 <= status <= 499:
            return P, Category.HTTP_4XX
        case 502 | 504 | 520 | 522 | 524 | 527 | 598 | 599:
            return U, Category.HTTP_GATEWAY
        case _ if 500 <= status <= 599:
            return R, Category.HTTP_5XX
    return U, Category.BAD_RESPONSE


@pytest.mark.promise(
    "unknown-gateway", "outcome-total", "acknowledgement-per-destination", "outcome-table", "gone-disables"
)
@pytest.mark.parametrize("status", [*range(100, 600), -1, 0, 1, 99, 600, 699, 999, 10**9])
def test_every_http_status_maps_to_its_expected_outcome(status: int) -> None:
    outcome = TABLE.classify(response(status), NOW_US)
    kind, category = expected_outcome(status)
    assert outcome == Outcome(kind, category, status=status, disable_destination=status == 410)


@pytest.mark.promise("unknown-after-write", "outcome-total", "outcome-table")
@pytest.mark.parametrize(("phase", "fault", "sent"), list(product(Phase, Fault, (False, True))))
def test_every_transport_failure_maps_to_its_expected_outcome(phase: Phase, fault: Fault, sent: bool) -> None:
    outcome = TABLE.classify(TransportFailure(phase, fault, sent, "ECONNRESET"), NOW_US)
    assert outcome.status is None
    assert outcome.retry_after_us is None
    assert outcome.flags is Flag.NONE
    if sent:
        assert outcome.kind is U
        assert outcome.category in (Category.TIMEOUT_SENT, Category.CONNECTION_LOST, Category.BAD_RESPONSE)
        assert (outcome.category is Category.TIMEOUT_SENT) == (fault is Fault.TIMEOUT)
        assert (outcome.category is Category.BAD_RESPONSE) == (fault is Fault.MALFORMED)
        return
    if fault is Fault.FORBIDDEN or phase is Phase.GUARD:
        assert (outcome.kind, outcome.category) == (P, Category.FORBIDDEN_ADDRESS)
    elif fault is Fault.OURS:
        assert (outcome.kind, outcome.category) == (OutcomeKind.DEFERRED, Category.OWN_FAULT)
    elif fault is Fault.CERTIFICATE:
        assert (outcome.kind, outcome.category) == (P, Category.TLS)
    elif fault is Fault.TIMEOUT:
        assert (outcome.kind, outcome.category) == (R, Category.TIMEOUT_UNSENT)
    else:
        names = {Phase.DNS: "dns", Phase.PROXY: "proxy", Phase.TLS: "tls"}
        assert (outcome.kind, outcome.category.value) == (R, names.get(phase, "connect"))


@pytest.mark.promise("outcome-table")
@pytest.mark.parametrize(
    ("phase", "fault"),
    [
        (Phase.DNS, Fault.REFUSED),  # NXDOMAIN, SERVFAIL
        (Phase.DNS, Fault.TIMEOUT),
        (Phase.CONNECT, Fault.REFUSED),
        (Phase.CONNECT, Fault.LOST),
        (Phase.CONNECT, Fault.TIMEOUT),
        (Phase.TLS, Fault.REFUSED),
        (Phase.TLS, Fault.LOST),
        (Phase.TLS, Fault.TIMEOUT),
        (Phase.PROXY, Fault.REFUSED),
    ],
)
def test_transport_failures_before_the_request_was_sent_are_retryable(phase: Phase, fault: Fault) -> None:
    assert TABLE.classify(TransportFailure(phase, fault, False), NOW_US).kind is R


@pytest.mark.promise("outcome-table")
def test_certificate_errors_can_be_configured_as_retryable() -> None:
    table = OutcomeTable(certificate="retryable")
    outcome = table.classify(TransportFailure(Phase.TLS, Fault.CERTIFICATE, False), NOW_US)
    assert (outcome.kind, outcome.category) == (R, Category.TLS)
    for invalid_kind in ("unknown", "delivered", "no", ""):
        with pytest.raises(InvalidInput):
            OutcomeTable(certificate=invalid_kind)


@pytest.mark.parametrize("status", range(200, 600))
def test_retry_after_is_kept_for_every_retryable_and_unknown_response(status: int) -> None:
    outcome = TABLE.classify(response(status, (b"retry-after", b"30")), NOW_US)
    kind, _ = expected_outcome(status)
    assert outcome.retry_after_us == (30 * S if kind in (R, U) else None)


@pytest.mark.promise("retry-after-grammar")
@pytest.mark.parametrize(
    ("headers", "wait"),
    [
        ([(b"retry-after", b"0")], 0),
        ([(b"retry-after", b"9999999999")], TEN_YEARS),
        ([(b"retry-after", b"Fri, 21 Aug 2026 02:00:10 GMT")], 10 * S),
        ([(b"retry-after", b"Fri, 21 Aug 2026 01:00:10 GMT")], 0),
        ([(b"retry-after", b"-3")], None),
        ([(b"retry-after", b"")], None),
        ([(b"retry-after", "١٢٠".encode())], None),
        ([(b"retry-after", b"30"), (b"retry-after", b"60")], None),
        ([(b"retry-after", b"30"), (b"retry-after", b"30")], None),
        ([(b"x-retry-after", b"30")], None),
        ([], None),
    ],
)
@pytest.mark.parametrize("status", [429, 502, 503, 504])
def test_retry_after_header_is_parsed_into_the_outcomes_delay(
    status: int, headers: list[tuple[bytes, bytes]], wait: int | None
) -> None:
    assert TABLE.classify(response(status, *headers), NOW_US).retry_after_us == wait


@pytest.mark.promise("outcome-on-headers")
@pytest.mark.parametrize("status", [200, 204, 404, 503, 504])
def test_a_truncated_body_is_flagged_and_never_flips_the_outcome(status: int) -> None:
    complete, truncated = (TABLE.classify(response(status, truncated=t), NOW_US) for t in (False, True))
    assert (truncated.kind, truncated.category, truncated.status) == (complete.kind, complete.category, complete.status)
    assert truncated.flags == Flag.RESPONSE_TRUNCATED
    assert complete.flags == Flag.NONE


@pytest.mark.promise("receiver-duplicate")
@pytest.mark.parametrize("value", [b"true", b"TRUE", b" true "])
def test_webhook_duplicate_response_header_marks_the_delivery_as_already_seen_by_the_receiver(value: bytes) -> None:
    outcome = TABLE.classify(response(200, (b"date", b"x"), (b"webhook-duplicate", value)), NOW_US)
    assert outcome == Outcome(D, Category.RECEIVER_DUPLICATE, status=200, flags=Flag.RECEIVER_DUPLICATE)
    outcome = TABLE.classify(response(503, (b"webhook-duplicate", value)), NOW_US)
    assert (outcome.kind, outcome.category, outcome.flags) == (R, Category.HTTP_5XX, Flag.RECEIVER_DUPLICATE)


@pytest.mark.parametrize("value", [b"false", b"", b"1", b"yes", b"truely"])
def test_duplicate_header_with_a_value_other_than_true_is_ignored(value: bytes) -> None:
    assert TABLE.classify(response(200, (b"webhook-duplicate", value)), NOW_US).flags == Flag.NONE


@pytest.mark.promise("receiver-duplicate")
def test_destination_can_configure_its_own_duplicate_header_and_status() -> None:
    table = OutcomeTable(duplicate_status=409, duplicate_header="X-Seen")
    for duplicate_response in (response(409), response(201, (b"x-seen", b"true"))):
        outcome = table.classify(duplicate_response, NOW_US)
        assert (outcome.kind, outcome.category, outcome.flags) == (
            D,
            Category.RECEIVER_DUPLICATE,
            Flag.RECEIVER_DUPLICATE,
        )
    assert table.classify(response(200, (b"webhook-duplicate", b"true")), NOW_US).flags == Flag.NONE
    truncated = table.classify(response(409, truncated=True), NOW_US)
    assert truncated.flags == Flag.RECEIVER_DUPLICATE | Flag.RESPONSE_TRUNCATED
    assert truncated.category is Category.RECEIVER_DUPLICATE


@pytest.mark.promise("acknowledgement-per-destination")
def test_destination_can_configure_which_statuses_mean_success() -> None:
    table = OutcomeTable(acknowledge="202, 304,400-401")
    for status in (202, 304, 400, 401):
        assert table.classify(response(status), NOW_US).kind is D
    # A success that this destination does not acknowledge with proves nothing, either way.
    assert table.classify(response(200), NOW_US) == Outcome(U, Category.BAD_RESPONSE, status=200)
    assert table.classify(response(402), NOW_US).kind is P
    assert OutcomeTable(acknowledge=[200, "4xx"]).classify(response(410), NOW_US) == Outcome(D, Category.OK, status=410)


@pytest.mark.promise("acknowledgement-per-destination")
def test_status_overrides_take_precedence_over_default_outcomes() -> None:
    table = OutcomeTable(
        overrides={
            "4xx": "retryable",
            "400-401": "permanent",
            404: "unknown",
            202: "retryable",
            500: "delivered",
            502: "retryable",
        }
    )
    expected = {
        400: (P, Category.HTTP_4XX),
        401: (P, Category.CREDENTIAL_REFUSED),
        402: (R, Category.HTTP_4XX),
        404: (U, Category.HTTP_4XX),
        410: (R, Category.GONE),
        429: (R, Category.HTTP_429),
        200: (D, Category.OK),
        202: (R, Category.BAD_RESPONSE),
        500: (D, Category.OK),
        502: (R, Category.HTTP_GATEWAY),
        503: (R, Category.HTTP_5XX),
    }
    for status, (kind, category) in expected.items():
        outcome = table.classify(response(status), NOW_US)
        assert (outcome.kind, outcome.category, outcome.disable_destination) == (kind, category, False), status
    # Naming 410 at all, even as what it is, keeps the destination enabled.
    assert not OutcomeTable(overrides={410: "permanent"}).classify(response(410), 0).disable_destination


@pytest.mark.promise("deferred-engine-only")
@pytest.mark.parametrize(
    "bad",
    [
        {"acknowledge": ""},
        {"acknowledge": []},
        {"acknowledge": "199"},
        {"acknowledge": "600"},
        {"acknowledge": "1xx"},
        {"acknowledge": "6xx"},
        {"acknowledge": "299-200"},
        {"acknowledge": "200-"},
        {"acknowledge": "2x"},
        {"acknowledge": "٢٠٠"},
        {"acknowledge": [True]},
        {"acknowledge": [None]},
        {"acknowledge": [200.0]},
        {"duplicate_status": 100},
        {"duplicate_status": True},
        {"duplicate_status": "409"},
        {"overrides": {"100": "retryable"}},
        {"overrides": {404: "deferred"}},
        {"overrides": {404: "interrupted"}},
        {"overrides": {404: "no_op"}},
        {"overrides": {404: ""}},
        {"overrides": {404: "Retryable"}},
        {"overrides": {409: "retryable"}, "duplicate_status": 409},
        {"duplicate_header": ""},
        {"duplicate_header": "a b"},
        {"duplicate_header": "a\r\n"},
        {"duplicate_header": None},
    ],
)
def test_invalid_status_mapping_is_rejected(bad: dict[str, object]) -> None:
    with pytest.raises(InvalidInput) as caught:
        OutcomeTable(**bad)  # type: ignore[arg-type]
    assert caught.value.param is not None


def test_status_mapping_is_unaffected_by_later_changes_to_its_overrides_dict() -> None:
    overrides = {404: R}
    table = OutcomeTable(overrides=overrides)
    overrides[404] = P
    assert table.classify(response(404), NOW_US).kind is R


kinds = st.sampled_from(["delivered", "retryable", "permanent", "unknown"])
tables = st.builds(
    OutcomeTable,
    acknowledge=st.lists(st.integers(200, 599), min_size=1, max_size=4),
    overrides=st.dictionaries(st.integers(200, 599), kinds, max_size=8),
    certificate=st.sampled_from(["permanent", "retryable"]),
)
header_pairs = st.lists(
    st.tuples(st.sampled_from([b"retry-after", b"webhook-duplicate", b"x"]), st.binary(max_size=12)),
    max_size=4,
)


@pytest.mark.promise("outcome-total")
@given(tables, st.integers(-5, 1100), header_pairs, st.binary(max_size=80), st.booleans())
@pytest.mark.full
def test_every_response_gets_a_valid_outcome(
    table: OutcomeTable,
    status: int,
    headers: list[tuple[bytes, bytes]],
    body: bytes,
    truncated: bool,
) -> None:
    outcome = table.classify(Response(status, tuple(headers), body, truncated), NOW_US)
    assert outcome.kind in (D, R, P, U)
    assert outcome.status == status
    assert outcome.retry_after_us is None or (outcome.kind in (R, U) and 0 <= outcome.retry_after_us <= TEN_YEARS)
    assert outcome.excerpt is None
    if status in table.overrides:
        assert outcome.kind is table.overrides[status]
        assert not outcome.disable_destination
    assert (Flag.RESPONSE_TRUNCATED in outcome.flags) == truncated


@pytest.mark.slow
@pytest.mark.promise("unsent-exact")
@given(tables, st.sampled_from(Phase), st.sampled_from(Fault), st.booleans(), st.text(max_size=10))
def test_transport_failure_has_an_unknown_outcome_only_if_the_request_was_sent(
    table: OutcomeTable, phase: Phase, fault: Fault, sent: bool, detail: str
) -> None:
    outcome = table.classify(TransportFailure(phase, fault, sent, detail), NOW_US)
    if sent:
        assert outcome.kind is U
    else:
        assert outcome.kind in (R, P, OutcomeKind.DEFERRED)
        assert outcome.kind is not OutcomeKind.DEFERRED or fault is Fault.OURS


@pytest.mark.promise("bodies-not-stored")
@pytest.mark.parametrize(
    ("body", "secret"),
    [
        (b'{"password": "hunter2", "x": 1}', "hunter2"),
        (b'{"password":"hunter 2 with spaces"}', "spaces"),
        (b'{"password":"hunter2', "hunter2"),
        (b"password=hunter2&x=1", "hunter2"),
        (b"Server=db;User Id=sa;Pwd=hunter2;", "hunter2"),
        (b"Authorization: Bearer abc.def", "abc"),
        (b"bad basic dXNlcjpwYXNz here", "dXNlcjpwYXNz"),
        (b"api_key: k-123", "k-123"),
        (b"'session_id': 'abc'", "abc"),
        (b"signed with whsec_MfKQ9r8GKYqr", "MfKQ9r8GKYqr"),
        (b"user bob@example.com is unknown", "bob@"),
        (b"jwt eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiIxMjM0NTY3ODkwIn0.c2ln", "eyJzdWIi"),
        (b"card 4111 1111 1111 1111", "1111"),
        (b"deadbeefdeadbeefdeadbeefdeadbeef", "deadbeef"),
    ],
)
def test_response_excerpts_are_redacted(body: bytes, secret: str) -> None:
    text = redact(body, 200)
    assert text is not None
    assert secret not in text
    assert "***" in text


def test_excerpts_are_bounded_and_printable() -> None:
    assert redact(b"a\x00b\x1b[31mc\r\nd\xff\xe2\x80\xae", 100) == "a b [31mc d\ufffd"
    assert len(redact(b"word " * 100_000, 1000) or "") <= 1000
    assert redact(b"", 10) is None
    assert redact(b" \n ", 10) is None


def test_excerpt_does_not_leak_an_address_split_by_truncation() -> None:
    # One opaque run becomes three characters, and the address after it loses its @ to the cut.
    for run in range(1030, 1064):
        body = b"z" * run + b" bobbuilder@example.com and more text " * 3
        assert "bob" not in (redact(body, 10) or "")


@pytest.mark.slow
@given(st.binary(max_size=400), st.integers(1, 100))
def test_response_excerpt_never_raises_on_arbitrary_bodies(body: bytes, cap: int) -> None:
    text = redact(body, cap)
    assert text is None or 0 < len(text) <= cap

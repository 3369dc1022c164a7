"""Names, payloads, instants, durations and event filters at the edge."""

import enum
import itertools
import json
import math
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from typing import Any
from zoneinfo import ZoneInfo

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redrive.domain.event_filter import EventFilter, matches_any
from redrive.domain.payload import MAX_DEPTH, canonical_json, parse_json_bytes
from redrive.domain.units import TEN_YEARS
from redrive.domain.values import MAX_NAME, check_event_type, check_label, check_slug, duration_us, utc_us
from redrive.errors import InvalidInput, PayloadInvalid

S = 1_000_000

# --- names ------------------------------------------------------------------------------------------

NEVER_NAMES: list[Any] = [
    "",
    "a\x00b",
    "a\nb",
    "a\r\nb",
    "a\tb",
    "\x1b[31m",
    "\x7f",
    "\x85",
    "\ud800",
    "a\udfffb",
    "a\u2028b",
    "a\u202eb",
    "\u2066a",
    " a",
    "a ",
    "\u00a0a",
    "x" * (MAX_NAME + 1),
    None,
    1,
    True,
    b"a",
    ["a"],
]


@pytest.mark.promise("bad-names")
@pytest.mark.parametrize("value", NEVER_NAMES)
@pytest.mark.parametrize("check", [check_label, check_slug, check_event_type, EventFilter.parse])
def test_every_name_validator_rejects_invalid_values_and_names_the_parameter(check: Any, value: object) -> None:
    with pytest.raises(InvalidInput) as caught:
        check(value, "thing")
    assert caught.value.param == "thing"
    assert str(caught.value).isascii()


@pytest.mark.parametrize(
    "value",
    ["acme", "Acme GmbH & Co. KG", "müller", "日本", "a/b", "*", "👩‍🚀", "x" * MAX_NAME, "-", "é", "e\u0301"],
)
def test_valid_tenant_label_is_returned_unchanged(value: str) -> None:
    assert check_label(value, "tenant") == value


@pytest.mark.parametrize("value", ["a", "A_1", "invoices.send", "acme:prod-1", "9lives", "_x"])
def test_valid_handler_names_are_accepted(value: str) -> None:
    assert check_slug(value, "handler") == value


@pytest.mark.parametrize("value", ["a b", "-a", ".a", ":a", "a/b", "ä", "a*", "a,b", "a'b", "١"])
def test_invalid_handler_names_are_rejected(value: str) -> None:
    with pytest.raises(InvalidInput):
        check_slug(value, "handler")


@pytest.mark.parametrize("value", ["order", "order.paid", "a.b_c-d", "A.B1.2-c.__", "-.-"])
def test_valid_event_types_are_accepted(value: str) -> None:
    assert check_event_type(value) == value


@pytest.mark.parametrize("value", [".", "a.", ".a", "a..b", "a b", "a.*", "*", "a/b", "a:b", "ä.b", "a.b\u0661"])
def test_invalid_event_types_are_rejected(value: str) -> None:
    with pytest.raises(InvalidInput) as caught:
        check_event_type(value)
    assert caught.value.param == "event_type"


# --- event filters ----------------------------------------------------------------------------------


@pytest.mark.promise("publish-wildcards")
@pytest.mark.parametrize(
    ("text", "yes", "no"),
    [
        (
            "order.paid",
            ["order.paid"],
            ["order", "order.paid.late", "order.Paid", "xorder.paid", "order.paids"],
        ),
        ("order.*", ["order.paid", "order.x"], ["order", "order.item.added", "orders.paid", "xorder.paid"]),
        ("order.**", ["order.paid", "order.item.added"], ["order", "orders.paid", "other"]),
        ("*.paid", ["order.paid", "invoice.paid"], ["paid", "a.b.paid", "order.paid.x"]),
        ("order.*.added", ["order.item.added"], ["order.added", "order.a.b.added", "order.item.removed"]),
        ("*.*", ["a.b"], ["a", "a.b.c"]),
        ("*.**", ["a.b", "a.b.c"], ["a"]),
        ("order.*.**", ["order.a.b", "order.a.b.c"], ["order.a", "order"]),
        ("*", ["a", "a.b", "a.b.c"], []),
        ("**", ["a", "a.b", "a.b.c"], []),
    ],
)
def test_event_filter_matches_only_the_expected_event_types(text: str, yes: list[str], no: list[str]) -> None:
    event_filter = EventFilter.parse(text)
    assert str(event_filter) == event_filter.text == text
    for event_type in yes:
        assert event_filter.matches(event_type), event_type
    for event_type in no:
        assert not event_filter.matches(event_type), event_type


@pytest.mark.promise("publish-wildcards")
@pytest.mark.parametrize(
    "text",
    [
        "order.",
        ".*",
        "*.",
        "a..b",
        "ord*",
        "order.pa*",
        "order.*d",
        "***",
        "a.***",
        "**.a",
        "a.**.b",
        "a.b c",
        "a.?",
        "a.[b]",
        "#",
    ],
)
def test_invalid_event_filter_is_rejected(text: str) -> None:
    with pytest.raises(InvalidInput) as caught:
        EventFilter.parse(text)
    assert caught.value.param == "event_types"


event_types = st.lists(st.from_regex(r"[a-z]{1,3}", fullmatch=True), min_size=1, max_size=4).map(".".join)


@pytest.mark.slow
@given(event_types, event_types)
def test_event_filter_without_wildcards_matches_only_the_exact_type(one: str, other: str) -> None:
    assert EventFilter.parse(one).matches(other) == (one == other)
    assert EventFilter.parse(f"{one}.**").matches(f"{one}.{other}")
    assert not EventFilter.parse(f"{one}.**").matches(one)
    assert EventFilter.parse("*").matches(one)
    assert EventFilter.parse(".".join("*" for _ in one.split("."))).matches(one)


def test_filters_overlap_if_an_event_type_matches_both() -> None:
    types = [".".join(segments) for length in (1, 2, 3, 4) for segments in itertools.product("abc", repeat=length)]
    texts = [".".join(segments) for length in (1, 2, 3) for segments in itertools.product("ab*", repeat=length)]
    texts += [*(f"{text}.**" for text in texts), "**"]
    matching_types = {
        text: {event_type for event_type in types if EventFilter.parse(text).matches(event_type)} for text in texts
    }
    for first, second in itertools.product(texts, repeat=2):
        assert EventFilter.parse(first).overlaps(EventFilter.parse(second)) == bool(
            matching_types[first] & matching_types[second]
        )


def test_event_type_matches_if_any_filter_in_a_list_matches() -> None:
    filters = [EventFilter.parse("a.*"), EventFilter.parse("b")]
    assert matches_any(filters, "b")
    assert matches_any(filters, "a.x")
    assert not matches_any(filters, "c")
    assert not matches_any([], "c")


# --- canonical JSON ---------------------------------------------------------------------------------


class Colour(enum.StrEnum):
    RED = "red"


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        (None, b"null"),
        (True, b"true"),
        (0, b"0"),
        (-1.5, b"-1.5"),
        (1e300, b"1e+300"),
        (2**63, b"9223372036854775808"),
        ("", b'""'),
        ("ü\u2028\x00\x7f\U0001f680", '"ü\u2028\\u0000\x7f\U0001f680"'.encode()),
        ([], b"[]"),
        ((1, (2,)), b"[1,[2]]"),
        ({"b": 1, "a": [True, None]}, b'{"a":[true,null],"b":1}'),
        ({"é": 1, "z": 2, "Z": 3}, '{"Z":3,"z":2,"é":1}'.encode()),
        ({"c": Colour.RED}, b'{"c":"red"}'),
        ({"a": {}}, b'{"a":{}}'),
    ],
)
def test_canonical_json_produces_the_expected_bytes(value: object, expected: bytes) -> None:
    assert canonical_json(value) == expected
    parse_json_bytes(expected)


def nested(depth: int) -> object:
    value: object = 1
    for _ in range(depth):
        value = [value]
    return value


CYCLE: list[object] = []
CYCLE.append(CYCLE)


@pytest.mark.promise("bad-json")
@pytest.mark.parametrize(
    ("value", "path"),
    [
        (math.nan, "$:"),
        (math.inf, "$:"),
        ({"a": [1, {"b": -math.inf}]}, "$.a[1].b:"),
        ({"a": "\ud800"}, "$.a:"),
        ({"a": ["x", "\udfff!"]}, "$.a[1]:"),
        ({"\ud800": 1}, '$["\\ud800"]:'),
        ({1: 2}, "$[int]:"),
        ({"a": {None: 1}}, "$.a[NoneType]:"),
        ({"a": {True: 1}}, "$.a[bool]:"),
        ({(1, 2): 1}, "$[tuple]:"),
        ({"a": b"bytes"}, "$.a:"),
        ({"a": {1, 2}}, "$.a:"),
        ({"a": object()}, "$.a:"),
        ({"a": Decimal("1.5")}, "$.a:"),
        ({"a": datetime(2026, 1, 1, tzinfo=UTC)}, "$.a:"),
        ({"a": date(2026, 1, 1)}, "$.a:"),
        ({"a": 10**5000}, "$.a:"),
        ({"with space": [math.nan]}, '$["with space"][0]:'),
        ({"x" * 100: math.nan}, '$["' + "x" * 40 + '"]:'),
        (nested(MAX_DEPTH + 1), "$[0][0]"),
        (CYCLE, "$[0][0]"),
        (iter([1]), "$:"),
    ],
)
def test_invalid_payload_error_names_the_json_path_of_the_bad_value(value: object, path: str) -> None:
    with pytest.raises(PayloadInvalid) as caught:
        canonical_json(value)
    assert path in str(caught.value)
    assert len(str(caught.value)) < 400
    assert str(caught.value).isascii()
    assert caught.value.param == "payload"


def test_payload_at_the_maximum_nesting_depth_is_accepted() -> None:
    assert canonical_json(nested(MAX_DEPTH)) == b"[" * MAX_DEPTH + b"1" + b"]" * MAX_DEPTH


json_values = st.recursive(
    st.none()
    | st.booleans()
    | st.integers(-(2**70), 2**70)
    | st.floats(allow_nan=False, allow_infinity=False)
    | st.text(st.characters(exclude_categories=["Cs"]), max_size=10),
    lambda inner: (
        st.lists(inner, max_size=4)
        | st.dictionaries(st.text(st.characters(exclude_categories=["Cs"]), max_size=6), inner, max_size=4)
    ),
    max_leaves=20,
)


@pytest.mark.slow
@given(json_values)
def test_canonical_json_round_trips_and_is_stable(value: Any) -> None:
    raw = canonical_json(value)
    assert json.loads(raw) == value
    assert canonical_json(json.loads(raw)) == raw
    parse_json_bytes(raw)
    if isinstance(value, dict):
        assert canonical_json(dict(reversed(value.items()))) == raw


# --- JSON bytes -------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "body",
    [
        b"{}",
        b" \r\n\t[1 , 2]\n",
        b"null",
        b"1e308",
        b"1E+0000001",
        b"9" * 400,
        b'"\\u0000"',
        b'"\\ud83d\\ude80"',
        b'"\\\\ud800"',
        b'"NaN Infinity -Infinity 1e999"',
        b'{"a":1,"a":2}',
        '"ü\u2028"'.encode(),
        b'"' + b"[" * 500 + b'"',
        b'"\\"' + b"[" * 500 + b'"',
        b"[" * MAX_DEPTH + b"]" * MAX_DEPTH,
        b"[" + b"[]," * 500 + b"{}]",
    ],
)
def test_valid_json_bytes_are_accepted(body: bytes) -> None:
    parse_json_bytes(body)
    assert parse_json_bytes(body) == json.loads(body)


@pytest.mark.promise("bad-json")
@pytest.mark.parametrize(
    ("body", "expected"),
    [
        (b"", "not JSON"),
        (b" ", "not JSON"),
        (b"{", "not JSON"),
        (b"{}{}", "not JSON"),
        (b"{} x", "not JSON"),
        (b"[1,]", "not JSON"),
        (b"{'a':1}", "not JSON"),
        (b"01", "not JSON"),
        (b"+1", "not JSON"),
        (b".5", "not JSON"),
        (b"0x10", "not JSON"),
        (b"True", "not JSON"),
        (b"nan", "not JSON"),
        (b"// c\n1", "not JSON"),
        (b'"\t"', "not JSON"),
        (b'"\x00"', "not JSON"),
        (b"1\x00", "not JSON"),
        (b'"\\x41"', "not JSON"),
        (b"\xef\xbb\xbf{}", "not JSON: it begins with a byte-order mark"),
        (b"\xff", "not UTF-8 at byte 0"),
        (b'"\xed\xa0\x80"', "not UTF-8 at byte 1"),
        (b'"\xc0\x80"', "not UTF-8"),
        ('"ü"'.encode("latin-1"), "not UTF-8"),
        ('"a"'.encode("utf-16"), "not JSON: it looks like UTF-16"),
        (b"NaN", "$: a number that is not finite"),
        (b'{"a":[0,NaN]}', "$.a[1]: a number that is not finite"),
        (b'{"a":Infinity}', "$.a: a number that is not finite"),
        (b"[-Infinity]", "$[0]: a number that is not finite"),
        (b'{"a":1e999}', "$.a: a number that is not finite"),
        (b'{"a":-1E+400}', "$.a: a number that is not finite"),
        (b"1" * 310 + b".5", "$: a number that is not finite"),
        (b"1" * 250 + b"e99", "$: a number that is not finite"),
        (b'{"a":"\\ud800"}', "$.a: a lone surrogate"),
        (b'{"a":"\\uDFFF x"}', "$.a: a lone surrogate"),
        (b'{"a":"\\ude80\\ud83d"}', "$.a: a lone surrogate"),
        (b'{"\\ud800":1}', "a lone surrogate"),
        (b'{"a":"\\ud800","a":1}', "$.a: a lone surrogate"),
        (b'[{"b":{"a":NaN,"a":1}}]', "not finite"),
        (b"9" * 5000, "too many digits"),
        (b"[" * (MAX_DEPTH + 1) + b"]" * (MAX_DEPTH + 1), "nested deeper"),
        (b'{"a":' * 100 + b"1" + b"}" * 100, "nested deeper"),
        (b"[" * 500_000, "nested deeper"),
        (b'{\n "a": 1\n "b": 2}', "at line 3, column"),
        (b" \n", "the payload is not JSON: it is empty"),
        (b'["x",' * 100_000, "nested deeper"),
    ],
)
def test_invalid_json_bytes_are_rejected_without_leaking_the_payload(body: bytes, expected: str) -> None:
    with pytest.raises(PayloadInvalid) as caught:
        parse_json_bytes(body)
    assert expected in str(caught.value)
    assert caught.value.__cause__ is None
    assert caught.value.__context__ is None  # a parser's error would carry the payload along
    assert len(str(caught.value)) < 300


def test_duplicate_json_keys_are_rejected_only_when_requested() -> None:
    assert parse_json_bytes(b'{"a":1,"a":2}') == {"a": 2}
    for body in (b'{"a":1,"a":2}', b'[{"b":{"a":1,"\\u0061":2}}]'):
        with pytest.raises(PayloadInvalid, match="duplicate key"):
            parse_json_bytes(body, unique_keys=True)
    assert parse_json_bytes(b'{"a":{"a":1}}', unique_keys=True) == {"a": {"a": 1}}


@pytest.mark.parametrize("body", [b'"\\"' * 200_000, b'"' * 400_000, b'"\\' * 200_000, b"{[" * 100 + b'"\\"' * 100_000])
def test_pathological_json_bodies_are_rejected_within_five_seconds(body: bytes) -> None:
    started = datetime.now(UTC)
    with pytest.raises(PayloadInvalid):
        parse_json_bytes(b"[" * 70 + body)
    assert datetime.now(UTC) - started < timedelta(seconds=5)


@pytest.mark.slow
@given(st.one_of(st.binary(max_size=60), st.text(max_size=60).map(lambda t: t.encode("utf-8", "surrogatepass"))))
def test_arbitrary_bytes_either_parse_or_raise_payload_invalid(body: bytes) -> None:
    try:
        value = parse_json_bytes(body)
    except PayloadInvalid:
        return
    # Whatever is accepted can be encoded again: no surrogate, no NaN got through.
    canonical_json(value)


@given(st.text(alphabet='{}[]":,\\u dD8NaInfity019.eE+-', max_size=40).map(str.encode))
def test_json_like_input_either_parses_or_raises_payload_invalid(body: bytes) -> None:
    try:
        value = parse_json_bytes(body)
    except PayloadInvalid:
        return
    canonical_json(value)


# --- instants ---------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("value", "expected_us"),
    [
        (datetime(1970, 1, 1, tzinfo=UTC), 0),
        (datetime(2026, 8, 21, 2, 0, 0, 1, tzinfo=UTC), 1_787_277_600_000_001),
        (datetime(2026, 8, 21, 4, 0, tzinfo=timezone(timedelta(hours=2))), 1_787_277_600_000_000),
        (datetime(2026, 8, 21, 4, 0, tzinfo=ZoneInfo("Europe/Berlin")), 1_787_277_600_000_000),
        (datetime(1969, 12, 31, 23, 59, 59, 999_999, tzinfo=UTC), -1),
        (datetime(9999, 12, 31, 23, 59, 59, 999_999, tzinfo=UTC), 253_402_300_799_999_999),
        (datetime(2026, 10, 25, 2, 30, fold=0, tzinfo=ZoneInfo("Europe/Berlin")), 1_792_888_200_000_000),
        (datetime(2026, 10, 25, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Berlin")), 1_792_891_800_000_000),
    ],
)
def test_datetime_converts_exactly_to_utc_microseconds(value: datetime, expected_us: int) -> None:
    assert utc_us(value) == expected_us


@pytest.mark.promise("bad-times")
@pytest.mark.parametrize("value", [datetime(2026, 1, 1), date(2026, 1, 1), "2026-01-01T00:00:00Z", 0, None])  # noqa: DTZ001
def test_naive_datetimes_and_non_datetimes_are_rejected(value: Any) -> None:
    with pytest.raises(InvalidInput) as caught:
        utc_us(value, "at")
    assert caught.value.param == "at"


# --- durations --------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("value", "expected_us"),
    [
        (0, 0),
        (1, S),
        (0.5, S // 2),
        (2.3, 2_300_000),
        (0.0000004, 0),
        (-0.0, 0),
        (timedelta(0), 0),
        (timedelta(minutes=15, microseconds=1), 900_000_001),
        ("15m", 900 * S),
        ("1h30m", 5400 * S),
        ("1h 30m", 5400 * S),
        ("500ms", 500_000),
        ("2 s", 2 * S),
        (" 2s ", 2 * S),
        ("1.5h", 5400 * S),
        ("250us", 250),
        ("1w2d3h4m5s6ms7us", ((((7 + 2) * 24 + 3) * 60 + 4) * 60 + 5) * S + 6007),
        ("90", 90 * S),
        ("0.25", 250_000),
        ("0s", 0),
        ("0.0000001s", 0),
        ("3660d", TEN_YEARS),
        (timedelta(days=3660), TEN_YEARS),
        (3660 * 86_400, TEN_YEARS),
    ],
)
def test_valid_durations_convert_to_microseconds(value: Any, expected_us: int) -> None:
    assert duration_us(value) == expected_us


@pytest.mark.promise("bad-times")
@pytest.mark.parametrize(
    "value",
    [
        -1,
        -0.001,
        -5e-324,
        timedelta(microseconds=-1),
        math.nan,
        math.inf,
        -math.inf,
        1e300,
        10**30,
        3660 * 86_400 + 1,
        timedelta(days=3660, microseconds=1),
        timedelta.max,
        True,
        False,
        None,
        b"15m",
        Decimal(1),
        [1],
        "",
        " ",
        "m",
        "-15m",
        "-1",
        "--1",
        "-" * 5000,
        "1.s",
        "1,5s",
        "15 m 3",
        "15mm",
        "15M",
        "1h1h",
        "1h30",
        "30 1h",
        "inf",
        "nan",
        "١٥m",
        "１５m",
        "3661d",
        "9" * 18 + "w",
        "9" * 30 + "s",
        "1s\x00",
    ],
)
def test_invalid_durations_are_rejected(value: Any) -> None:
    with pytest.raises(InvalidInput) as caught:
        duration_us(value, "delay")
    assert caught.value.param == "delay"
    assert str(caught.value).isascii()


@pytest.mark.slow
@given(st.text(max_size=20) | st.floats() | st.integers() | st.timedeltas())
def test_durations_are_in_range_or_refused(value: Any) -> None:
    try:
        parsed_us = duration_us(value)
    except InvalidInput:
        return
    assert isinstance(parsed_us, int)
    assert 0 <= parsed_us <= TEN_YEARS


@given(st.integers(0, TEN_YEARS))
def test_durations_convert_to_microseconds_without_rounding(number: int) -> None:
    assert duration_us(timedelta(microseconds=number)) == number
    assert duration_us(f"{number}us") == number
    assert duration_us(f"{number // S}.{number % S:06d}s") == number

"""What SQL derives is what Python derives: the frozen vectors, and thousands of generated values.

The generated cases are compared in batches, one query each. They come from a fixed seed, so that a failure repeats.
"""

import json
import random
from collections.abc import Callable, Iterator
from typing import Any
from uuid import UUID

import pytest
from tests.ledger.postgres.sql_support import (
    SCHEMA,
    Sql,
    error_message,
    select_each,
    select_one,
    session,
    some_json,
    some_text,
)
from tests.support.identity_reference import CASES, SAMPLE_UUID, from_json, frozen, reference_item
from tests.support.policies import full_policy
from tests.support.services.postgres import PostgresServer

from redrive.domain import identity, values
from redrive.domain.envelope import payload_hash
from redrive.domain.event_filter import EventFilter
from redrive.domain.payload import canonical_json
from redrive.domain.policy import (
    DURATION_FIELDS,
    JOBS,
    WEBHOOKS,
    Jitter,
    OnUnknown,
    Policy,
    ResolvedPolicy,
    policy_table,
)
from redrive.errors import InvalidInput


@pytest.fixture(scope="module")
def sql(postgres: PostgresServer) -> Iterator[Sql]:
    with session(postgres) as conn:
        yield conn


# ---- the frozen vectors -----------------------------------------------------------------------


def sql_part(part: Any) -> tuple[str, list[Any]]:
    """The expression that encodes a part, and its parameters. Text with NUL is beyond SQL's text: given as bytes."""
    match part:
        case None:
            return "@part(NULL::text)", []
        case bool():
            return "@part(%s::boolean)", [part]
        case int():
            return "@part(%s::numeric)", [str(part)]
        case str() if "\x00" in part:
            return "@item('s', %s::bytea)", [part.encode()]
        case str():
            return "@part(%s::text)", [part]
        case bytes():
            return "@part(%s::bytea)", [part]
        case UUID():
            return "@part(%s::uuid)", [str(part)]
        case ():
            return "@tuple(VARIADIC '{}')", []
        case tuple():
            inner = [sql_part(item) for item in part]
            return f"@tuple({', '.join(text for text, _ in inner)})", [
                param for _, part_params in inner for param in part_params
            ]
    raise AssertionError(part)


@pytest.mark.promise("sql-identity")
@pytest.mark.parametrize("name", CASES)
def test_sql_id_derivation_matches_the_golden_vectors(sql: Sql, name: str) -> None:
    vector = frozen()[name]
    parts = tuple(map(from_json, vector["parts"]))
    raw, number = bytes.fromhex(vector["id_hex"]), int(vector["number"])
    encoded = [sql_part(part) for part in parts]
    assert select_one(sql, encoded[-1][0], *encoded[-1][1]) == reference_item(parts[-1])
    text, params = "||".join(t for t, _ in encoded), [param for _, part_params in encoded for param in part_params]
    assert select_one(sql, f"@derive(%s, {text})", vector["kind"], *params) == raw
    assert select_one(sql, "@number_of(%s::bytea)", raw) == number
    assert select_one(sql, "@to_text('dlv', %s::bytea)", raw) == f"dlv_{vector['base32']}"
    assert select_one(sql, "@from_text('dlv', %s)", f"dlv_{vector['base32']}") == raw
    match vector["kind"], parts:
        case "delivery", ("webhook", tenant, (bytes() as event, destination)):
            assert select_one(sql, "@webhook_delivery_id(%s, %s::bytea, %s)", tenant, event, destination) == raw
        case "delivery", (handler, tenant, _):
            key, params = encoded[-1]
            assert select_one(sql, f"@delivery_id(%s, %s, {key})", handler, tenant, *params) == raw
        case "event", (tenant, _):
            key, params = encoded[-1]
            assert select_one(sql, f"@event_id(%s, {key})", tenant, *params) == raw
        case "generation", (delivery, generation):
            assert select_one(sql, "@replay_id(%s::bytea, %s)", delivery, generation) == raw
        case "attempt", (delivery, fence):
            assert select_one(sql, "@attempt_id(%s::bytea, %s)", delivery, fence) == raw
        case "route", (handler, version):
            assert select_one(sql, "@route_of(%s, %s::int)", handler, version) == number
        case "flow", (handler, version, destination, tenant):
            assert select_one(sql, "@flow_of(%s, %s::int, %s, %s)", handler, version, destination, tenant) == number
        case "share", (tenant,):
            assert select_one(sql, "@share_of(%s)", tenant) == number
        case _:
            pytest.fail(f"no function derives {vector['kind']}")


@pytest.mark.promise("sql-identity")
def test_sql_and_python_ids_match_for_names_with_backslashes_and_unicode(sql: Sql) -> None:
    for name in ("a\\b", "\\x41", "\\\\101", "caf\u00e9", "\U0001f4e6", "tab\there"):
        assert select_one(sql, "@delivery_id(%s, %s, @key_of('1'))", name, name) == identity.delivery_id(name, name, 1)
        assert select_one(sql, "@flow_of(%s, 3, %s, %s)", name, name, name) == identity.compute_flow_id(
            name, 3, name, name
        )
        assert select_one(sql, "@payload_hash(%s, %s::bytea)", name, name.encode()) == payload_hash(name, name.encode())


@pytest.mark.promise("sql-identity")
def test_sql_ids_and_canonical_json_do_not_depend_on_session_settings(sql: Sql) -> None:
    expected = identity.delivery_id("a\\b", "t", "\x00\\"), canonical_json({"k": [0.1, 1e23, "\\\x00"]}).decode()
    text = json.dumps({"k": [0.1, 1e23, "\\\x00"]})
    with sql.transaction():
        sql.execute("SET LOCAL standard_conforming_strings = off")
        sql.execute("SET LOCAL extra_float_digits = -5")
        sql.execute("SET LOCAL bytea_output = escape")
        sql.execute("SET LOCAL search_path = pg_temp")
        key = json.dumps("\x00\\")
        assert select_one(sql, "encode(@delivery_id(%s, 't', @key_of(%s)), 'hex')", "a\\b", key) == expected[0].hex()
        assert select_one(sql, "@canonical_json(%s)", text) == expected[1]


# ---- IDs as text ------------------------------------------------------------------------------


@pytest.mark.promise("sql-identity")
def test_sql_converts_ids_to_and_from_text_like_python(sql: Sql) -> None:
    rng = random.Random(1)
    ids = [bytes(16), b"\xff" * 16, *(rng.randbytes(16) for _ in range(500))]
    texts = [identity.to_text("evt", raw) for raw in ids]
    assert select_each(sql, "@to_text('evt', v)", ids, "bytea") == texts
    assert select_each(sql, "@from_text('evt', v)", texts) == ids
    lookalikes = [text.upper().replace("0", "O").replace("1", rng.choice("iIlL")) for text in texts]
    assert select_each(sql, "@from_text('evt', v)", lookalikes) == ids


@pytest.mark.promise("sql-bad-input")
@pytest.mark.parametrize(
    "text",
    ["", "dlv_", "evt_" + "0" * 26, "dlv_" + "0" * 25, "dlv_" + "0" * 27, "dlv_" + "u" * 26, "dlv_8" + "0" * 25, "dlv"],
)
def test_malformed_ids_are_refused(sql: Sql, text: str) -> None:
    with pytest.raises(InvalidInput):
        identity.from_text("dlv", text)
    assert "dlv_ ID" in error_message(sql, "@from_text('dlv', %s)", text)


# ---- keys -------------------------------------------------------------------------------------


def random_key(rng: random.Random, depth: int = 0) -> Any:
    match rng.randrange(8 if depth < 4 else 5):
        case 0:
            return None
        case 1:
            return rng.random() < 0.5
        case 2:
            return rng.choice((0, 1, -1, rng.randrange(-(10**6), 10**6)))
        case 3:
            return rng.choice((1, -1)) * rng.getrandbits(rng.choice((63, 64, 128, 256)))
        case 4:
            return rng.choice(
                (some_text(rng), str(rng.randrange(-99, 99)), "02", "2\n", "9" * 78, "9" * 79, str(SAMPLE_UUID))
            )
        case _:
            return [random_key(rng, depth + 1) for _ in range(rng.randrange(4))]


@pytest.mark.slow
@pytest.mark.promise("sql-identity")
def test_sql_encodes_json_idempotency_keys_like_python(sql: Sql) -> None:
    rng = random.Random(2)
    texts = [some_json(rng, random_key(rng)) for _ in range(3000)]
    accepted: dict[str, bytes] = {}
    for text in texts:
        try:
            accepted[text] = identity.encode_key(json.loads(text))
        except InvalidInput:
            pass
    assert len(accepted) > 1000
    refused = select_each(sql, f"pg_temp.refused('SELECT {SCHEMA}.key_of($1::json)', v)", texts)
    assert [text not in accepted for text in texts] == refused
    assert True in refused
    assert select_each(sql, "@key_of(v::json)", list(accepted)) == list(accepted.values())
    assert select_each(sql, "@possible_ids('h', 't', v::json)", list(accepted)) == [
        list(identity.possible_delivery_ids("h", "t", json.loads(text))) for text in accepted
    ]
    assert select_each(sql, "@delivery_id('h', 't', @key_of(v::json))", list(accepted)) == [
        identity.delivery_id("h", "t", json.loads(text)) for text in accepted
    ]


@pytest.mark.promise("sql-bad-input")
@pytest.mark.parametrize(
    ("key", "expected_error"),
    [
        (None, "key is missing"),
        ("null", "key is missing"),
        ('""', "key is missing"),
        ("[]", "key is missing"),
        ('[null, "", [ ]]', "key is missing"),
        ("1.0", "must be an integer"),
        ("1e2", "must be an integer"),
        ('["a", 0.5]', "must be an integer"),
        (str(2**256), "256 bits"),
        (f"-{2**256}", "256 bits"),
        ("9" * 30_000, "256 bits"),
        ("9" * 100_000, "longer than 32768"),
        ("{}", "cannot be an object"),
        ('["a", {"b": 1}]', "cannot be an object"),
        ('"\\ud800"', "lone surrogate"),
        ('"\\udc00\\ud800"', "lone surrogate"),
        (json.dumps("x" * 4079), "longer than 4096"),
        ("[" * 200 + "1" + "]" * 200, "nested too deeply"),
    ],
)
def test_sql_rejects_invalid_idempotency_keys(sql: Sql, key: str | None, expected_error: str) -> None:
    assert expected_error in error_message(sql, "@key_of(%s)", key)


@pytest.mark.promise("sql-identity")
def test_sql_accepts_idempotency_keys_at_the_size_and_depth_limits(sql: Sql) -> None:
    assert len(select_one(sql, "@key_of(%s)", json.dumps("x" * 4078))) == identity.MAX_KEY_BYTES
    assert select_one(sql, "@key_of(%s)", str(2**256 - 1)) == identity.encode_key(2**256 - 1)
    deep = "[" * 100 + "1" + "]" * 100
    assert select_one(sql, "@key_of(%s)", deep) == identity.encode_key(json.loads(deep))


@pytest.mark.promise("sql-identity")
def test_sql_formats_idempotency_keys_for_display_like_python(sql: Sql) -> None:
    keys: list[Any] = [
        "order-1",
        7,
        -0,
        True,
        ["order", 7, None, False, ""],
        "x" * 300,
        ["a" * 150, "b" * 150],
        "\\u0000 \\",
    ]
    assert select_each(sql, "@key_text(v::json)", list(map(json.dumps, keys))) == [
        identity.key_text(key) for key in keys
    ]


# ---- filters, names, policies -----------------------------------------------------------------


@pytest.mark.promise("sql-functions")
def test_sql_event_type_filters_match_like_python(sql: Sql) -> None:
    rng = random.Random(5)
    segments = ["a", "b", "A", "a_b", "axb", "-", "aa"]
    cases = []
    for _ in range(3000):
        pattern_segments = [rng.choice((*segments, "*", "*")) for _ in range(rng.randrange(1, 5))]
        text = rng.choice(
            (".".join(pattern_segments), ".".join(pattern_segments), ".".join([*pattern_segments, "**"]), "*", "**")
        )
        type_segments = [
            rng.choice(segments) if item == "*" or rng.random() < 0.1 else item for item in pattern_segments
        ]
        type_segments = type_segments[: rng.choice((9, 9, 1, 2))] + rng.choice(([], [], ["a"], ["a", "b"]))
        cases.append((text, ".".join(type_segments)))
    expected = [EventFilter.parse(text).matches(event_type) for text, event_type in cases]
    assert 500 < sum(expected) < 2500
    pairs = [json.dumps(case) for case in cases]
    assert select_each(sql, "@filter_matches(v::json->>0, v::json->>1)", pairs) == expected


def python_refuses(check: Callable[[object, str], object], value: str) -> bool:
    try:
        check(value, "name")
    except InvalidInput:
        return True
    return False


@pytest.mark.promise("sql-bad-input")
@pytest.mark.parametrize(
    ("function", "check"),
    [
        ("check_label", values.check_label),
        ("check_slug", values.check_slug),
        ("check_event_type", values.check_event_type),
    ],
)
@pytest.mark.full
def test_sql_name_validation_matches_python(sql: Sql, function: str, check: Callable[[object, str], object]) -> None:
    points = [*range(1, 0x3100), 0xE000, 0xFEFF, 0xFFFF, 0x10000, 0x10FFFF]
    names = [form.format(chr(point)) for point in points for form in ("{}", "a{}b", "{}b", "b{}")]
    names += [
        "",
        "a" * 200,
        "a" * 201,
        "\u00e9" * 200,
        "\u00e9" * 201,
        "a..b",
        ".a",
        "a.",
        "a.b-c_d.E9",
        "-a",
        "a\n",
        "a:b",
    ]
    expected = [python_refuses(check, name) for name in names]
    assert True in expected
    assert False in expected
    refused_in_sql = select_each(sql, f"pg_temp.refused('SELECT {SCHEMA}.{function}($1, ''name'')', v)", names)
    assert [
        repr(name)
        for name, sql_refuses, python_result in zip(names, refused_in_sql, expected, strict=True)
        if sql_refuses is not python_result
    ] == []


def random_policy(rng: random.Random) -> ResolvedPolicy:
    def time(maximum: int) -> int:
        return rng.randrange(1, maximum)

    floor, cap = sorted((time(10**9), time(10**9)))
    return full_policy(
        max_attempts=rng.randrange(1, 1001),
        max_age=time(10**13),
        base=time(10**9),
        factor=rng.choice((1, 2, 1.5, 1.1, 1000, rng.uniform(1, 1000))),
        cap=cap,
        floor=floor,
        jitter=rng.choice(list(Jitter)),
        retry_after_cap=time(10**12),
        on_unknown=rng.choice(list(OnUnknown)),
    )


def policy_json(policy: ResolvedPolicy) -> str:
    """Write durations in seconds. Before PostgreSQL 15, each number in an interval must fit in 32 bits."""
    durations = {name: f"{getattr(policy, name) / 10**6:.6f} seconds" for name in DURATION_FIELDS}
    return json.dumps(policy_table(policy) | durations)


@pytest.mark.promise("sql-bad-input")
def test_sql_retry_policy_parsing_matches_python(sql: Sql) -> None:
    rng = random.Random(6)
    policies = [JOBS, WEBHOOKS, *(random_policy(rng) for _ in range(300))]
    policies = [*policies, full_policy(count_throttled=True)]
    sql_policies = select_each(sql, "to_json(@policy_of(v::json, NULL, 'job', ''))", [policy_json(p) for p in policies])
    assert sql_policies == [
        {"spec": p.spec(), "version": p.version, "max_attempts": p.max_attempts, "max_age": p.max_age} for p in policies
    ]
    for spec in ("{}", '{"max_attempts": 3, "factor": 2}', '{"factor": 1e1, "jitter": "none"}'):
        expected = full_policy(**json.loads(spec)).version
        assert select_one(sql, "(@policy_of(%s, %s, 'job', '')).version", spec, JOBS.spec()) == expected


@pytest.mark.promise("sql-bad-input")
@pytest.mark.parametrize(
    ("spec", "expected_error"),
    [
        ("[]", "must be an object"),
        ('{"max_attempt": 3}', "unknown field"),
        ('{"max_attempts": 0}', "max_attempts is out of range"),
        ('{"max_attempts": 1001}', "max_attempts is out of range"),
        ('{"max_attempts": 3.0}', "max_attempts must be an integer"),
        ('{"max_attempts": "3"}', "max_attempts must be an integer"),
        ('{"max_age": 0}', "max_age is out of range"),
        ('{"max_age": "11 years"}', "max_age is out of range"),
        ('{"max_age": "soon"}', "max_age is not a valid"),
        ('{"cap": true}', "cap must be text"),
        ('{"base": "-1s"}', "base is out of range"),
        ('{"floor": "181 minutes"}', "floor must not be more than cap"),
        ('{"factor": 0.5}', "factor must be 1 to 1000"),
        ('{"factor": "2"}', "factor must be 1 to 1000"),
        ('{"jitter": "some"}', "jitter must be"),
        ('{"max_age": 3600}', "max_age must be text"),
        ('{"base": 1000000}', "base must be text"),
        ('{"on_unknown": "ask"}', "on_unknown must be"),
    ],
)
def test_sql_rejects_invalid_retry_policies(sql: Sql, spec: str, expected_error: str) -> None:
    assert expected_error in error_message(sql, "@policy_of(%s, %s, 'job', '')", spec, JOBS.spec())


@pytest.mark.promise("policy-times")
@pytest.mark.parametrize("field", ["max_age", "base"])
def test_policy_durations_parse_as_in_python(sql: Sql, field: str) -> None:
    for text in ['"5m"', '"1h30m"', '"500ms"', '"90s"', '"2d"', '"1800us"', '"3600"']:
        expected = getattr(Policy(**{field: json.loads(text)}), field)
        assert select_one(sql, f"@policy_time(%s, '{field}')", text) == expected

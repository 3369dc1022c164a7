"""Canonical JSON in SQL is Python's, byte for byte: the payload's hash decides between a duplicate and a conflict.

The generated cases are compared in batches, one query each. They come from a fixed seed, so that a failure repeats.
"""

import json
import math
import random
import struct
from collections.abc import Iterator
from typing import Any

import pytest
from tests.ledger.postgres.sql_support import Sql, error_message, select_each, select_one, session, some_json, some_text
from tests.support.services.postgres import PostgresServer

from redrive.domain.payload import canonical_json, parse_json_bytes


@pytest.fixture(scope="module")
def sql(postgres: PostgresServer) -> Iterator[Sql]:
    with session(postgres) as conn:
        yield conn


def random_float(rng: random.Random) -> float:
    while not math.isfinite(number := struct.unpack("<d", rng.randbytes(8))[0]):
        pass
    return float(
        rng.choice((number, rng.uniform(-1e6, 1e6), round(rng.uniform(-100, 100), 2), float(rng.randrange(9))))
    )


def random_value(rng: random.Random, depth: int = 0) -> Any:
    match rng.randrange(10 if depth < 4 else 6):
        case 0:
            return rng.choice((None, True, False))
        case 1:
            return rng.choice((1, -1)) * rng.getrandbits(rng.choice((1, 8, 63, 64, 300)))
        case 2:
            return random_float(rng)
        case 3 | 4 | 5:
            return some_text(rng)
        case 6 | 7:
            return [random_value(rng, depth + 1) for _ in range(rng.randrange(5))]
        case _:
            return {some_text(rng): random_value(rng, depth + 1) for _ in range(rng.randrange(6))}


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("sql-identity")
def test_sql_canonical_json_matches_python_for_random_values(sql: Sql) -> None:
    rng = random.Random(3)
    texts = [some_json(rng, random_value(rng)) for _ in range(2000)]
    expected = [canonical_json(json.loads(text)).decode() for text in texts]
    assert len(set(expected)) > 1000
    assert select_each(sql, "@canonical_json(v::json)", texts) == expected


def halfway_decimal(rng: random.Random) -> str:
    """A decimal exactly between two doubles: Python prints it where it is the shortest, PostgreSQL never does."""
    exponent = rng.randrange(1, 60)
    return f"{(2 * (rng.getrandbits(52) | 1 << 52) + 1) << exponent}.0"


@pytest.mark.promise("sql-identity")
@pytest.mark.full
def test_sql_canonical_json_formats_floats_like_python(sql: Sql) -> None:
    rng = random.Random(4)
    texts = [repr(random_float(rng)) for _ in range(3000)] + [halfway_decimal(rng) for _ in range(3000)]
    for exponent in range(-1074, 1024):
        power = math.ldexp(1.0, exponent)
        texts += [repr(neighbour) for neighbour in (math.nextafter(power, 0), power, math.nextafter(power, math.inf))]
    texts += [
        f"{digit}{fraction}e{power}" for digit in (1, 2, 5, 9) for fraction in ("", ".5") for power in range(-330, 308)
    ]
    for _ in range(2000):
        number, places = rng.uniform(-1, 1) * 10 ** rng.randrange(-20, 20), rng.randrange(1, 25)
        texts.append(rng.choice((f"{number:.{places}e}", f"{number:.{places}f}")))
    texts += ["-0.0", "-0e7", "1E5", "1e+5", "0.1e-400", "1e-99999", f"0.{'0' * 400}1e5", f"1{'0' * 400}e-405"]
    texts += [
        "2.4703282292062327e-324",
        "2.4703282292062329e-324",
        "1.7976931348623158e308",
        "100000.0",
        "1e16",
        "1e15",
    ]
    texts = [text for text in texts if math.isfinite(float(text))]
    expected = [canonical_json(parse_json_bytes(text.encode())).decode() for text in texts]
    assert select_each(sql, "@canonical_json(v::json)", texts) == expected


@pytest.mark.promise("exact-decimals")
def test_sql_canonical_json_keeps_the_digits_that_a_double_would_change(sql: Sql) -> None:
    exact = ["[0.123456789012345678901]", '{"a":-12345678901234567.89}', "1E-400"]
    assert select_each(sql, "@canonical_json(v::json)", [*exact, "1.1000000000000000000"]) == [*exact, "1.1"]


@pytest.mark.promise("sql-identity")
def test_sql_canonical_json_sorts_object_keys_by_code_point(sql: Sql) -> None:
    keys = [
        "\x00",
        "\x00\x00",
        "\x01",
        "",
        "Z",
        "a",
        "B",
        "aa",
        "\u00e9",
        "e\u0301",
        "\uffff",
        "\U00010000",
        "\ue000",
        "\\",
    ]
    value = dict.fromkeys(keys, 0)
    assert select_one(sql, "@canonical_json(%s)", json.dumps(value)) == canonical_json(value).decode()


@pytest.mark.promise("sql-bad-input")
@pytest.mark.parametrize(
    ("text", "expected_error"),
    [
        ('{"a": 1, "a": 1}', "duplicate key"),
        ('{"a": 1, "\\u0061": 1}', "duplicate key"),
        ('[[{"b": [], "b": {}}]]', "duplicate key"),
        ("1e309", "not finite"),
        ("[-1e400]", "not finite"),
        ("1" + "0" * 310 + ".0", "not finite"),
        ('"\\ud800"', "lone surrogate"),
        ('{"\\udc00": 1}', "lone surrogate"),
        ('["\\\\\\ud83d\\u0000\\udce6"]', "lone surrogate"),
        ("9" * 2467, "too many digits"),
        ("[" * 65 + "]" * 65, "deeper than 64"),
        ('{"a":' * 65 + "1" + "}" * 65, "deeper than 64"),
    ],
)
def test_sql_canonical_json_rejects_invalid_payloads(sql: Sql, text: str, expected_error: str) -> None:
    assert expected_error in error_message(sql, "@canonical_json(%s)", text)


@pytest.mark.promise("sql-bad-input")
def test_sql_canonical_json_accepts_payloads_at_the_depth_and_number_limits(sql: Sql) -> None:
    for text in ("[" * 64 + "]" * 64, "9" * 2466, '"\\\\ud800"', '"\\ud83d\\udce6"', '"\\\\\\ud83d\\udce6"'):
        assert select_one(sql, "@canonical_json(%s)", text) == canonical_json(json.loads(text)).decode()
    assert select_one(sql, "@canonical_json(NULL)") == "null"

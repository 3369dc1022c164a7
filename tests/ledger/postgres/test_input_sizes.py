"""Large inputs to the SQL functions: values that cross the blocks in which they are read, and the size limits."""

import json
import random
import re
from collections.abc import Iterator

import pytest
from tests.ledger.postgres.sql_support import Sql, error_message, select_each, select_one, session, some_json, some_text
from tests.support.services.postgres import PostgresServer

from redrive.domain import identity
from redrive.domain.payload import canonical_json, parse_json_bytes
from redrive.domain.policy import JOBS, policy_table

BLOCK_BYTES = 8192
POLICY = json.dumps(policy_table(JOBS))

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def sql(postgres: PostgresServer) -> Iterator[Sql]:
    with session(postgres) as conn:
        yield conn


def assert_canonical_as_in_python(sql: Sql, texts: list[str]) -> None:
    expected = [canonical_json(parse_json_bytes(text.encode())).decode() for text in texts]
    assert select_each(sql, "@canonical_json(v::json)", texts) == expected


@pytest.mark.promise("sql-identity")
def test_block_may_end_at_any_byte_of_a_payload(sql: Sql) -> None:
    text = (
        r'{"z\"{,":[-0,1.50E+2,true,null,{},[]], "\u0000":"\\\\\"\ud83d\uDCE6\\ud83d\u00010\u005cu00010\/é📦",'
        r'"\u0001":{"b":"\\","a":-12},"":false}'
    )
    assert_canonical_as_in_python(sql, [" " * (BLOCK_BYTES - cut) + text for cut in range(len(text.encode()) + 1)])


@pytest.mark.promise("sql-identity")
def test_values_that_span_many_blocks_match_python(sql: Sql) -> None:
    rng = random.Random(7)
    long_text = "".join(some_text(rng) for _ in range(6000))
    records = {f"{some_text(rng)}{n}": {"b": [n, {"y": n / 4, "x": None}], "a": some_text(rng)} for n in range(400)}
    values = [long_text, {long_text: 1, "\x00": [records, long_text], long_text + "a": records}, "1" * 30_000]
    numbers = [f"[1,0.{'1' * 30_000},2.50]", f"1.{'0' * 30_000}", f"0.{'0' * 30_000}1", "[" + "1.0e1," * 4000 + "-0]"]
    assert_canonical_as_in_python(sql, [some_json(rng, value) for value in values] + numbers)


@pytest.mark.promise("sql-bad-input")
def test_lone_surrogate_is_refused_at_the_end_of_a_block(sql: Sql) -> None:
    for text in (r'"\ud83d"', r'"\ud83d\ud83d\udce6"', r'"\ud83d\udce6\udce6"'):
        for cut in range(len(text)):
            assert "lone surrogate" in error_message(sql, "@canonical_json(%s)", " " * (BLOCK_BYTES - cut) + text)


@pytest.mark.promise("sql-functions")
@pytest.mark.parametrize(
    "payload",
    ["[" + " " * 50_000 + "1]", '"' + r"\u0041\u0000\\\"é" * 3000 + '"', f"[1.{'0' * 50_000},{'1e15,' * 100}0]"],
    ids=["whitespace", "escapes", "numbers"],
)
def test_size_limit_applies_to_the_canonical_form(sql: Sql, payload: str) -> None:
    expected = canonical_json(json.loads(payload))
    call = "@body_of(%s, NULL, true, '')"
    with sql.transaction(force_rollback=True):
        sql.execute(f"SET LOCAL redrive.max_payload_bytes = {len(expected)}")
        assert select_one(sql, call, payload) == expected
        sql.execute(f"SET LOCAL redrive.max_payload_bytes = {len(expected) - 1}")
        assert f"is {len(expected)} bytes" in error_message(sql, call, payload)


@pytest.mark.promise("sql-bad-input")
@pytest.mark.parametrize(
    "call", [f"@enqueue('job', %s, '1', policy => '{POLICY}')", "@publish('a', %s, '1')"], ids=["job", "event"]
)
def test_oversized_payload_is_read_only_up_to_the_limit(sql: Sql, call: str) -> None:
    message = error_message(sql, call, json.dumps({"content": "x" * 3_000_000}))
    (counted,) = re.findall(r"is at least (\d+) bytes, the limit is 1048576", message)
    assert int(counted) <= 1_048_576 + BLOCK_BYTES


@pytest.mark.promise("sql-bad-input")
def test_oversized_body_is_refused_before_it_is_parsed(sql: Sql) -> None:
    with sql.transaction(force_rollback=True):
        sql.execute("SET LOCAL redrive.max_payload_bytes = 10")
        assert select_one(sql, "@bytes_of(%s, 'body')", json.dumps("\x00" * 10)) == bytes(10)
        assert "body is at least 11 bytes" in error_message(sql, "@bytes_of(%s, 'body')", json.dumps("\x00" * 11))
    assert "is 1048577 bytes" in error_message(sql, "@publish('a', event_id => '1', body => %s)", b"[" * 1_048_577)


@pytest.mark.promise("sql-bad-input")
@pytest.mark.parametrize(
    ("call", "argument"),
    [
        ("@cancel('acme', to_json(%s::text))", "key"),
        ("@enqueue('job', key => '1', policy => json_build_object('jitter', %s::text))", "policy"),
        ("@publish('a', '1', to_json(%s::text))", "event_id"),
        ("@publish('a', '1', '1', channels => ARRAY[%s])", "channels"),
        ("@publish('a', '1', '1', sequence => %s)", "sequence"),
        ("@enqueue_many(json_build_array(json_build_object('delay', %s::text)))", "item 1: delay"),
    ],
)
def test_oversized_argument_is_refused_before_it_is_parsed(sql: Sql, call: str, argument: str) -> None:
    assert f"{argument} is longer than 32768 bytes" in error_message(sql, call, "x" * 40_000)


@pytest.mark.promise("sql-identity")
def test_longest_key_is_accepted_with_every_character_escaped(sql: Sql) -> None:
    assert select_one(sql, "@key_of(%s)", json.dumps("\x00" * 4078)) == identity.encode_key("\x00" * 4078)


@pytest.mark.promise("sql-identity")
def test_batch_preserves_nul_and_text_that_resembles_it(sql: Sql) -> None:
    value = "\x00\x010\x011\x01\\u0000\\u00010\\\x00"
    items = json.dumps([{"body": value}])
    assert select_one(sql, "vals[1]::text FROM @batch_of(%s, '{body}')", items) == json.dumps(value)
    assert select_one(sql, "@bytes_of(vals[1], 'body') FROM @batch_of(%s, '{body}')", items) == value.encode()

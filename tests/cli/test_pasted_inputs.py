"""Addresses, schemas and files, as other systems produce them."""

import json

import pytest
from tests.support.cli_rig import run

from redrive.brokers.settings import parse_queues
from redrive.errors import ConfigError
from redrive.tuning.doctor import rows
from redrive.webhooks.schema import CompiledSchema

ACCOUNT = "https://sqs.eu-west-1.amazonaws.com/123456789012"
AT = "2026-12-30T14:00:00.123Z"


@pytest.mark.parametrize("dead", [f"{ACCOUNT}/failed", "arn:aws:sqs:eu-west-1:123456789012:failed"])
def test_sqs_dead_letter_queue_can_be_an_address_in_the_same_account_and_region(dead):
    for options in ({}, {"url": f"{ACCOUNT}/orders"}, {"queue": dead.replace("failed", "orders")}):
        queue = parse_queues({"orders": {"kind": "sqs", "dead": dead, **options}})["orders"]
        assert (queue.queue, queue.dead) == ("orders", "failed")
    for elsewhere in (dead.replace("123", "999"), dead.replace("eu-", "us-")):
        with pytest.raises(ConfigError, match="account and region"):
            parse_queues({"orders": {"kind": "sqs", "url": f"{ACCOUNT}/orders", "dead": elsewhere}})


@pytest.mark.parametrize(
    ("draft", "keywords", "valid", "invalid"),
    [
        ("-04", {"minimum": 1, "exclusiveMinimum": True, "additionalProperties": False}, b"2", b"1"),
        ("-06", {"dependencies": {"c": {}, "a": ["b"]}}, b'{"a":1,"b":1}', b'{"a":1}'),
        ("-07", {"items": [{"$ref": "#/definitions/a"}], "definitions": {"a": {"const": 1}}}, b"[1,2]", b"[2]"),
        ("/2019-09", {"items": {"$ref": "#"}, "multipleOf": 0.01}, b"[19.99]", b"[19.999]"),
    ],
)
def test_schema_follows_its_declared_draft(draft, keywords, valid, invalid):
    schema = CompiledSchema({"$schema": f"http://json-schema.org/draft{draft}/schema#", **keywords})
    assert schema.check(valid) is None
    assert schema.check(invalid) is not None


@pytest.mark.parametrize(
    "line",
    [
        f"{AT} 7 TID-ox1 Mail::Job JID-abc INFO: fail: 0.1 sec",
        f"{AT} pid=7 tid=ox1 class=Mail::Job jid=abc elapsed=0.1 INFO: fail",
        f"\x1b[1;34mINFO \x1b[0m {AT} pid=7 tid=ox1 jid=abc class=Mail::Job elapsed=0.1: fail",
        "[2026-12-30 14:00:00,123: INFO/MainProcess] Task Mail::Job[abc] received",
    ],
)
def test_worker_log_is_read_as_text_and_in_dockers_json(line):
    records = (json.dumps({"log": part, "stream": "stderr", "time": AT}) for part in (line[:40], line[40:] + "\r\n"))
    for text in (f"Booting\n{line}\n", "\n".join(records)):
        (row,) = rows.read(text, (), [])
        assert (row.get("jid", "uuid"), row.get("class", "name")) == ("abc", "Mail::Job")


@pytest.mark.slow
@pytest.mark.parametrize("saas", ["sqlite"], indirect=True)
def test_oversized_checkpoint_file_is_refused(saas, tmp_path):
    with (tmp_path / "dump").open("wb") as file:
        file.truncate(1 << 30)
    result = run("ledger", "audit", "verify", "--checkpoint", file.name, "--ledger", saas.url, "-o", "json")
    assert result.code == 2
    assert "16 MiB" in result.error["message"]

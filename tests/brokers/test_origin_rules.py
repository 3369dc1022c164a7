"""The rules that find the queue in which a broker's dead letter failed."""

import json
from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redrive.domain.message import QueueMessage
from redrive.domain.origin import Topology, locate_origin

SHARED = Topology(["billing", "shipping"], "error", shared=True)
ALONE = Topology(["billing"], "error")
OWN = Topology(["billing"], "billing.dlq")
BOUND = replace(SHARED, bindings={"billing": {"shop": ["order.*"]}, "shipping": {"shop": ["#.paid", "parcel.#"]}})
FAILED_Q = {"NServiceBus.FailedQ": "shipping"}


def deaths(*entries: str) -> dict[str, Any]:
    """Build ``x-death`` from entries of the form ``QUEUE REASON``, newest first."""
    return {"x-death": [dict(zip(("queue", "reason"), entry.split(), strict=True)) for entry in entries]}


def spring(exchange: str, key: str) -> dict[str, str]:
    return {"x-original-exchange": exchange, "x-original-routingKey": key}


@pytest.mark.parametrize("topology", [SHARED, ALONE, replace(OWN, default="billing")])
@pytest.mark.parametrize(
    "headers",
    [
        FAILED_Q,
        {"NServiceBus.FailedQ": b"shipping"},
        {"NServiceBus.AmazonSQS.Headers": json.dumps(FAILED_Q)},
        FAILED_Q | deaths("nsb.v2.delay-level-00 expired", "nsb.v2.delay-level-03 expired"),
        {"MT-Fault-InputAddress": "rabbitmq://broker:5672/shop/shipping?durable=true"},
        {"MT-Fault-InputAddress": "rabbitmq://broker/parcels?bind=true&queue=shipping"},
        {"MT-Fault-InputAddress": "amazonsqs://eu-west-1/shipping"},
        {"rbs2-source-queue": "shipping@RebusDirect"},
        spring("", "shipping"),
        spring("redrive.return.shipping", "billing"),
        deaths("shipping delivery_limit"),
        deaths("shipping rejected", "delay expired"),
        deaths("wait.30s expired", "wait.5s expired", "shipping rejected"),
        deaths("shipping rejected", "wait expired", "billing rejected"),
        deaths("shipping.dlq rejected", "shipping rejected"),
        deaths("errors rejected", "shipping rejected"),
        deaths("overflow maxlen", "shipping rejected"),
        deaths("wait expired") | {"x-first-death-queue": "shipping", "x-first-death-reason": "rejected"},
    ],
)
def test_source_queue_in_message_headers_overrides_the_configuration(
    headers: dict[str, Any], topology: Topology
) -> None:
    origin = locate_origin(QueueMessage(b"", headers), topology)
    assert (origin.queue, origin.doubt) == ("shipping", None)


@pytest.mark.parametrize(
    ("headers", "topology", "queue"),
    [
        ({}, ALONE, "billing"),
        ({}, SHARED, ""),
        ({}, replace(ALONE, shared=True), ""),
        ({}, replace(SHARED, default="shipping"), "shipping"),
        (spring("shop", "billing"), SHARED, ""),
        (spring("shop", "order.new"), ALONE, ""),
        (spring("shop", "order.new"), OWN, "billing"),
        (spring("shop", "order.new"), BOUND, "billing"),
        (spring("shop", "parcel"), BOUND, "shipping"),
        (spring("shop", "order.paid"), BOUND, ""),
        (spring("shop", "order.new.eu"), replace(BOUND, default="billing"), ""),
        (spring("shop", "order.new"), replace(SHARED, bindings={"billing": {"shop": ["#"]}}), ""),
        (spring("shop", "parcel") | deaths("billing rejected"), BOUND, ""),
        (FAILED_Q | deaths("billing rejected"), SHARED, ""),
        (deaths("shipping expired", "wait expired", "billing rejected"), SHARED, ""),
        (deaths("shipping.retry.5m expired", "shipping.retry.5s expired"), SHARED, "shipping"),
        (deaths("shipping.retry.5s expired"), OWN, ""),
        (deaths("billing.2.retry expired"), OWN, ""),
        (deaths("billing.priority expired"), OWN, ""),
        (deaths("retry.5s expired"), OWN, "billing"),
        (deaths("retry.5s expired"), ALONE, ""),
    ],
)
def test_source_queue_missing_from_headers_is_marked_as_assumed_or_unknown(
    headers: dict[str, Any], topology: Topology, queue: str
) -> None:
    origin = locate_origin(QueueMessage(b"", headers), topology)
    assert origin.queue == queue
    assert origin.doubt


def test_nservicebus_source_queue_is_read_from_envelope_headers_not_the_body() -> None:
    bodies = [json.dumps({part: FAILED_Q}).encode() for part in ("Headers", "Body")]
    assert [locate_origin(QueueMessage(body), SHARED).queue for body in bodies] == ["shipping", ""]


NAMES = ["x-death", "queue", "reason", "routing-keys", "x-first-death-queue", "MT-Fault-InputAddress"]
NAMES += ["NServiceBus.AmazonSQS.Headers", *FAILED_Q, *spring("", "")]
VALUES = st.recursive(
    st.none() | st.integers() | st.binary() | st.text(),
    lambda values: st.lists(values) | st.dictionaries(st.sampled_from(NAMES), values),
    max_leaves=8,
)


@pytest.mark.full
@given(st.dictionaries(st.sampled_from(NAMES), VALUES))
def test_malformed_headers_yield_a_source_queue_or_a_reason_it_is_unknown(headers: dict[str, Any]) -> None:
    origin = locate_origin(QueueMessage(b"", headers), BOUND)
    assert origin.queue or origin.doubt

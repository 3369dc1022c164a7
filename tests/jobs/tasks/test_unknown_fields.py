"""An undeclared field in a task's argument is refused, instead of leaving the intended field at its default."""

from dataclasses import dataclass, field
from typing import NamedTuple

import pydantic
import pytest
from typing_extensions import TypedDict

from redrive import PayloadInvalid, Redrive
from redrive.testing import Sandbox


@dataclass
class Refund:
    amount: int | None = None


@pydantic.dataclasses.dataclass
class CheckedRefund:
    amount: int | None = None


class RefundModel(pydantic.BaseModel):
    amount: int | None = None


class RefundWithInit(pydantic.BaseModel):
    amount: int | None = None
    parent: "RefundWithInit | None" = None

    def __init__(self, **fields):
        super().__init__(**fields)


class RefundDict(TypedDict, total=False):
    amount: int


class RefundTuple(NamedTuple):
    amount: int | None = None


class Order(pydantic.BaseModel):
    default: dict[str, list[RefundModel | None]]
    parent: "Order | None" = None


@dataclass
class Invoice:
    amount: int
    tax: int = field(init=False, default=0)

    def __post_init__(self):
        self.tax = self.amount // 5


class Foreign(pydantic.BaseModel, extra="ignore"):
    amount: int


class Open(pydantic.BaseModel, extra="allow"):
    amount: int


def in_order(refund):
    return {"default": {}, "parent": {"default": {"card": [refund]}}}


def register(annotation):
    """Return an application, its task with one parameter of this type, and the values that the task has received."""
    app, received = Redrive(), []

    def refund(value):
        received.append(value)

    refund.__annotations__["value"] = annotation
    return app, app.task(name="refund")(refund), received


@pytest.mark.promise("unknown-fields-refused")
@pytest.mark.parametrize(
    ("annotation", "wrap"),
    [
        *((cls, dict) for cls in (Refund, CheckedRefund, RefundModel, RefundDict, RefundTuple, Invoice)),
        (Order, in_order),
        (RefundWithInit, dict),
        (RefundWithInit, lambda refund: {"parent": refund}),
    ],
)
def test_unknown_field_is_refused_at_enqueue_and_in_a_stored_job(annotation, wrap):
    app, task, received = register(annotation)
    misspelled = wrap({"amount": 5, "amuont": 5})
    with Sandbox(app) as sandbox:
        with pytest.raises(PayloadInvalid, match="amuont"):
            task.enqueue(misspelled)
        app.enqueue("refund", {"value": misspelled})
        task.enqueue(wrap({"amount": 5}))
        sandbox.drain(may_die=True)
        assert [letter.category for letter in app.operations.dead_letters().items] == ["payload_invalid"]
    assert len(received) == 1


@pytest.mark.parametrize(("annotation", "expected"), [(Foreign, Foreign(amount=5)), (Open, Open(amount=5, note="a"))])
def test_type_that_sets_extra_keeps_its_rule(annotation, expected):
    app, task, received = register(list[annotation])
    with Sandbox(app) as sandbox:
        task.enqueue([{"amount": 5, "note": "a"}])
        sandbox.drain()
    assert received == [[expected]]


def test_application_can_still_validate_its_model_leniently():
    register(Order)
    assert Order.model_validate(in_order({"amuont": 5})).parent.default == {"card": [RefundModel()]}

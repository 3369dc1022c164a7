"""The assertion helper for messages tolerates rewording and rejects wrong facts."""

import pytest
from tests.support.wording import mentions


@pytest.mark.parametrize("text", ["25 were sent to bank", "Done: 25 deliveries reached bank."])
def test_text_assertion_helper_accepts_reworded_messages(text: str) -> None:
    assert mentions(text, "25", "bank")
    assert mentions(text, "25", "bank", at_start=True) == text.startswith("25")


@pytest.mark.parametrize(
    "text",
    [
        None,
        "125 bank",
        "0.25 bank",
        "25,000 bank",
        "25 banks",
        "bank 25",
        "25\nbank",
        "25 not bank",
        f"25{' ' * 61}bank",
    ],
)
def test_text_assertion_helper_rejects_wrong_or_unrelated_values(text: str | None) -> None:
    assert not mentions(text, "25", "bank")

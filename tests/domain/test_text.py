"""Text as Windows, editors and shells save it is the same text."""

from __future__ import annotations

import codecs

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redrive.domain.identity import delivery_id, look_alikes
from redrive.domain.text import as_utf8

BOMS = {
    "utf-8": codecs.BOM_UTF8,
    "utf-16-le": codecs.BOM_UTF16_LE,
    "utf-16-be": codecs.BOM_UTF16_BE,
    "utf-32-le": codecs.BOM_UTF32_LE,
    "utf-32-be": codecs.BOM_UTF32_BE,
}


@pytest.mark.slow
@pytest.mark.promise("files-as-people-save-them")
@given(st.text(st.characters(exclude_categories=["Cs"], exclude_characters="\0")), st.sampled_from(sorted(BOMS)))
def test_text_with_a_bom_is_converted_to_utf8(text: str, encoding: str) -> None:
    assert as_utf8(BOMS[encoding] + text.encode(encoding)) == text.encode()


@pytest.mark.parametrize("data", [b"", b"plain", b"\xff\xfeodd", b"\xff", "ä".encode("latin-1")])
def test_data_without_a_valid_bom_is_unchanged(data: bytes) -> None:
    assert as_utf8(data) == data


@pytest.mark.promise("look-alike-keys-refused")
@pytest.mark.parametrize(
    ("key", "similar_keys"),
    [
        ("666", [666]),
        (666, ["666"]),
        ("-5", [-5]),
        ("0666", []),
        ("6.5", []),
        (True, []),
        (("user", "7"), [("user", 7)]),
        (("7", "8"), [("7", 8), (7, "8"), (7, 8)]),
    ],
)
def test_numeric_key_and_its_string_form_are_flagged_as_lookalikes_and_get_different_ids(
    key: object, similar_keys: list[object]
) -> None:
    assert look_alikes(key) == similar_keys
    assert len({delivery_id("h", "t", candidate) for candidate in (key, *similar_keys)}) == 1 + len(similar_keys)

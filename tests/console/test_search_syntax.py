"""Parsing of the console's search syntax."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from redrive.console.search_syntax import quote_value, split_terms
from redrive.errors import InvalidInput


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("  handler:mail\tKeyError ", [("handler", "mail"), (None, "KeyError")]),
        ("location:app.py:12", [("location", "app.py:12")]),
        ("since:2026-08-21T03:00+02:00", [("since", "2026-08-21T03:00+02:00")]),
        ('location:"app.py:12 in send" x', [("location", "app.py:12 in send"), (None, "x")]),
        (r'tenant:"a \"b\" \\ \c"', [("tenant", r'a "b" \ \c')]),
        ("tenant:“Acme Ltd” key:'a b' key:o'neil", [("tenant", "Acme Ltd"), ("key", "a b"), ("key", "o'neil")]),
        ('"order:17" app.py:12', [(None, "order:17"), (None, "app.py:12")]),
        ("", []),
    ],
)
def test_search_is_split_into_keys_and_values(text: str, expected: list[tuple[str | None, str]]) -> None:
    assert [(term.key, term.value) for term in split_terms(text)] == expected


@pytest.mark.parametrize(
    "text", ["handler:", "handler: mail", 'tenant:" "', 'tenant:"a', 'tenant:"a"b', "a\0", "a" * 2001]
)
def test_malformed_search_is_rejected(text: str) -> None:
    with pytest.raises(InvalidInput):
        list(split_terms(text))


@pytest.mark.slow
@given(st.text("ab:\\\"'“” \t<", min_size=1).map(str.strip).filter(bool))
def test_quoted_value_is_read_back_unchanged(value: str) -> None:
    assert [(term.key, term.value) for term in split_terms(f"key:{quote_value(value)}")] == [("key", value)]

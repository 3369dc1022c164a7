"""Text files are UTF-8, and any other encoding is refused by name."""

import pytest

from redrive.domain.payload import parse_json_bytes
from redrive.domain.text import decode_text
from redrive.errors import InvalidInput, PayloadInvalid

WIDE_ENCODINGS = ["utf-16-le", "utf-16-be", "utf-32-le"]


@pytest.mark.promise("files-as-people-save-them")
@pytest.mark.parametrize("text", ["", "ä €\r\n", "\0\0\0the start of a log that was truncated while open"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_utf8_is_read_with_or_without_a_byte_order_mark(text: str, encoding: str) -> None:
    assert decode_text(text.encode(encoding), "a.txt") == text


@pytest.mark.promise("files-as-people-save-them")
@pytest.mark.parametrize(
    "data",
    [*(f"{mark}[1]".encode(name) for mark in ("", "\ufeff") for name in WIDE_ENCODINGS), "\ufeff1".encode("utf-32-be")],
)
def test_utf16_and_utf32_are_refused_by_name(data: bytes) -> None:
    with pytest.raises(InvalidInput, match=r"a\.txt is not UTF-8.*UTF-16"):
        decode_text(data, "a.txt")
    with pytest.raises(PayloadInvalid, match=r"UTF-16.*as UTF-8"):
        parse_json_bytes(data)


@pytest.mark.promise("files-as-people-save-them")
@pytest.mark.parametrize("mark", [b"", b"\xef\xbb\xbf"])
def test_windows_code_page_is_refused_with_its_line(mark: bytes) -> None:
    with pytest.raises(InvalidInput, match=r"not UTF-8: line 3 .*0xE4"):
        decode_text(mark + "a\nb\nä".encode("cp1252"), "a.txt")

"""Files of delivery IDs, as people save them."""

from dataclasses import fields

import pytest

from redrive.access.audit import csv_lines
from redrive.cli.id_file import parse_ids
from redrive.domain.identity import delivery_id, to_text
from redrive.errors import InvalidInput
from redrive.operations.replays.plans import ReplayItem

A, B, C = (to_text("dlv", delivery_id("job", "acme", key)) for key in "abc")


@pytest.mark.parametrize(
    "text",
    [
        "{a} {b}",
        "{a}, {b},",
        '["{a}", "{b}"]',
        "id\r\n{a}\r\n\r\n{b}\r\n",
        "dlv_id\r'{a}'\r\u201c{b}\u201d\u00a0",
        '"Delivery ID"\n"{a}"\n"Delivery ID"\n"{b}"',
        "# checked\n{a}\n# {c}\n{b}",
        "sep=;\nFailed in März;;\n;;\nTenant;ID;Note\nacme;{a};a, b\n;;\nacme;{b};",
        '#,note,delivery\n1,"two\nlines",{a}\n2,{c},{b}',
        "acme\t{a}\t\nacme\t{b}\tsee {c}",
        "DELIVERY  GEN  ERROR\n{a}  0  KeyError, twice\n{b}  0  -",
    ],
)
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_ids_are_read_from_lists_and_tables(text: str, encoding: str) -> None:
    assert parse_ids(text.format(a=A, b=B, c=C).encode(encoding), "ids.csv") == [A, B]


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le", "cp1252"])
def test_other_encodings_are_refused_by_name(encoding: str) -> None:
    with pytest.raises(InvalidInput, match=r"ids\.csv: .*not UTF-8"):
        parse_ids(f"delivery,note\n{A},März".encode(encoding), "ids.csv")


def test_only_the_delivery_column_of_a_replay_export_is_read() -> None:
    items = [ReplayItem(delivery, "failed", "a, b", None, False, original=C) for delivery in (None, A, None, B)]
    export = "".join(csv_lines(items, [field.name for field in fields(ReplayItem)]))
    assert parse_ids(export.encode(), "replay.csv") == [A, B]


@pytest.mark.parametrize(
    ("text", "line"),
    [
        (f"id\n{A}\n\n{B[:-1]}", 4),
        (f"{A[:-1]}\n{B}", 1),
        (f"{A[1:]}\n{B}", 1),
        (f"{A} {B}\n{C} oops", 2),
        (f"{A}\nacme,{B}\n{C}", 2),
        (f'delivery,note\n{A},"two\nlines"\nevt{B[3:]},', 4),
        (f'delivery,note\n{A},"open\n{B},', 2),
        (f"title\nold,new\n{A},{B}", 2),
        ("\norder-1\norder-2", 2),
    ],
)
def test_invalid_or_ambiguous_file_is_refused_with_its_line(text: str, line: int) -> None:
    with pytest.raises(InvalidInput, match=f"ids.csv, line {line}:"):
        parse_ids(text.encode(), "ids.csv")

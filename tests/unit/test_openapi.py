"""The OpenAPI file in the repository is the one that the table of routes makes."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from redrive.api.openapi import openapi, text
from redrive.api.router import routes

FILE = Path(__file__).parents[2] / "docs" / "openapi.json"


@pytest.mark.promise("api-described")
def test_the_file_is_up_to_date() -> None:
    assert FILE.read_text("utf-8") == text(), "run: python -m redrive.api > docs/openapi.json"


@pytest.mark.promise("api-described")
def test_every_route_is_described_and_has_a_name_of_its_own() -> None:
    found = [
        (method.upper(), path, operation)
        for path, methods in openapi()["paths"].items()
        for method, operation in methods.items()
    ]
    assert {(method, path) for method, path, _ in found} == {(row.method, row.path) for row in routes()}
    assert len({operation["operationId"] for _, _, operation in found}) == len(found) == len(routes())
    assert all(operation["summary"].endswith(".") for _, _, operation in found)
    assert json.loads(text())["openapi"] == "3.1.0"

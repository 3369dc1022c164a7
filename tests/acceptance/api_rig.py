"""People with tokens at the API of a ledger: every answer is held to what the OpenAPI description says of it."""

from __future__ import annotations

import asyncio
import atexit
import copy
import re
from functools import cache
from typing import Any

import httpx2
from jsonschema import Draft202012Validator
from tests.acceptance.console_rig import Night

from redrive.api import Api
from redrive.api.openapi import openapi
from redrive.api.router import BELOW
from redrive.domain.actor import Role


@cache
def described() -> dict[str, Any]:
    """The description, in which no object may have a field that it does not name."""
    found: dict[str, Any] = copy.deepcopy(openapi())
    _close(found["components"]["schemas"])
    _close(found["paths"])
    return found


def _close(part: Any) -> None:
    if isinstance(part, dict):
        if part.get("type") == "object" and "properties" in part:
            part.setdefault("additionalProperties", False)
        for inner in part.values():
            _close(inner)
    elif isinstance(part, list):
        for inner in part:
            _close(inner)


@cache
def _validator(method: str, path: str, status: str) -> Draft202012Validator:
    """Of the answers of a request, whose path has no values filled in."""
    responses = described()["paths"][path][method]["responses"]
    schema = responses[status if status in responses else f"{status[0]}XX"]["content"]["application/json"]["schema"]
    return Draft202012Validator({**schema, "components": described()["components"]})


@cache
def _route(path: str) -> str | None:
    for known in sorted(described()["paths"], key=lambda known: "{" in known):
        if re.fullmatch(re.sub(r"{\w+}", "[^/]+", known), path):
            return str(known)
    return None


@cache
def _loop() -> asyncio.AbstractEventLoop:
    """One for all requests of the process: to begin one takes longer than to answer."""
    made = asyncio.new_event_loop()
    atexit.register(made.close)
    return made


class Person:
    """Somebody with a token."""

    def __init__(self, api: Api, token: str | None) -> None:
        self._api = api
        self._headers = {} if token is None else {"authorization": f"Bearer {token}"}

    def send(self, method: str, url: str, **how: Any) -> httpx2.Response:
        """One request, whatever it is."""

        async def exchange() -> httpx2.Response:
            through = httpx2.ASGITransport(app=self._api)
            async with httpx2.AsyncClient(transport=through, base_url="http://api", headers=self._headers) as client:
                return await client.request(method, url, **how)

        return _loop().run_until_complete(exchange())

    def ask(self, method: str, path: str, **how: Any) -> Any:
        """One request; its answer is as described, or the test fails."""
        answer = self.send(method, BELOW + path, **how)
        route = _route(path)
        if route is not None and method.lower() in described()["paths"][route] and answer.status_code != 500:
            _validator(method.lower(), route, str(answer.status_code)).validate(answer.json())
        return answer

    def get(self, path: str, status: int = 200, **query: Any) -> Any:
        """What a GET answers."""
        answer = self.ask("GET", path, params=query)
        assert answer.status_code == status, answer.text
        return answer.json() if status == 200 else answer.json()["error"]

    def pages(self, path: str, limit: int, **query: Any) -> list[list[Any]]:
        """A whole list, so many items at a time."""
        found, after = [], {}
        while True:
            page = self.get(path, limit=limit, **query, **after)
            found.append(page["items"])
            if page["next"] is None:
                return found
            after = {"after": page["next"]}

    def post(self, path: str, status: int = 200, **body: Any) -> Any:
        """What a POST answers."""
        answer = self.ask("POST", path, json=body)
        assert answer.status_code == status, answer.text
        return answer.json() if status == 200 else answer.json()["error"]


class Desk:
    """The API of a night's ledger."""

    def __init__(self, night: Night, **how: Any) -> None:
        self.night = night
        self.api = Api(night.app, **how)

    def person(
        self, name: str = "ada", role: Role = Role.ADMIN, tenants: list[str] | None = None, **limits: list[str]
    ) -> Person:
        """Somebody new."""
        return Person(self.api, self.night.token(name, role, tenants, **limits))

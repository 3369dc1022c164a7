"""People with tokens at the API of a ledger: every answer is held to what the OpenAPI description says of it."""

import asyncio
import atexit
import copy
import re
from functools import cache
from typing import Any

import httpx2
from jsonschema import Draft202012Validator
from tests.support.console_rig import ConsoleRig

from redrive.api import Api
from redrive.api.openapi import openapi
from redrive.api.router import API_PREFIX
from redrive.domain.actor import Role


@cache
def strict_openapi() -> dict[str, Any]:
    """The description, in which no object may have a field that it does not name."""
    spec: dict[str, Any] = copy.deepcopy(openapi())
    _forbid_extra_fields(spec["components"]["schemas"])
    _forbid_extra_fields(spec["paths"])
    return spec


def _forbid_extra_fields(node: Any) -> None:
    if isinstance(node, dict):
        if node.get("type") == "object" and "properties" in node:
            node.setdefault("additionalProperties", False)
        for child in node.values():
            _forbid_extra_fields(child)
    elif isinstance(node, list):
        for child in node:
            _forbid_extra_fields(child)


@cache
def _validator(method: str, path: str, status: str) -> Draft202012Validator:
    """Of the answers of a request, whose path has no values filled in."""
    responses = strict_openapi()["paths"][path][method]["responses"]
    schema = responses[status if status in responses else f"{status[0]}XX"]["content"]["application/json"]["schema"]
    return Draft202012Validator({**schema, "components": strict_openapi()["components"]})


@cache
def _route(path: str) -> str | None:
    for template in sorted(strict_openapi()["paths"], key=lambda template: "{" in template):
        if re.fullmatch(re.sub(r"{\w+}", "[^/]+", template), path):
            return str(template)
    return None


@cache
def _loop() -> asyncio.AbstractEventLoop:
    """One for all requests of the process: to begin one takes longer than to answer."""
    loop = asyncio.new_event_loop()
    atexit.register(loop.close)
    return loop


class ApiUser:
    """Somebody with a token."""

    def __init__(self, api: Api, token: str | None) -> None:
        self._api = api
        self._headers = {} if token is None else {"authorization": f"Bearer {token}"}

    def send(self, method: str, url: str, **options: Any) -> httpx2.Response:
        """One request, whatever it is."""

        async def exchange() -> httpx2.Response:
            transport = httpx2.ASGITransport(app=self._api)
            async with httpx2.AsyncClient(transport=transport, base_url="http://api", headers=self._headers) as client:
                return await client.request(method, url, **options)

        return _loop().run_until_complete(exchange())

    def ask(self, method: str, path: str, **options: Any) -> Any:
        """One request; its answer is as described, or the test fails."""
        response = self.send(method, API_PREFIX + path, **options)
        route = _route(path)
        if route is not None and method.lower() in strict_openapi()["paths"][route] and response.status_code != 500:
            _validator(method.lower(), route, str(response.status_code)).validate(response.json())
        return response

    def get(self, path: str, status: int = 200, **query: Any) -> Any:
        """What a GET answers."""
        response = self.ask("GET", path, params=query)
        assert response.status_code == status, response.text
        return response.json() if status == 200 else response.json()["error"]

    def pages(self, path: str, limit: int, **query: Any) -> list[list[Any]]:
        """A whole list, so many items at a time."""
        pages, after = [], {}
        while True:
            page = self.get(path, limit=limit, **query, **after)
            pages.append(page["items"])
            if page["next"] is None:
                return pages
            after = {"after": page["next"]}

    def post(self, path: str, status: int = 200, **body: Any) -> Any:
        """What a POST answers."""
        response = self.ask("POST", path, json=body)
        assert response.status_code == status, response.text
        return response.json() if status == 200 else response.json()["error"]


class ApiRig:
    """The API of a night's ledger."""

    def __init__(self, night: ConsoleRig, **options: Any) -> None:
        self.night = night
        self.api = Api(night.app, **options)

    def person(
        self, name: str = "ada", role: Role = Role.ADMIN, tenants: list[str] | None = None, **limits: list[str]
    ) -> ApiUser:
        """Somebody new."""
        return ApiUser(self.api, self.night.token(name, role, tenants, **limits))

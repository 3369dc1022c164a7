"""Requests made up from the OpenAPI description, good and bad ones: each is answered, and as it is described."""

from pathlib import Path

import pytest
import schemathesis
from hypothesis import HealthCheck, Phase, given, seed, settings
from schemathesis import Case, GenerationMode
from schemathesis.checks import not_a_server_error
from schemathesis.specs.openapi.checks import response_schema_conformance, status_code_conformance
from tests.support.api_rig import ApiRig
from tests.support.api_routes import seed_work
from tests.support.console_rig import console_rig

CHECKS = [not_a_server_error, response_schema_conformance, status_code_conformance]


def fuzz_all_routes(api_rig: ApiRig, examples: int) -> int:
    """So many requests of each kind to every route; how many were answered."""
    api_rig.night.app.configure_webhooks(secret_keys=["any text of 32 characters or more"])
    ids, token = seed_work(api_rig, "acme"), api_rig.night.token("ada")
    schema = schemathesis.openapi.from_asgi("/api/v1/openapi.json", api_rig.api)
    answered = 0
    for loaded in schema.get_all_operations():
        operation = loaded.ok()
        path_ids = {name: ids[name] for name in ids if f"{{{name}}}" in operation.path}
        if operation.path.endswith("/test"):
            path_ids = {}  # it would be sent
        for mode in GenerationMode:
            if mode.is_negative and not (operation.query or operation.body):
                continue

            @seed(13)
            @settings(
                max_examples=examples,
                deadline=None,
                database=None,
                phases=[Phase.generate],
                suppress_health_check=list(HealthCheck),
            )
            @given(case=operation.as_strategy(generation_mode=mode, path_parameters=path_ids or None))
            def answer(case: Case) -> None:
                nonlocal answered
                case.call_and_validate(headers={"authorization": f"Bearer {token}"}, checks=CHECKS)
                answered += 1

            answer()
    return answered


@pytest.mark.slow
@pytest.mark.promise("api-never-500")
def test_fuzzed_requests_conform_to_the_openapi_schema(database: str) -> None:
    with console_rig(database) as console:
        assert fuzz_all_routes(ApiRig(console, rate="100000/s"), 2) > 150


@pytest.mark.full
def test_many_fuzzed_requests_conform_to_the_openapi_schema(url: str, tmp_path: Path) -> None:
    with console_rig(url if url.startswith("postgres") else tmp_path / "l.db") as console:
        assert fuzz_all_routes(ApiRig(console, rate="100000/s"), 40) > 5_000

"""Every way to enqueue takes the same options, with the same types and defaults."""

import asyncio
import inspect
import json
from annotationlib import Format, get_annotations
from contextlib import closing
from datetime import UTC, datetime, timedelta

import pytest
import urllib3
from tests.support.cli_rig import ok
from tests.support.commands import COMMANDS

from redrive import InvalidInput, JobSpec, Redrive, Task
from redrive.api import Api
from redrive.api.submissions import NewJob
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role
from redrive.domain.sensitive import is_encrypted
from redrive.jobs.producer.job_spec import EnqueueOptions

OPTIONS = {
    name: parameter
    for name, parameter in inspect.signature(Redrive.enqueue, annotation_format=Format.STRING).parameters.items()
    if parameter.kind is parameter.KEYWORD_ONLY and name not in ("connection", "allow_unknown")
}
"""The options of one job. The other two apply to a whole call."""


def test_python_signatures_have_the_same_types_and_defaults():
    for function, others in [(JobSpec, set()), (Client.enqueue, {"self", "connection", "allow_unknown"})]:
        parameters = inspect.signature(function, annotation_format=Format.STRING).parameters
        assert parameters.keys() - {"handler", "payload", *others} == OPTIONS.keys()
        for name, option in OPTIONS.items():
            annotation = parameters[name].annotation.replace("_Tenant", "str | int")
            assert (annotation, parameters[name].default) == (option.annotation, option.default), (function, name)
    types = get_annotations(EnqueueOptions, format=Format.STRING)
    assert types == {"connection": "Any", **{name: option.annotation for name, option in OPTIONS.items()}}
    for function in (Redrive.enqueue_async, Task.using):
        assert (
            list(inspect.signature(function, annotation_format=Format.STRING).parameters.values())[-1].annotation
            == "Unpack[EnqueueOptions]"
        )


def test_client_refuses_a_connection_instead_of_writing_outside_the_transaction():
    client = Client("http://127.0.0.1", "token")
    for submit in (client.enqueue, client.publish):
        with pytest.raises(InvalidInput) as refused:
            submit("mail", {}, connection=object())
        assert refused.value.param == "connection"


def test_api_and_cli_have_every_option():
    assert NewJob.model_fields.keys() == {"handler", "payload", "unique", *OPTIONS}
    flags = {flag for parameter in COMMANDS["redrive enqueue"].params for flag in parameter.opts}
    assert {f"--{name.replace('_', '-')}" for name in OPTIONS} - flags == {"--policy"}  # each field has its own flag


@pytest.fixture
def ways(tmp_path, monkeypatch):
    """An application, and a function for each way to enqueue, which takes options and returns the delivery ID."""
    with Redrive(f"sqlite:///{tmp_path}/ledger.db") as app:
        app.init()
        task = app.task(name="mail", priority=1)(lambda: None)
        monkeypatch.setattr("redrive.cli.session.CliSession.load_app", lambda session, name: app)
        token, _ = app.tokens.create("ada", Role.ADMIN)

        def post(**options):
            options.setdefault("unique", "key" not in options)  # JSON cannot tell an omitted key from an undefined one
            body, headers = {"jobs": [{"handler": "mail", **options}]}, {"Authorization": f"Bearer {token}"}
            with urllib3.PoolManager() as pool:
                response = pool.request("POST", f"{server.address}/api/v1/jobs", json=body, headers=headers)
            if response.status == InvalidInput.http_status:
                raise InvalidInput(response.data.decode())
            return response.json()["items"][0]["delivery"]

        def command(**options):
            flags = [f"--{name.replace('_', '-')}={value}" for name, value in options.items()]
            return json.loads(ok("enqueue", "mail", *flags, "--app", "shop:app", "-o", "json").out)["delivery"]

        with (
            closing(AsgiServer(Api(app), "127.0.0.1", 0, only=True)) as server,
            Client(server.address, token) as client,
        ):
            yield (
                app,
                {
                    "enqueue": lambda **options: app.enqueue("mail", **options).id,
                    "many": lambda **options: app.enqueue_many([JobSpec("mail", **options)])[0].id,
                    "async": lambda **options: asyncio.run(app.enqueue_async("mail", **options)).id,
                    "many async": lambda **options: (
                        asyncio.run(app.enqueue_many_async([JobSpec("mail", **options)]))[0].id
                    ),
                    "task": lambda **options: task.using(**options).enqueue().id,
                    "task async": lambda **options: asyncio.run(task.using(**options).enqueue_async()).id,
                    "client": lambda **options: client.enqueue("mail", **options).id,
                    "client many": lambda **options: client.enqueue_many([JobSpec("mail", **options)])[0].id,
                    "api": post,
                    "cli": command,
                },
            )


@pytest.mark.slow
def test_every_way_stores_the_same_job_and_needs_no_key(ways):
    app, functions = ways
    ordering = {"sequence": "order-1", "on_dead": "block"}
    for options in ({}, {"tenant": 7, "scope": "eu", "destination": "smtp", "priority": 0, **ordering}):
        ids = [enqueue(**options) for enqueue in functions.values() for _ in range(2)]
        assert len(set(ids)) == 2 * len(functions)
        fields = ("tenant", "scope", "destination", "priority", "policy_version")
        stored = {tuple(getattr(view, name) for name in fields) for view in map(app.show, ids)}
        assert len(stored) == 1, stored


@pytest.mark.slow
def test_every_way_encrypts_a_sensitive_job(ways):
    app, functions = ways
    del functions["cli"]  # the fixture cannot pass a flag without a value
    app.configure_webhooks(secret_keys="k" * 32)
    for name, enqueue in functions.items():
        assert is_encrypted(app.show(enqueue(sensitive=True)).content_type), name


@pytest.mark.slow
def test_a_null_key_is_refused_instead_of_skipping_deduplication(ways):
    _, functions = ways
    del functions["cli"]
    for enqueue in functions.values():
        with pytest.raises(InvalidInput, match="key"):
            enqueue(key=None)


@pytest.mark.slow
def test_every_way_sets_the_expiry(ways):
    app, functions = ways

    def next_step(delivery):
        return app.insight.explain(delivery).next_step

    time = datetime.now(UTC).replace(microsecond=0) + timedelta(days=1)
    for name, enqueue in functions.items():
        assert "expires unless" in next_step(enqueue(expires="1h")), name
        assert "expires" not in next_step(enqueue(expires="never" if name in ("api", "cli") else None)), name
        for expires in (time, time - timedelta(days=2)):
            value = expires.isoformat() if name in ("api", "cli") else expires
            if expires == time:
                assert f"{time:%Y-%m-%d}" in next_step(enqueue(expires=value)), name
            elif name != "cli":
                with pytest.raises(InvalidInput):
                    enqueue(expires=value)

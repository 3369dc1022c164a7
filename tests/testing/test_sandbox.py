"""`redrive.testing`: what users test their own handlers with."""

import asyncio
from datetime import timedelta

import pytest
import sqlalchemy as sa

from redrive import Context, Permanent, Redrive, Retry
from redrive.domain.policy import JOBS
from redrive.testing import Sandbox, UnexpectedDeadLetters

pytestmark = pytest.mark.slow

pytest_plugins = ["pytester"]


def application() -> tuple[Redrive, list[tuple[int, object]]]:
    """An application whose ledger does not exist: a sandbox must not touch it."""
    app = Redrive("postgresql://nobody@127.0.0.1:1/nowhere")
    calls: list[tuple[int, object]] = []

    @app.handler("welcome")
    def welcome(ctx: Context, user: dict[str, object]) -> None:
        calls.append((ctx.attempt, user))
        if user.get("closed"):
            raise Permanent()
        if user.get("wrong"):
            raise KeyError("street")
        if ctx.attempt < 3:
            raise Retry(after="1h")

    return app, calls


@pytest.mark.promise("sandbox-runs-the-engine")
def test_test_sandbox_runs_jobs_and_advances_the_clock_to_each_retry() -> None:
    app, calls = application()
    with Sandbox(app) as sandbox:
        app.enqueue("welcome", {"name": "Ada", "at": (1, 2)}, key="user-7")
        assert calls == []
        begin = sandbox.clock.now
        sandbox.drain()
        # A tuple is a list after JSON: a handler is given what a worker would give it.
        assert calls == [(n, {"name": "Ada", "at": [1, 2]}) for n in (1, 2, 3)]
        assert timedelta(hours=2) <= sandbox.clock.now - begin < timedelta(hours=3)
        assert sandbox.assert_enqueued("welcome", times=1).view.disposition == "delivered"
    assert app.url == "postgresql://nobody@127.0.0.1:1/nowhere"
    with Sandbox(app) as sandbox:
        assert sandbox.deliveries() == []


@pytest.mark.promise("sandbox-runs-the-engine")
def test_async_test_can_run_sandbox_jobs_in_its_own_event_loop() -> None:
    app, calls = application()

    async def test() -> None:
        await app.enqueue_async("welcome", {"name": "Ada"}, key="user-7")
        await sandbox.drain_async()

    with Sandbox(app) as sandbox:
        asyncio.run(test())
    assert len(calls) == 3


@pytest.mark.promise("sandbox-runs-the-engine")
def test_dead_letter_fails_the_test_with_the_handlers_exception() -> None:
    app, calls = application()
    with Sandbox(app) as sandbox:
        app.enqueue("welcome", {"wrong": 1}, key=1)
        with pytest.raises(UnexpectedDeadLetters, match=r"welcome dlv_\w+: attempts_exhausted") as caught:
            sandbox.drain()
        assert isinstance(caught.value.__cause__, KeyError)
        assert len(calls) == JOBS.max_attempts
        app.enqueue("welcome", {"closed": 1}, key=2)
        sandbox.drain(may_die=True)
        assert [dead_letter.cause for dead_letter in sandbox.dead_letters()] == ["permanent", "attempts_exhausted"]
        sandbox.drain()  # what was dead before fails nothing


@pytest.mark.promise("sandbox-tells-what-was-accepted")
def test_assert_enqueued_matches_by_fields_and_lists_jobs_on_a_miss() -> None:
    app, _ = application()
    with Sandbox(app) as sandbox:
        app.enqueue("welcome", {"name": "Ada"}, key=("user", 7), tenant="acme", destination="mail")
        app.enqueue("welcome", {"name": "Bob"}, key=("user", 8))
        job = sandbox.assert_enqueued("welcome", {"name": "Ada"}, key=("user", 7), tenant="acme", times=1)
        assert job.view.destination == "mail"
        for mismatch in ({"payload": {"name": "Eve"}}, {"tenant": "other"}, {"times": 1}):
            with pytest.raises(AssertionError, match=r"welcome \{'name': 'Bob'\} key='user/8' tenant='default'"):
                sandbox.assert_enqueued("welcome", **mismatch)


@pytest.mark.promise("sandbox-tells-what-was-accepted")
@pytest.mark.parametrize("kind", ["sqlite", "postgres"])
def test_assert_enqueued_sees_jobs_in_an_open_transaction(kind: str, request: pytest.FixtureRequest) -> None:
    app, calls = application()
    url = request.getfixturevalue("database") if kind == "postgres" else "sqlite:///shop.db"
    if kind == "sqlite":
        request.getfixturevalue("monkeypatch").chdir(request.getfixturevalue("tmp_path"))
    with Sandbox(app, ledger=url) as sandbox:
        engine = sa.create_engine(url.replace("postgresql://", "postgresql+psycopg://"), poolclass=sa.NullPool)
        with engine.connect() as connection:
            with connection.begin():
                app.enqueue("welcome", {"name": "Ada"}, key=1, connection=connection)
                sandbox.assert_enqueued("welcome", {"name": "Ada"}, connection=connection)
                assert sandbox.deliveries() == []
            sandbox.drain()
        assert len(calls) == 3
    # The next test finds nothing of this one.
    with Sandbox(app, ledger=url) as sandbox:
        assert sandbox.deliveries() == []
    assert sa.inspect(engine).get_table_names() == []


@pytest.mark.promise("sandbox-has-a-receiver")
def test_sandbox_mock_receiver_gets_signed_webhooks_and_responds_as_configured() -> None:
    app, _ = application()
    with Sandbox(app) as sandbox:
        orders, everything = sandbox.inbox("order.*"), sandbox.inbox()
        orders.queue_response(503, times=2)
        orders.queue_response(200, body=b"thanks")
        app.publish("order.paid", {"total": 42}, event_id="A-1")
        app.publish("user.left", {}, event_id="B-1")
        sandbox.drain()
        assert [request.json() for request in orders.requests] == [{"total": 42}] * 3
        assert all(request.signed for request in orders.requests + everything.requests)
        assert len({request.delivery_id for request in orders.requests}) == 1
        assert len(everything.requests) == 2
        sandbox.assert_enqueued("order.paid", {"total": 42}, disposition="delivered", times=2)


@pytest.mark.promise("sandbox-has-fixtures")
def test_pytest_fixtures_are_available_without_configuration(pytester: pytest.Pytester) -> None:
    pytester.makepyfile(
        """
        import pytest
        from redrive import Redrive

        @pytest.fixture
        def redrive_app():
            app = Redrive()
            app.handler("welcome")(lambda ctx, user: None)
            return app

        def test_it(redrive_app, redrive_sandbox):
            redrive_app.enqueue("welcome", {}, key=1)
            redrive_sandbox.drain()
            redrive_sandbox.assert_enqueued("welcome", disposition="delivered")
        """
    )
    pytester.runpytest_subprocess("-p", "no:cacheprovider").assert_outcomes(passed=1)

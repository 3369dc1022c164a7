"""What is kept and told of a handler that failed: the exception's class, which delivery it was, and whether it may have
acted before.
"""

from pathlib import Path
from typing import Any

import pytest
from tests.support.commands import app as cli_app
from tests.support.engine_support import (
    FAST,
    assert_verified,
    attempt_outcomes,
    attempts,
    dead_letters,
    drain,
    make_app,
    show_delivery,
)
from tests.support.wording import mentions
from typer.testing import CliRunner

from redrive import Permanent, Retry


class Declined(Exception):
    pass


class NoSuchAddress(Permanent):
    pass


@pytest.mark.promise("job-error-class", "job-other-exceptions")
@pytest.mark.parametrize(
    ("error", "stored_error", "effect"),
    [
        (KeyError("4111111111111111"), "KeyError", "in_doubt"),
        (Declined("4111111111111111"), f"{__name__}.Declined", "in_doubt"),
        (OSError("4111111111111111"), "OSError", "none"),
        (NoSuchAddress("4111111111111111"), f"{__name__}.NoSuchAddress", "none"),
        (Permanent("4111111111111111"), None, "none"),
        (Retry("1us"), None, "none"),
    ],
    ids=lambda value: type(value).__name__ if isinstance(value, Exception) else "",
)
def test_the_class_of_an_exception_is_kept_and_its_message_is_not(
    tmp_path: Path, error: Exception, stored_error: str | None, effect: str
) -> None:
    with make_app(tmp_path) as app:

        @app.handler("charge", policy=FAST, outcomes={OSError: Retry()})
        def charge(context: Any, payload: Any) -> None:
            raise error

        job = app.enqueue("charge", key=1).delivery_id
        drain(app)
        assert {attempt.error for attempt in attempts(app, job)} == {stored_error}
        (dead_letter,) = dead_letters(app)
        view = show_delivery(app, job)
        assert (dead_letter.last_error, dead_letter.effect, dead_letter.ambiguous) == (
            stored_error,
            effect,
            effect == "in_doubt",
        )
        assert (view.last_error, view.effect, view.ambiguous) == (stored_error, effect, effect == "in_doubt")
    assert b"4111111111111111" not in (tmp_path / "ledger.db").read_bytes()


@pytest.mark.slow
@pytest.mark.promise("job-error-class", "effect-judged")
def test_cli_views_show_the_exception_class_and_possible_side_effects(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A handler that charged a card and then raised KeyError: nobody may be told that it did nothing."""
    monkeypatch.chdir(tmp_path)
    with make_app(tmp_path, name="redrive.db") as app:

        @app.handler("charge", policy=FAST)
        def charge(context: Any, payload: Any) -> None:
            raise KeyError("receipt")

        job = app.enqueue("charge", key=1).delivery_id
        drain(app)

    def cli_output(*arguments: str) -> str:
        result = CliRunner().invoke(cli_app, list(arguments), catch_exceptions=False)
        assert result.exit_code == 0, result.output
        return " ".join(result.stdout.split())

    for view in (("show", "--timeline", job), ("show", job)):
        assert mentions(cli_output(*view), "handler_error (KeyError)", "handler charge")
        assert mentions(cli_output(*view), "attempts 1, 2, 3 may", "handler charge")
        assert "no attempt can" not in cli_output(*view)
    listed, dead = cli_output("delivery", "list"), cli_output("dead", "list")
    assert listed.startswith("DELIVERY STATE TRIES LAST WHAT TO TENANT SCOPE WHEN UTC "), "the columns of 0.3.0"
    assert f" {job} dead 3/3 handler_error charge 1 - default - accepted " in listed
    assert listed.endswith(" in_doubt KeyError")
    assert dead.startswith("DELIVERY GEN CAUSE LAST TRIES WHAT TO TENANT SCOPE FAILED UTC ")
    assert f" {job} 0 attempts_exhausted handler_error 3 charge - default - " in dead
    assert " in_doubt KeyError " in dead
    for output in (
        cli_output("dead", "list", "-o", "json"),
        cli_output("delivery", "list", "-o", "json"),
        cli_output("show", job, "-o", "json"),
    ):
        assert '"ambiguous": true' in output
        assert '"effect": "in_doubt"' in output
        assert '"last_error": "KeyError"' in output
    assert job in cli_output("dead", "list", "--ambiguous")
    assert job not in cli_output("dead", "list", "--not-ambiguous")


@pytest.mark.promise("unknown-confirm", "effect-judged")
def test_side_effect_check_runs_before_retrying_a_handler_that_raised(tmp_path: Path) -> None:
    """The card was charged, and then the handler raised: running it again would charge it twice."""
    charged: list[int] = []
    with make_app(tmp_path) as app:

        @app.handler("charge", policy=FAST, unknown="confirm", confirm=lambda context, payload: bool(charged))
        def charge(context: Any, payload: Any) -> None:
            assert not context.ambiguous
            charged.append(payload)
            raise KeyError("receipt")

        job = app.enqueue("charge", 1, key=1).delivery_id
        drain(app)
        assert charged == [1]
        assert attempt_outcomes(app, job) == [("retryable", "handler_error"), ("delivered", "confirmed")]
        assert_verified(app)


@pytest.mark.promise("job-dead-letter-told")
def test_logged_handler_traceback_includes_the_delivery_id(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    with make_app(tmp_path) as app:

        @app.handler("charge", policy=FAST)
        async def charge(context: Any, payload: Any) -> None:
            raise KeyError("receipt") if context.attempt < 3 else Permanent("no such account")

        job = app.enqueue("charge", key=1).delivery_id
        drain(app)
    raised = [record for record in caplog.records if record.name == "redrive.jobs"]
    assert [record.getMessage() for record in raised] == [
        *[f"{job}: handler charge raised"] * 2,
        f"{job}: handler charge gave up: no such account",
    ]
    assert [record.exc_info is not None for record in raised] == [True, True, False]
    assert mentions(caplog.text, f"{job}", "dead letter", "handler charge", "permanent", "rejected")

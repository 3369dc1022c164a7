"""The hint builder adds connection options to commands, and changes no other text."""

import shlex

import pytest

from redrive.cli.command_index import SUMMARIES
from redrive.domain.hints import HintBuilder

BUILDER = HintBuilder.from_options({"app": "shop:app", "slots": 3, "profile": None})


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("run: redrive init, or redrive check", "run: {} init, or {} check"),
        ("throttled (see redrive why)", "throttled (see {} why)"),
        ("the job's history: redrive show 'a b'", "the job's history: {} show 'a b'"),
        ("redrive why --tenant 'x; redrive up --app y'", "{} why --tenant 'x; redrive up --app y'"),
        ("redrive worker --app MODULE:ATTR", "{} worker"),
        ("run redrive schedule list, or pass --app", "run {} schedule list, or pass --app"),
        *((f"redrive {name}", f"{{}} {name}") for name in SUMMARIES),
    ],
)
def test_options_are_added_once(text: str, expected: str) -> None:
    for builder, prefix in (
        (BUILDER, "redrive --app shop:app"),
        (HintBuilder.from_options({}, program="python manage.py redrive"), "python manage.py redrive"),
    ):
        assert builder.apply(text) == builder.apply(builder.apply(text)) == expected.replace("{}", prefix)


@pytest.mark.parametrize(
    "text",
    [
        "redrive 0.7.0",
        "redrive up: sqlite:///redrive.db",
        "redrive worker relay: started",
        "this is not a redrive ledger",
        "no tenant 'run: redrive why'",
        "redrive worker --app other:app",
        "redrive limit set --help",
    ],
)
def test_other_text_is_unchanged(text: str) -> None:
    assert BUILDER.apply(text) == text


@pytest.mark.parametrize(
    ("url", "expected"),
    [
        ("sqlite:///it's $HOME.db", "sqlite:///it's $HOME.db"),
        ("postgresql://u:hunter2@h/d?schema=s&sslmode=require", "postgresql://u@h/d?schema=s&sslmode=require"),
        ("postgresql+psycopg://u@cloud:hunter2@a:1,b:2/d", "postgresql+psycopg://u@cloud@a:1,b:2/d"),
        ("postgres:///d?pass%77ord=hunter2&passfile=p&sslpassword=hunter2", "postgres:///d?passfile=p"),
        ("https://hunter2@h/redrive?key=hunter2", "https://h/redrive"),
        ("postgresql://u:hunter/2@h/d", "URL"),
        ("host=h password=hunter2", "URL"),
    ],
)
def test_ledger_url_is_quoted_and_has_no_credentials(url: str, expected: str) -> None:
    builder = HintBuilder.from_options({"ledger": url})
    assert shlex.split(builder.apply("redrive why")) == ["redrive", "--ledger", expected, "why"]
    assert (builder.password_note is not None) == ("hunter" in url)

"""A new user's first commands name their subject, omit what does not apply, and suggest commands that work."""

import json
import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.walkthrough import Walkthrough, walkthrough
from tests.support.wording import mentions

pytestmark = pytest.mark.slow

SHOP = """
from redrive import Permanent, Policy, Redrive

app = Redrive("sqlite:///shop.db")


@app.task(name="invoice", policy=Policy(max_attempts=2, base="1ms", floor="1ms"))
def invoice() -> None:
    raise KeyError("FR")


@app.task(name="mail")
def mail() -> None:
    raise Permanent("no such address")
"""
POLICY = """
[cleanup.notes]
database = "sqlite:///shop.db"
table = "note"
tenant = "tenant"
age = "created_at"
keep = "180d"
holds = { column = "legal_hold" }
"""


@pytest.fixture
def user(tmp_path: Path) -> Iterator[Walkthrough]:
    with walkthrough(tmp_path) as user:
        Path("shop.py").write_text(SHOP)
        user.enter("redrive init --app shop:app")
        yield user


def fail(user: Walkthrough, *handlers: str) -> str:
    """Dead-letter one job for each of ``handlers``, and return the worker's output."""
    for key, handler in enumerate(handlers):
        user.enter(f"redrive enqueue {handler} '{{}}' --key {key}")
    return user.enter("redrive worker --until-idle")


def suggestion(output: str) -> str:
    """Return the last command that ``output`` suggests."""
    return re.findall(r"run: (redrive .*)", output)[-1]


def has_zero(output: str) -> bool:
    return "0" in output.split()


def test_suggestions_lead_from_a_failed_worker_run_to_a_preview_that_names_the_task(user: Walkthrough) -> None:
    failures = user.enter(suggestion(fail(user, "invoice")))
    (group,) = json.loads(user.enter("redrive failures -o json"))["items"]
    assert (group["state"], group["trend"]) == ("inactive", "steady")
    assert not {"inactive", "steady"} & set(failures.split())

    preview = user.enter(suggestion(failures))
    assert mentions(preview.splitlines()[0], "invoice", "1")
    assert not has_zero(preview)

    result = user.enter(f"{suggestion(failures)} --reason fixed --yes")
    assert not has_zero(result)
    assert "redrive worker" in result


def test_preview_does_not_attribute_excluded_jobs_to_the_replayed_handler(user: Walkthrough) -> None:
    fail(user, "invoice", "invoice", "mail")
    rows = [line.split() for line in user.enter("redrive recover --tenant default").splitlines()]
    assert ["jobs", "handler_error", "2", "2", "0"] in rows
    assert ["jobs", "rejected", "1", "0", "1"] in rows
    assert "invoice" in user.enter("redrive recover --handler invoice").splitlines()[0]


def test_suggestions_lead_from_installing_a_policy_to_its_report(user: Walkthrough) -> None:
    user.query("CREATE TABLE note (id INTEGER PRIMARY KEY, tenant TEXT, created_at TEXT, legal_hold BOOLEAN)")
    user.query("INSERT INTO note VALUES (1, 'acme', '2020-01-01', 0), (2, 'acme', '2020-01-01', 1)")
    with Path("redrive.toml").open("a") as configuration:
        configuration.write(POLICY)
    plan = user.enter(suggestion(user.enter("redrive sweep install")))
    assert suggestion(user.enter("redrive sweep report notes  # exits with 1")) == suggestion(plan)
    assert "sweep run" not in user.enter("redrive sweep report unknown  # exits with 1")

    started = user.enter(suggestion(plan))
    assert not has_zero(started)
    assert len(re.findall(r"\d{4}-\d\d-\d\d \d\d:", started)) == 1  # the cutoff
    assert started.startswith(f"{shlex.split(suggestion(started))[-1]}: ")
    user.enter("redrive worker --until-idle")

    assert suggestion(user.enter("redrive sweep report notes  # exits with 1")) == suggestion(started)
    assert user.enter(suggestion(started)).splitlines()[1].split()[:5] == ["acme", "done", "2", "1", "1"]


@pytest.mark.real_migrations
def test_init_suggests_all_three_kinds_of_work_for_a_new_ledger_only(user: Walkthrough) -> None:
    assert all(fact in user.output for fact in ("@app.task", "redrive publish", "redrive sweep install"))
    assert "redrive publish" not in user.enter("redrive init")


@pytest.mark.real_migrations
def test_init_does_not_guess_the_import_path_of_the_application(tmp_path: Path) -> None:
    with walkthrough(tmp_path) as user:
        assert re.findall(r"up --app (\S+)", user.enter("redrive init")) == ["MODULE:ATTR"]


def test_one_long_value_does_not_widen_the_piped_check_table(user: Walkthrough) -> None:
    lines = user.enter("redrive check").splitlines()
    (header,) = (line for line in lines if line.startswith("CHECK"))
    assert len(header) <= 100 < max(map(len, lines))

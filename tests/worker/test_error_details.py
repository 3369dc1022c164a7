"""The location and message of an exception."""

import asyncio
import contextlib
import functools
import json
import pickle
from typing import Any

import asyncpg
import psycopg
import pytest
import sqlalchemy
from sqlalchemy.pool import NullPool
from tests.worker.exceptions import load, raised

from redrive import Policy
from redrive.worker.error_details import MAX_MESSAGE, location_of, message_of, package_of, with_code


@pytest.mark.parametrize("root", ["/srv/releases/17", "/opt/venv/lib/python3.12/site-packages"])
@pytest.mark.parametrize("library", [json.loads, sqlalchemy.make_url, Policy])
def test_error_location_is_the_innermost_application_frame_wherever_the_app_is_installed(
    root: str, library: Any
) -> None:
    charge = load(f"{root}/shop/billing.py")
    package = package_of(functools.partial(functools.cache(charge)))
    assert location_of(raised(charge, library), package) == "shop/billing.py:5 in parse"


def test_scripts_and_other_packages_of_the_project_are_application_code() -> None:
    assert location_of(raised(load("/srv/jobs.py", "")), "__main__") == "jobs.py:5 in parse"
    assert location_of(raised(load("/srv/crm/v2/sync.py", "crm.v2")), "shop") == "crm/v2/sync.py:5 in parse"


def test_an_exception_group_is_described_by_its_first_member() -> None:
    first = raised(load("/srv/shop/billing.py"))
    group = ExceptionGroup("tasks", [first, KeyError()])
    assert (location_of(group, "shop"), message_of(group)) == ("shop/billing.py:5 in parse", str(first))


def test_exception_message_is_redacted_truncated_and_made_printable() -> None:
    text = "postgres://shop:hunter2@db card 4242 4242 4242 4242 password=swordfish \x00\x1b\ud800" + " word" * 9999
    message = message_of(ValueError(text))
    assert message is not None
    assert len(message) == MAX_MESSAGE
    assert message.isprintable()
    assert not any(secret in message for secret in ("hunter2", "4242", "swordfish"))


def test_a_broken_str_method_gives_no_message() -> None:
    class Broken(Exception):
        def __str__(self) -> str:
            raise RuntimeError

    assert message_of(Broken()) is None


def failure_of(connect: Any, statement: str) -> Exception:
    with contextlib.closing(connect()) as connection:
        return raised(lambda execute: execute(statement), getattr(connection, "exec_driver_sql", connection.execute))


@pytest.mark.promise("error-codes")
def test_database_code_is_added_unless_the_class_has_only_one(database: str) -> None:
    async def query(statement: str) -> None:
        connection = await asyncpg.connect(database)
        try:
            await connection.execute(statement)
        finally:
            await connection.close()

    engine = sqlalchemy.create_engine(database.replace("postgresql:", "postgresql+psycopg:"), poolclass=NullPool)
    driver = functools.partial(psycopg.connect, database)
    known, custom = "SELECT 1 / 0", "DO $$ BEGIN RAISE SQLSTATE 'ZZ001'; END $$"
    wrapped = failure_of(engine.connect, known)
    errors = [
        (wrapped, "Error.22012"),
        (pickle.loads(pickle.dumps(wrapped)), "Error.22012"),
        (ExceptionGroup("tasks", [wrapped]), "Error.22012"),
        (failure_of(driver, known), "Error"),
        (failure_of(driver, custom), "Error.ZZ001"),
        (raised(asyncio.run, query(known)), "Error"),
        (raised(asyncio.run, query(custom)), "Error.ZZ001"),
    ]
    assert [with_code("Error", error) for error, _ in errors] == [name for _, name in errors]


@pytest.mark.promise("error-codes")
@pytest.mark.parametrize(
    "fields", [{"code": "90210"}, {"orig": "12345"}, {"pgcode": "ann@example.com"}, {"orig": property(lambda _: 1 / 0)}]
)
def test_other_values_are_not_stored_as_a_code(fields: dict[str, object]) -> None:
    assert with_code("Error", type("Error", (Exception,), fields)("23505")) == "Error"

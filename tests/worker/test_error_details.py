"""The location and message of an exception."""

from __future__ import annotations

import functools
import json
from typing import Any

import pytest
import sqlalchemy
from tests.worker.exceptions import load, raised

from redrive import Policy
from redrive.worker.error_details import MAX_MESSAGE, location_of, message_of, package_of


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

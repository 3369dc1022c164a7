"""A sentinel can tell an omitted argument from None."""

import pydantic
import pytest

from redrive import ConfigError, Redrive
from redrive.testing import Sandbox

UNSET = sentinel("UNSET")


def test_hint_for_a_sentinel_names_one_that_works():
    app = Redrive()

    def rename(nickname: str | UNSET | None = UNSET): ...

    with pytest.raises(ConfigError) as caught:
        app.task(name="rename")(rename)
    assert "pydantic.MISSING" in caught.value.hint

    @app.task(name="rename")
    def has_nickname(nickname: str | pydantic.MISSING | None = pydantic.MISSING) -> bool:
        return nickname is not pydantic.MISSING

    with Sandbox(app):
        assert [has_nickname.enqueue(*args).result() for args in ((), (None,), ("ada",))] == [False, True, True]

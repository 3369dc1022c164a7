"""Settings that ``redrive init`` adds to an existing configuration file."""

import tomllib
from pathlib import Path

import pytest

from redrive.config.editing import add_settings

VALUES = {"ledger": 'sqlite:///C:\\"März".db'}


@pytest.mark.parametrize("profile", ["prod", "eu.new"])
@pytest.mark.parametrize(
    "text",
    [
        "profile = { prod = { slots = 3 } }\n",
        "profile.prod.slots = 3\n",
        "\ufeff[profile.prod] # live\r\nslots = 3",
        "[profile.test]\n[breaker]\n[profile.prod]\nslots = 3\n",
    ],
    ids=["inline", "dotted", "Windows", "out of order"],
)
def test_settings_are_added_to_a_profile_in_any_notation(tmp_path: Path, text: str, profile: str) -> None:
    path = tmp_path / "redrive.toml"
    path.write_text(text)
    expected = tomllib.loads(path.read_text("utf-8-sig"))
    expected["profile"].setdefault(profile, {}).update(VALUES)
    assert add_settings(path, VALUES, profile)
    assert tomllib.loads(path.read_text()) == expected


def test_file_is_kept_if_the_edit_would_damage_it(tmp_path: Path) -> None:
    path, text = tmp_path / "redrive.toml", "profile.prod.slots = 3"  # tomlkit omits the newline after a dotted key
    path.write_text(text)
    assert not add_settings(path, VALUES)
    assert path.read_text() == text

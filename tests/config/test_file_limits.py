"""Limits on the size and nesting of configuration files."""

from pathlib import Path

import pytest

from redrive.config.settings import MAX_FILE_BYTES, load
from redrive.domain.toml import MAX_DEPTH, parse_toml
from redrive.errors import ConfigError


@pytest.mark.parametrize("name", ["redrive.toml", "pyproject.toml"])
def test_file_over_the_size_limit_is_refused(tmp_path: Path, name: str) -> None:
    (tmp_path / name).write_text("#" * MAX_FILE_BYTES)
    load(environ={}, cwd=tmp_path)
    (tmp_path / name).write_text("#" * (MAX_FILE_BYTES + 1))
    with pytest.raises(ConfigError, match=f"{name}.* 4 MiB"):
        load(environ={}, cwd=tmp_path)


@pytest.mark.parametrize(
    "text",
    ["a." * 5000 + "a = 1", "[" + "\"a\" . 'b'." * 2500 + "a]", "a = " + "[" * 5000, "a = " + "{a = " * 5000],
    ids=["key", "table", "array", "inline"],
)
def test_deep_nesting_is_refused_with_its_line(tmp_path: Path, text: str) -> None:
    (tmp_path / "redrive.toml").write_text(f'actor = """\nann"""\n{text}')
    with pytest.raises(ConfigError, match=f"redrive.toml.* {MAX_DEPTH} .*line 3"):
        load(environ={}, cwd=tmp_path)


def test_strings_comments_and_nesting_up_to_the_limit_are_accepted() -> None:
    noise = "[{a." * 100 + "a." * 100
    values = [f'"\\"{noise}"', f"'{noise}'", f'"""\n"{noise}""""', f"'''\n'{noise}''''", "[" + "1.5, " * 100 + "]"]
    lines = [f"v{number} = {value} # {noise}" for number, value in enumerate(values)]
    lines += ["deep = " + "[" * MAX_DEPTH + "]" * MAX_DEPTH, ".".join("k" * MAX_DEPTH) + " = 1"]
    assert len(parse_toml("\n".join(lines), "redrive.toml")) == len(lines)

"""Only a release commit has a release version, so pip treats every later build as an upgrade."""

import re
import tomllib
from pathlib import Path

import pytest
from packaging.version import Version
from tests.support.history import git

from redrive import __version__
from redrive.ledger.migrate import is_older

ROOT = Path(__file__).parents[2]
BUILDS = tomllib.loads((ROOT / "releases.toml").read_text(encoding="utf-8"))
RELEASES, BASELINES = BUILDS["release"], BUILDS["baseline"]


def version_at(commit: str) -> str:
    text = git("show", f"{commit}:pyproject.toml")
    return str(tomllib.loads(text)["project"]["version"])


def test_the_package_and_its_metadata_have_the_same_version() -> None:
    assert tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]["version"] == __version__


def test_the_version_is_newer_than_every_recorded_release() -> None:
    for release in RELEASES:
        assert Version(release["version"]) < Version(__version__), "set the next development version, X.Y.Z.dev0"
        assert is_older(release["version"], __version__)
        assert not is_older(__version__, release["version"]), "released workers cannot parse this version"


def test_release_version_number_is_used_by_only_one_commit() -> None:
    assert Version(__version__).is_devrelease or version_at("HEAD^") != __version__, (
        f"{__version__} is released: add it to releases.toml and set the next development version"
    )


def test_the_changelog_lists_exactly_the_releases() -> None:
    changelog = (ROOT / "CHANGELOG.md").read_text(encoding="utf-8")
    headings = re.findall(r"^## \[(\d[^\]]*)\] - (\d{4}-\d\d-\d\d)$", changelog, re.MULTILINE)
    if not Version(__version__).is_devrelease:  # A release commit cannot record its own hash.
        assert headings.pop(0)[0] == __version__
    assert headings[::-1] == [(release["version"], release["date"]) for release in RELEASES]


@pytest.mark.slow
def test_commit_listed_for_each_release_contains_that_version_number() -> None:
    for release in RELEASES:
        assert re.fullmatch(r"[0-9a-f]{40}", release["commit"])
        assert version_at(release["commit"]) == release["version"]


def test_each_pinned_development_build_is_named_after_its_version_and_commit() -> None:
    for baseline in BASELINES:
        assert re.fullmatch(r"[0-9a-f]{40}", commit := baseline["commit"])
        assert baseline["version"] == f"{version_at(commit)}+{commit[:7]}"


def test_builds_listed_with_a_release_differ_from_it_only_in_their_version() -> None:
    """The release's recordings and upgrade tests therefore cover those builds too."""
    builds = [(release, commit) for release in RELEASES for commit in release.get("same_source", ())]
    assert builds
    for release, commit in builds:
        lines = git("diff", "--unified=0", release["commit"], commit, "--", "src", "pyproject.toml").splitlines()
        changed = {line[1:] for line in lines if line.startswith(("+", "-")) and not line.startswith(("+++", "---"))}
        versions = (release["version"], version_at(commit))
        assert changed == {f'{name} = "{version}"' for name in ("version", "__version__") for version in versions}
        assert is_older(versions[1], __version__), "increment the development version"

"""Reads the repository's history, which a shallow clone or a source archive lacks."""

import subprocess

from tests.support.services.needs import ROOT, required


def git_bytes(*arguments: str) -> bytes:
    """Run git in the repository and return its output. Raises `Missing` without the history."""
    return subprocess.check_output([required("git history"), *arguments], cwd=ROOT)


def git(*arguments: str) -> str:
    """Return the output of `git_bytes` as text."""
    return git_bytes(*arguments).decode()

"""Chooses the seeds to run. ``TEST_SEEDS=3,17`` repeats two of them, and ``0-999`` runs a thousand on each ledger."""

import os
from collections.abc import Collection, Mapping

import pytest

FULL_SEEDS = range(20)


def selected_seeds() -> list[int]:
    """Return the seeds in ``TEST_SEEDS``, if any."""
    ranges = [part.partition("-") for part in os.environ.get("TEST_SEEDS", "").split(",") if part]
    return [seed for first, _, last in ranges for seed in range(int(first), int(last or first) + 1)]


def cases(default_seeds: Mapping[str, Collection[int]]) -> list[object]:
    """Return (ledger kind, seed) pairs: each kind's default seeds, and more that are marked ``full``."""
    if chosen := selected_seeds():
        return [(kind, seed) for kind in default_seeds for seed in chosen]
    return [
        pytest.param(kind, seed, marks=() if seed in seeds else pytest.mark.full)
        for kind, seeds in default_seeds.items()
        for seed in sorted({*seeds, *FULL_SEEDS})
    ]

"""Attempts store an error's module and class, which filters and failure groups match, so moving a class keeps both."""

import pkgutil

import pytest

from redrive.worker.outcomes import error_name

pytestmark = pytest.mark.real_migrations


@pytest.mark.parametrize(
    "stored_name",
    [
        "redrive.cleaning.RetentionNotSet",
        "redrive.cleanup.cleaner.Hindered",
        "redrive.cleanup.cleaner.Refused",
        "redrive.cleanup.cleaner.UnknownPolicy",
        "redrive.cleanup.cleaner.UnknownSweep",
        "redrive.cleanup.row_rate.Throttled",
        "redrive.cleanup.target.SweptDatabaseError",
    ],
)
def test_moved_error_is_stored_under_its_released_name(stored_name):
    error_class = pkgutil.resolve_name(stored_name)
    assert error_name(error_class.__new__(error_class)) == stored_name

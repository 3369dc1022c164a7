"""Attempts store an error's module and class, which filters and failure groups match, so moving a class keeps both."""

import pkgutil

import pytest

from redrive.worker.outcomes import error_name

pytestmark = pytest.mark.real_migrations


@pytest.mark.parametrize(
    ("module", "stored_name"),
    [
        ("redrive.runtime.sweep_handlers", "redrive.cleaning.RetentionNotSet"),
        ("redrive.sweeps.deletion.cleaner", "redrive.cleanup.cleaner.Hindered"),
        ("redrive.sweeps.deletion.cleaner", "redrive.cleanup.cleaner.Refused"),
        ("redrive.sweeps.deletion.cleaner", "redrive.cleanup.cleaner.UnknownPolicy"),
        ("redrive.sweeps.deletion.cleaner", "redrive.cleanup.cleaner.UnknownSweep"),
        ("redrive.sweeps.deletion.row_rate", "redrive.cleanup.row_rate.Throttled"),
        ("redrive.sweeps.selection.target", "redrive.cleanup.target.SweptDatabaseError"),
    ],
)
def test_moved_error_is_stored_under_its_released_name(module, stored_name):
    error_class = pkgutil.resolve_name(f"{module}:{stored_name.rpartition('.')[2]}")
    assert error_name(error_class.__new__(error_class)) == stored_name

"""The system check for a displaced PostgreSQL driver."""

import sys
from io import StringIO
from types import ModuleType
from unittest.mock import patch

from django.core.management import call_command
from django.db import connection
from django.test import TransactionTestCase


def is_warned(*installed):
    output = StringIO()
    drivers = {name: sys.modules.get(name, ModuleType(name)) for name in installed}
    with patch.dict(sys.modules, {"psycopg": None, "psycopg2": None, **drivers}):
        call_command("check", stdout=output, stderr=output)
    return "redrive.W005" in output.getvalue()


class Drivers(TransactionTestCase):
    def test_only_both_drivers_on_postgres_cause_a_warning(self):
        assert is_warned("psycopg", "psycopg2") == (connection.vendor == "postgresql")
        assert not is_warned("psycopg")
        assert not is_warned("psycopg2")
        with self.settings(SILENCED_SYSTEM_CHECKS=["redrive.W005"]):
            assert not is_warned("psycopg", "psycopg2")

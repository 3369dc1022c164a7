"""Transactions and test isolation."""

# ruff: noqa: PT027 - these tests run without pytest

import io
import json
from unittest.mock import patch

from asgiref.sync import async_to_sync
from django.contrib.auth.models import Group
from django.core.management import CommandError, call_command
from django.db import connection, transaction
from django.test import SimpleTestCase, TestCase, TransactionTestCase
from shop.background import echo
from shop.tasks.groups import create_group

from redrive.contrib.django import app
from redrive.contrib.django.testing import DjangoSandbox
from redrive.errors import InvalidInput
from redrive.ledger.tables.location import require_original


class RolledBack(TestCase):
    def test_idempotency_keys_do_not_leak_between_django_test_cases(self):
        assert [create_group.using(key=1).enqueue("staff").created for _ in range(2)] == [True, False]

    test_again = test_idempotency_keys_do_not_leak_between_django_test_cases

    def test_database_and_its_clones_are_not_copies(self):
        require_original(app.ledger)

    def test_django_models_have_no_missing_migrations(self):
        call_command("makemigrations", "redrive", check=True, verbosity=0)


class Committed(TransactionTestCase):
    def test_idempotency_keys_do_not_leak_between_django_test_cases(self):
        job = create_group.using(key=2).enqueue("staff")
        assert job.created
        call_command("redrive", "show", job.delivery_id, "-o", "json", stdout=(stdout := io.StringIO()))
        assert json.loads(stdout.getvalue())["handler"] == create_group.name
        with self.assertRaises(CommandError):
            call_command("redrive", "show", "nonsense", stderr=io.StringIO())

    test_again = test_idempotency_keys_do_not_leak_between_django_test_cases

    def test_writes_follow_transactions_and_savepoints(self):
        def write(name):
            create_group.enqueue(name)
            async_to_sync(create_group.enqueue_async)(f"{name} async")
            app.publish("group.created", {}, event_id=name)

        with DjangoSandbox() as box:
            box.inbox()
            with transaction.atomic():
                write("kept")
                with transaction.atomic():
                    write("undone")
                    transaction.set_rollback(True)
                assert (len(box.deliveries()), len(box.deliveries(connection=connection))) == (0, 3)
            write("autocommit")
            assert len(box.deliveries()) == 6
            box.drain()
        assert {group.name for group in Group.objects.all()} == {"kept", "kept async", "autocommit", "autocommit async"}

    def test_manual_transaction_refuses_writes_that_would_outlast_its_rollback(self):
        writes = (
            lambda: create_group.enqueue("undone"),
            lambda: echo.enqueue("undone"),
            lambda: async_to_sync(create_group.enqueue_async)("undone"),
            lambda: app.batch([create_group.spec("undone")]),
            lambda: async_to_sync(app.batch_async)([create_group.spec("undone")]),
            lambda: app.publish("group.created", {}, event_id=1),
            lambda: app.pause(handler=create_group, as_is=True, reason="undone"),
        )
        with DjangoSandbox() as box:
            earlier = create_group.enqueue("earlier")
            transaction.set_autocommit(False)
            try:
                for write in writes:
                    self.assertRaises(InvalidInput, write)
                assert earlier.state == "waiting"
                for name, end in (("undone", transaction.rollback), ("kept", transaction.commit)):
                    Group.objects.create(name=f"{name} row")
                    with transaction.atomic():
                        create_group.enqueue(name)
                    create_group.using(connection=connection).enqueue(f"{name} explicit")
                    end()
            finally:
                transaction.set_autocommit(True)
            box.drain()
        assert {group.name for group in Group.objects.all()} == {"earlier", "kept row", "kept", "kept explicit"}

    def test_autocommit_setting_refuses_an_enqueue_before_the_first_query(self):
        connection.close()
        with patch.dict(connection.settings_dict, AUTOCOMMIT=False):
            self.assertRaises(InvalidInput, create_group.enqueue, "staff")

    def test_task_finds_its_uncommitted_job(self):
        with DjangoSandbox(), transaction.atomic():
            assert create_group.job(create_group.enqueue("staff").id).state == "waiting"


class WithSerializedRollback(TransactionTestCase):
    serialized_rollback = True

    def test_idempotency_keys_do_not_leak_without_a_post_migrate_signal(self):
        assert create_group.using(key=3).enqueue("staff").created

    test_again = test_idempotency_keys_do_not_leak_without_a_post_migrate_signal


class WithAvailableApps(TransactionTestCase):
    available_apps = ("django.contrib.auth", "django.contrib.contenttypes")

    def test_idempotency_keys_do_not_leak_without_the_redrive_app(self):
        assert create_group.using(key=4).enqueue("staff").created

    test_again = test_idempotency_keys_do_not_leak_without_the_redrive_app


class WithoutDatabase(SimpleTestCase):
    def test_job_can_be_enqueued_from_a_django_test(self):
        assert create_group.enqueue("from a test").created

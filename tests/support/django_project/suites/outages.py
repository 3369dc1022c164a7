"""A database outage that does not end, on the sandbox's clock. Needs PostgreSQL."""

from datetime import timedelta

import sentry_sdk
from django.test import TransactionTestCase
from shop.probes import django_sync

from redrive.contrib.django import app
from redrive.contrib.django.testing import DjangoSandbox
from redrive.contrib.sentry import instrument


class OutageTest(TransactionTestCase):
    def test_database_outage_exhausts_retries_and_sentry_reports_only_the_last_attempt(self):
        events = []
        sentry_sdk.init(
            "http://key@127.0.0.1/1", default_integrations=False, before_send=lambda event, hint: events.append(event)
        )
        instrument(app, report_retries=False)
        with DjangoSandbox() as box:
            result = django_sync.enqueue(name="disconnects", failure="disconnect")
            box.drain(may_die=True)
            result.refresh()
        assert (result.status, result.attempts) == ("FAILED", 5)
        assert {error.exception_class_path for error in result.errors} == {"django.db.utils.OperationalError"}
        assert result.finished_at - result.started_at >= timedelta(minutes=7)
        assert [event["contexts"]["redrive"]["attempt"] for event in events if "exception" in event] == [5]

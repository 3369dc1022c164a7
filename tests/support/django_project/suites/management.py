"""Management calls do not outlive a transaction that is rolled back."""

# ruff: noqa: PT027 - these tests run without pytest

from functools import partial

from django.db import connection, transaction
from django.test import TestCase, TransactionTestCase

from redrive.contrib.django import app
from redrive.contrib.django.testing import DjangoSandbox
from redrive.domain.actor import Role
from redrive.errors import InvalidInput


class ManagementTests:
    def setUp(self):
        self.box = self.enterContext(DjangoSandbox())
        app.configure_webhooks(secret_keys="any text of 32 characters or more")
        self.inbox = self.box.inbox(tenant="other")
        self.endpoints = app.endpoints("acme")

    def test_endpoint_gets_its_webhooks_after_a_removal_is_refused(self):
        endpoint = self.endpoints.create(self.inbox.url)
        app.publish("order.paid", {}, tenant="acme")
        for change in (
            partial(self.endpoints.remove, endpoint),
            partial(self.endpoints.create, self.inbox.url),
            partial(app.cancel, tenant="acme", reason="account closed"),
            partial(app.erase_tenant, "acme", reason="account closed"),
            partial(app.tokens.create, "ada", Role.ADMIN),
        ):
            with self.assertRaises(InvalidInput) as caught, transaction.atomic():
                change()
            assert "on_commit" in caught.exception.hint
        app.publish("order.paid", {}, tenant="acme")
        self.box.drain()
        assert len(self.inbox.requests) == 2

    def test_reads_links_and_keyed_creation_work_in_a_transaction(self):
        # On SQLite, the transaction holds the lock that these calls need.
        if connection.vendor == "postgresql":
            with transaction.atomic():
                endpoint = self.endpoints.create(self.inbox.url, idempotency_key="sign-up-7")
                assert self.endpoints.reveal_secret(endpoint) == endpoint.secret
                assert self.endpoints.portal_link("/webhooks")
        with transaction.atomic():
            assert app.tokens.list() == []


class InTestCase(ManagementTests, TestCase):
    pass


class WithCommits(ManagementTests, TransactionTestCase):
    def test_change_is_made_on_commit(self):
        endpoint = self.endpoints.create(self.inbox.url)
        with transaction.atomic():
            transaction.on_commit(partial(self.endpoints.remove, endpoint))
        assert self.endpoints.list() == []


if connection.vendor == "postgresql":  # on SQLite, the transaction of the test case holds the write lock

    class WithoutSandbox(TestCase):
        def test_transaction_of_the_test_case_does_not_count(self):
            _, token = app.tokens.create("ada", Role.VIEWER)
            app.tokens.revoke(token.id)

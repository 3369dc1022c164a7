from django.contrib.auth.models import Group
from django.test import TransactionTestCase

import tasks
from redrive.contrib.django.testing import DjangoSandbox


class SandboxTest(TransactionTestCase):
    def test_drain_runs_both_kinds_of_task(self):
        with DjangoSandbox() as box:
            tasks.welcome.enqueue("typed")
            tasks.create.enqueue("django")
            box.assert_enqueued(tasks.welcome, times=1)
            box.assert_enqueued("django.default", scope=tasks.create.module_path)
            box.drain()
        print(sorted(Group.objects.values_list("name", flat=True)))

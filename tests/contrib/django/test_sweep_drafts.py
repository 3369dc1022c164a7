"""Under Django, drafts and checks of cleanup policies follow the models' ``on_delete``."""

import shutil
from pathlib import Path

import pytest
from tests.support.django_rig import Project
from tests.support.pages import ROOT

pytestmark = [pytest.mark.slow, pytest.mark.promise("retention-check")]

MODELS = """
from django.db import models

class Cart(models.Model):
    created_at = models.DateTimeField()

class Delivery(models.Model):
    cart = models.ForeignKey(Cart, models.CASCADE, null=True)

class Attempt(models.Model):
    delivery = models.ForeignKey(Delivery, models.CASCADE, null=True, db_column="sent_for")

class Visit(models.Model):
    cart = models.ForeignKey(Cart, models.SET_NULL, null=True)

class Payment(models.Model):
    cart = models.ForeignKey(Cart, models.PROTECT)
"""
SCRIPT = """
import tomllib

from django.core.management import call_command
from redrive import Redrive
from redrive.contrib.django import app
from shop.models import Attempt, Cart, Delivery, Payment, Visit

call_command("migrate", run_syncdb=True, verbosity=0)
abandoned, paid = (Cart.objects.create(created_at="2000-01-01 00:00Z") for _ in range(2))
Attempt.objects.create(delivery=Delivery.objects.create(cart=abandoned))
Visit.objects.create(cart=abandoned)
Payment.objects.create(cart=paid)

def disagreements(sweeper):
    sweeper.sweeps.install()
    return sorted(finding.what.split()[0] for finding in sweeper.sweeps.check() if "on_delete" in finding.what)

draft = app.sweeps.suggest("shop_cart").replace("  # {", "  {")
policy = tomllib.loads(draft)["cleanup"]["shop_cart"] | {"max_share": 1}
wrong = [
    {"table": "shop_delivery", "column": "cart_id", "action": "set_null"},
    {"table": "shop_payment", "column": "cart_id"},
]
with Redrive(app.url, cleanup={"carts": policy | {"children": wrong}}) as sweeper:
    print(*disagreements(sweeper))
with Redrive(app.url, cleanup={"carts": policy}) as sweeper:
    assert not disagreements(sweeper)
    sweeper.sweeps.run("carts")
    sweeper.run(burst=True)
print(*(model.objects.count() for model in (Cart, Delivery, Attempt, Visit, Payment)))
"""


def test_draft_deletes_what_django_would_and_check_warns_of_other_children(tmp_path: Path) -> None:
    project = Project(shutil.copytree(ROOT / "tests/support/django_project", tmp_path / "project"))
    (project.folder / "shop/models.py").write_text(MODELS)
    assert project.shell(SCRIPT).splitlines() == [
        "shop_delivery.cart_id shop_payment.cart_id shop_visit.cart_id",
        "1 0 0 1 1",
    ]

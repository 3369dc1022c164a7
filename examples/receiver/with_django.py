"""Receives webhooks with Django and records each payment once, even if its webhook is delivered again.

    pip install django
    export WEBHOOK_SECRET=whsec_...              # the sender's signing secret
    python with_django.py 8000                   # the webhook URL is http://127.0.0.1:8000/hooks

In a real project, put the settings, model and view in separate files and create the tables with `manage.py migrate`.
"""

import os
import sys

import django
from django.conf import settings

settings.configure(
    ALLOWED_HOSTS=["127.0.0.1", "localhost"],
    DATABASES={
        "default": {
            "ENGINE": "django.db.backends.sqlite3",
            "NAME": "payments.db",
            "OPTIONS": {"transaction_mode": "IMMEDIATE"},
        }
    },
    INSTALLED_APPS=["redrive.receiver.django"],  # the inbox's table
    ROOT_URLCONF=__name__,
)
django.setup()

from django.core.management import call_command  # noqa: E402
from django.db import connection, models, transaction  # noqa: E402
from django.http import HttpRequest, HttpResponse  # noqa: E402
from django.urls import path  # noqa: E402
from django.views.decorators.csrf import csrf_exempt  # noqa: E402
from django.views.decorators.http import require_POST  # noqa: E402

from redrive.receiver import DUPLICATE, Inbox, SignatureInvalid, verify  # noqa: E402

inbox = Inbox()


class Payment(models.Model):
    """A payment for an order."""

    order = models.TextField()
    cents = models.IntegerField()

    class Meta:
        """A model defined outside an installed app needs an explicit app_label."""

        app_label = "shop"
        db_table = "payment"


@csrf_exempt
@require_POST
def receive(request: HttpRequest) -> HttpResponse:
    """Record a payment. On failure the message ID is rolled back too, so the sender's retry is processed."""
    try:
        message = verify(os.environ["WEBHOOK_SECRET"], request.headers, request.body)
    except SignatureInvalid as refused:
        return HttpResponse(str(refused), status=401)
    with transaction.atomic():
        first = inbox.record_if_new(connection, message.id)
        if first:
            paid = message.json()
            Payment.objects.create(order=paid["order"], cents=paid["total_cents"])
    return HttpResponse(status=204, headers=None if first else DUPLICATE)


urlpatterns = [path("hooks", receive)]

if __name__ == "__main__":
    call_command("migrate", verbosity=0)
    if Payment._meta.db_table not in connection.introspection.table_names():
        with connection.schema_editor() as editor:
            editor.create_model(Payment)
    call_command("runserver", *sys.argv[1:], use_reloader=False)

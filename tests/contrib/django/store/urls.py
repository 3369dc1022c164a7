import subprocess

from django.contrib.auth.models import User
from django.db import connection, transaction
from django.http import HttpResponse
from django.urls import include, path

from redrive.contrib.django import app
from store.tasks import charge, hold_if_slow, ship, thank


def as_superuser(get_response):
    def middleware(request):
        request.user = User(username="ada", is_superuser=True)
        return get_response(request)

    return middleware


def place_order(request, order):
    charge.delay(order)  # first, so that tasks also fail while the database is unavailable
    with transaction.atomic(), connection.cursor() as cursor:
        cursor.execute("INSERT INTO orders VALUES (%s)", [order])
        ship.enqueue(order)
        app.publish("order.placed", {"type": "order.placed", "order": order}, event_id=f"placed-{order}")
        transaction.set_rollback(order.endswith("7"))
    hold_if_slow("request", order)
    subprocess.run(["true"], check=True, timeout=60)
    thank.enqueue(order)
    app.publish("order.viewed", {"type": "order.viewed", "order": order}, event_id=f"viewed-{order}")
    return HttpResponse()


urlpatterns = [path("orders/<order>", place_order), path("redrive/", include("redrive.contrib.django.urls"))]

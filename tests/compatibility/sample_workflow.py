"""Leaves or finishes a Celery workflow: ``python -m tests.compatibility.sample_workflow URL [finish]``.

One member of the chord has succeeded, and the other is not due yet. Finishing prints the workflow's result.
"""

import sys
from datetime import UTC, datetime, timedelta

from celery import Celery, chord

from redrive import Redrive
from redrive.contrib.celery import run_on
from redrive.testing import Clock

STARTED = datetime(2027, 1, 1, tzinfo=UTC)
is_finishing = sys.argv[2:] == ["finish"]
app = Redrive(sys.argv[1], name="shop", clock=Clock(STARTED + timedelta(hours=2 if is_finishing else 0)))
celery = Celery("shop")
run_on(celery, app, threads=True)


@celery.task(name="price")
def price(cents):
    print("price", cents, file=sys.__stdout__)  # Celery redirects sys.stdout to its log
    return cents


@celery.task(name="total")
def total(prices):
    return sum(prices)


@celery.task(name="label")
def label(cents):
    return f"{cents} cents"


with app:
    app.init()
    if not is_finishing:
        (
            chord([price.s(20), price.s(22).set(eta=STARTED + timedelta(hours=1))], total.s())
            | label.s().set(task_id="order-7")
        )()
    app.run(burst=True)
    if is_finishing:
        print(celery.AsyncResult("order-7").get(timeout=10), file=sys.__stdout__)

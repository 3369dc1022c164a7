import time
from pathlib import Path

from redrive.contrib.django import app
from store.celery import app as celery_app


def record(name, order):
    with Path(name).open("a") as file:
        file.write(f"{order}\n")


def hold_if_slow(name, order):
    """Keep the order named ``slow`` running until the test releases it."""
    if order == "slow":
        record("holding", name)
        while not Path("released").exists():
            time.sleep(0.02)


@app.task
def ship(order: str) -> None:
    hold_if_slow("job", order)
    record("shipped", order)


@app.task
def thank(order: str) -> None:
    record("thanked", order)


@celery_app.task
def charge(order):
    hold_if_slow("task", order)
    if not Path("fixed").exists():
        record("declined", order)
        raise ValueError(order)
    record("charged", order)

"""Read a task's result, and end the outage."""

from decimal import Decimal
from pathlib import Path

from shop import app, total

with app:
    job = total.using(key="basket").enqueue([Decimal("9.50"), Decimal("0.25")])
    print(job.created, job.state, repr(job.result(timeout=10)))
print(Path("trace").read_text().split())
Path("outage").unlink()

"""Switch to the copy, compare it with the snapshot, and finish its work."""

from pathlib import Path

from tests.compatibility import evidence

Path("moved").touch()

from shop import app, double  # noqa: E402

with app:
    evidence.compare(app)
    app.run(burst=True)
    jobs = [double.using(key=number).enqueue(number) for number in (1, 2)]
    print([(job.created, job.result(timeout=60)) for job in jobs])
Path("moved").unlink()

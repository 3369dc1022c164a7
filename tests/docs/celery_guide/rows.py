"""Links tests to the rows of docs/reference/celery.md, and runs the workers that several of them need."""

import asyncio


def row(celery_cell):
    """Mark a test as the check of the row that has this text in its first column."""

    def mark(test):
        test.celery_rows = [*getattr(test, "celery_rows", []), celery_cell]
        return test

    return mark


def run_due_jobs(app, **options):
    """Run a worker without advancing the sandbox's clock."""
    asyncio.run(app.work(burst=True, **options))


def state(app, job):
    return app.operations.result(job.delivery_id).state

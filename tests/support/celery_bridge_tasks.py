"""Task bodies for tests of a Celery application on the ledger. Celery accepts no lambda as a task."""


def do_nothing(*args):
    pass


def recording_task(rig, **options):
    """Define a task that appends its argument to ``rig.calls``, and returns it."""

    @rig.task(**options)
    def record(value):
        rig.calls.append(value)
        return value

    return record

"""The tasks of the busy background. Each deploy loads this file anew, with its lines moved."""

from redrive import Permanent, Snooze


class AccountClosed(Permanent):
    pass


def call_provider(result):
    if result == "rejection":
        raise Permanent("invalid address")
    if result == "other error":
        raise AccountClosed("account closed")
    if result == "errors":
        raise ConnectionError("provider unavailable")


def render_template(result):
    if result == "other function":
        raise Permanent("missing template")


def declare_task(app, name, attempt):
    """Register a task. ``attempt(job_id)`` records an attempt, and returns its result."""

    @app.task(name=name)
    async def run(job: int) -> None:
        result = attempt(job)
        render_template(result)
        call_provider(result)

    return run


def declare_scheduled_task(app, name, is_endless=lambda: False):
    @app.task(name=name)
    async def run() -> None:
        if is_endless():
            raise Snooze(300)

    return run

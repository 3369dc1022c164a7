"""The tasks of the busy background. Each deploy loads this file anew, with its lines moved."""

import asyncio
from datetime import datetime

from redrive import Context, Permanent, Retry, Snooze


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


def declare_subject_task(app, name, attempt):
    """Register a task that schedules can run too. ``attempt(ctx, job_id, due)`` returns a result and a duration."""

    @app.task(name=name, timeout="2d")
    async def run(ctx: Context, job: int | None = None, due: datetime | None = None) -> None:
        result, seconds = attempt(ctx, job, due)
        if seconds:
            await asyncio.sleep(seconds)
        if result == "snooze":
            raise Snooze("6h")
        if result == "retry later":
            raise Retry(after="1d")
        render_template(result)
        call_provider(result)

    return run

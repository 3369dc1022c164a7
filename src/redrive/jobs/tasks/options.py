"""The options of ``Task.using``, and advice for options that are misspelled or come from Celery."""

from collections.abc import Collection, Iterable
from typing import Final

_CELERY_ADVICE: Final = {
    "acks_late": "jobs are always acknowledged after they run",
    "autoretry_for": "use retry_on=; without it, every exception is retried",
    "bind": "declare ctx: redrive.Context as the first parameter",
    "countdown": "use delay=",
    "eta": "use at=",
    "headers": "use .using(metadata=...), and read it as ctx.metadata",
    "ignore_result": "use @app.task(store_result=False)",
    "max_retries": "use @app.task(max_attempts=...), which includes the first attempt",
    "queue": "use pool=, and select it with redrive worker --pool NAME",
    "rate_limit": "run redrive limit set --handler NAME --rate RATE",
    "retry_backoff": "retries use exponential backoff by default",
    "soft_time_limit": "use timeout=, which interrupts a sync task only with isolate=True",
    "task_id": "use key=",
    "time_limit": "use timeout= with isolate=True",
}


def check_options(method: str, given: Iterable[str], known: Collection[str]) -> None:
    """Raise ``TypeError`` for an unknown option, naming its replacement or the valid options."""
    for name in given:
        if name not in known:
            advice = _CELERY_ADVICE.get(name, f"the options are {', '.join(sorted(known))}")
            raise TypeError(f"{method}() has no option {name!r}: {advice}")

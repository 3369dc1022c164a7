"""Framework scopes: the state that each job or hook gets for itself, such as a Django session or a Flask context.

The worker calls application code through this module, and imports none of the modules behind it. Those never import
their framework, and act only if the application uses it.

- :func:`call`, :func:`call_async` and :func:`block` run application code in a new scope.
- :func:`task_scope` surrounds all the calls of one attempt or hook on the event loop.
- :func:`copy_decimal_context` begins each attempt.
- :func:`inner_scope` ends whatever a job leaves open inside the scopes of its middleware.
- :func:`wait_s` and :func:`exclude_waits` keep the time that a scope waits for a connection out of timeouts.
- :func:`worker_scope`, :class:`ScopedLoopThreads` and :func:`close` belong to a worker's start and end.
"""

import contextlib
import decimal
import sys
from collections.abc import Callable, Iterator
from contextvars import Context
from typing import Any

from redrive.process.ownership import marking_subprocesses, track_threads_and_processes
from redrive.worker.scopes import django, django_reuse
lazy from redrive.worker.scopes import flask

task_scope = django.fresh_async_connections
wait_s = django.session_wait_s
exclude_waits = django.exclude_session_waits
ScopedLoopThreads = django.FreshLoopThreads
close = django_reuse.close_idle_connections


@contextlib.contextmanager
def worker_scope(flask_app: object) -> Iterator[None]:
    """Surround a worker's run, in which each new scope has a context of ``flask_app``, unless that is None."""
    track_threads_and_processes()
    django.forget_cache_clients()
    with marking_subprocesses(), contextlib.nullcontext() if flask_app is None else flask.use_app(flask_app):
        yield


def claim_locals(variables: Context) -> Context:
    """Return ``variables``, after letting this thread read the asgiref ``Local`` values that another set in them."""
    if restore := getattr(sys.modules.get("asgiref.sync"), "_restore_context", None):
        variables.run(restore, variables)
    return variables


def copy_decimal_context() -> None:
    """Give the current task its own decimal context. A copy of the context variables still shares that object."""
    decimal.setcontext(decimal.getcontext().copy())


def call(function: Callable[..., Any], *args: Any, thread_ends: bool = False) -> Any:
    """Call a sync function in a new scope, off the event loop. Set ``thread_ends`` if the thread is not reused.

    If the function returns an awaitable or a future, the caller must await the result to end the scope.
    """
    with django.fresh_connections(thread_ends=thread_ends):
        return flask.FlaskScope().call(function, *args) if _is_in_flask() else function(*args)


def call_async(function: Callable[..., Any], *args: Any) -> Any:
    """Return an awaitable that runs an async function in a new scope."""
    return flask.FlaskScope().call_async(function, *args) if _is_in_flask() else function(*args)


@contextlib.contextmanager
def block() -> Iterator[None]:
    """Run a block of sync code in a new scope, in a thread that is not reused."""
    with (
        decimal.localcontext(),
        django.fresh_connections(thread_ends=True),
        flask.FlaskScope().block() if _is_in_flask() else contextlib.nullcontext(),
    ):
        yield


def inner_scope() -> contextlib.AbstractContextManager[None]:
    """Return a context manager that ends the scopes that its block leaves open."""
    return flask.LeftoverContexts() if _is_in_flask() else contextlib.nullcontext()


def _is_in_flask() -> bool:
    return "flask" in sys.modules and flask.needs_context()

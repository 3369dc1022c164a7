"""Gives each job and hook its own Flask context, in place of the one that it would inherit from the worker.

A context holds ``flask.g`` and selects Flask-SQLAlchemy's session, so jobs that shared one would commit and roll back
each other's rows. This module never imports Flask. It supports Flask 2.2 and later.
"""

import asyncio
import contextlib
import contextvars
import logging
import sys
import weakref
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, Final

from redrive.process.threads import Threads
from redrive.worker import children
from redrive.worker.awaitables import await_nested, is_pending
from redrive.worker.outcomes import is_failure
from redrive.worker.scopes.variables import adopt, copies_in_threads, wait_until_unused

CANCEL_GRACE_S: Final = 1.0
"""Seconds that async code waits for its teardown if it was cancelled or left a thread running. Teardown continues."""
_ROOT_URL_KEYS: Final = ("wsgi.url_scheme", "HTTP_HOST", "SERVER_NAME", "SERVER_PORT", "SCRIPT_NAME")
_log = logging.getLogger("redrive.jobs")
_selected_app: Final[contextvars.ContextVar[Any]] = contextvars.ContextVar("redrive_flask_app", default=None)


@contextlib.contextmanager
def use_app(app: object) -> Iterator[None]:
    """Give the block's scopes contexts of ``app``, even if no context or another application's is active."""
    previous = _selected_app.get()
    _selected_app.set(app)
    try:
        yield
    finally:
        _selected_app.set(previous)  # reset() would fail in an abandoned coroutine


def needs_context() -> bool:
    """Return whether an application is selected or a Flask context is active."""
    if _selected_app.get() is not None:
        return True
    has_app_context = getattr(sys.modules.get("flask"), "has_app_context", None)  # another thread may be importing it
    return has_app_context is not None and has_app_context() and _current("app_ctx") is not None


class FlaskScope:
    """New contexts of the selected or active application, for one call.

    Flask must pop a context among the same context variables as it was pushed, but a call can move between a thread and
    the event loop. The scope therefore owns those variables, and lends their values to the code that runs in it.
    """

    def __init__(self) -> None:
        self._variables = contextvars.copy_context()
        self._contexts: list[Any] = []
        self._pid = children.pid

    def call(self, function: Callable[..., Any], *args: Any) -> Any:
        """Call a sync function. If it returns an awaitable or a future, return a coroutine that ends the scope."""
        with self._active():
            value = function(*args)
        if is_pending(value):
            return self.call_async(lambda: value)
        self._tear_down(None, value)
        return value

    @contextlib.contextmanager
    def block(self) -> Iterator[None]:
        """Run a block of sync code whose effects are final, so that an error in teardown is only logged."""
        with self._active():
            yield
        for exc in self._pop_contexts(None):
            _log_teardown_error(exc)

    async def call_async(self, function: Callable[..., Any], *args: Any) -> Any:
        """Await a function in the current task."""
        tokens = []
        try:
            tokens = self._enter()
            with LeftoverContexts():
                value = await await_nested(function(*args))
        except GeneratorExit:  # an abandoned coroutine is finalized among other variables, and cannot await
            raise
        except BaseException as exc:
            self._leave(tokens)
            await self._tear_down_in_thread(exc)
            raise
        self._leave(tokens)
        await self._tear_down_in_thread(None, value)
        return value

    @contextlib.contextmanager
    def _active(self) -> Iterator[None]:
        """Run sync code in the scope, and tear the scope down if the code raises."""
        tokens = []
        try:
            tokens = self._enter()
            with LeftoverContexts():
                yield
        except BaseException as exc:
            self._leave(tokens)
            self._tear_down(exc)
            raise
        self._leave(tokens)

    def _enter(self) -> list[contextvars.Token[Any]]:
        """Make the contexts active in this thread or task. The first call pushes them."""
        if not self._contexts:
            for context in _new_contexts():
                self._contexts.append(context)
                # A task or thread that outlives the scope can open another session.
                weakref.finalize(context, _session_closer(context)).atexit = False
                self._variables.run(context.push)
        return adopt(self._variables)

    def _leave(self, tokens: list[contextvars.Token[Any]]) -> None:
        """Undo :meth:`_enter` if it succeeded. Keep the variables that the code has set, for teardown functions."""
        if tokens:
            self._variables.run(adopt, contextvars.copy_context())
        for token in tokens:
            token.var.reset(token)

    def _pop_contexts(self, error: BaseException | None) -> list[BaseException]:
        failures = []
        while self._contexts and children.pid == self._pid:  # a forked child shares its parent's connections
            failures += self._variables.run(_pop, self._contexts.pop(), error)
        return failures

    def _tear_down(self, error: BaseException | None, value: object = None) -> None:
        _report(self._pop_contexts(error), value if error is None else error)

    async def _tear_down_in_thread(self, error: BaseException | None, value: object = None) -> None:
        """Tear down in a new thread. Teardown can block, and every pool thread may be waiting for its connection."""
        if not self._contexts or children.pid != self._pid:
            return
        copies = copies_in_threads(self._contexts[0])

        def tear_down() -> None:
            for variables in copies:  # or a thread would lose half of its transaction, and commit the rest
                wait_until_unused(variables)
            self._tear_down(error, value)

        threads = Threads(1, "redrive-teardown")
        try:
            finished = threads.start(tear_down)
        except RuntimeError:  # no thread can be started
            self._tear_down(error, value)
            return
        threads.shutdown(wait=False)
        is_cancelled = isinstance(error, asyncio.CancelledError | TimeoutError)
        await asyncio.wait([finished], timeout=CANCEL_GRACE_S if is_cancelled or copies else None)
        if finished.done():
            finished.result()


class LeftoverContexts:
    """Pops the contexts that a block has pushed and not popped, as a module may do when a job imports it."""

    def __enter__(self) -> None:
        self._expected = {name: _current(name) for name in ("request_ctx", "app_ctx")}
        self._pid = children.pid

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if kind is GeneratorExit or children.pid != self._pid:
            return
        failures = []
        for name, expected in self._expected.items():
            popped = None
            while (context := _current(name)) not in (expected, popped, None):
                failures += _pop(popped := context, error)
        _report(failures, error)


def _current(name: str) -> Any:
    """Return the context behind a proxy in ``flask.globals``, or None. Flask 3.2 has no separate ``request_ctx``."""
    proxy = vars(sys.modules["flask.globals"]).get(name)
    return proxy._get_current_object() if proxy else None  # public in Werkzeug, despite the underscore


def _new_contexts() -> list[Any]:
    """Create the replacements of the active contexts, outermost first.

    A request is replaced by an empty one for the same root URL, so ``url_for`` works but no user is signed in.
    """
    flask, app = sys.modules["flask"], _selected_app.get() or _current("app_ctx").app
    if not flask.has_request_context():
        return [app.app_context()]
    root_url = {key: flask.request.environ[key] for key in _ROOT_URL_KEYS if key in flask.request.environ}
    request_context = app.test_request_context(environ_overrides=root_url)
    return [request_context] if _current("request_ctx") is None else [app.app_context(), request_context]


def _pop(context: Any, error: BaseException | None) -> list[BaseException]:
    """Pop a context, which passes ``error`` to the application's teardown functions. Return their exception, if any."""
    try:
        context.pop(error)
    except (Exception, SystemExit) as exc:
        return [exc]
    finally:
        _session_closer(context)()  # before Flask 3.2, a teardown function that raises skips the others
    return []


def _report(failures: list[BaseException], ending: object) -> None:
    """Raise the first error of a teardown, which may have been a commit, unless the call has already failed."""
    if failures and not is_failure(ending):
        raise failures[0]
    for exc in failures:
        _log_teardown_error(exc)


def _log_teardown_error(exc: BaseException) -> None:
    _log.error("a Flask teardown function raised; the outcome is unchanged", exc_info=exc)


def _session_closer(context: Any) -> Callable[[], None]:
    """Return a function that closes the context's Flask-SQLAlchemy session, without keeping the context alive.

    Sessions are stored by the ``id`` of their context, which Python reuses. A session that outlived its context would
    pass to a later job, with its uncommitted rows.
    """
    return partial(_close_session, context.app, id(context), children.pid)


def _close_session(app: Any, context_id: int, pid: int) -> None:
    if children.pid != pid:
        return
    try:
        session = app.extensions["sqlalchemy"].session.registry.registry.pop(context_id)
    except KeyError, AttributeError:  # there is no session, or the application stores it differently
        return
    try:
        session.close()
    except Exception as exc:
        _log.warning("could not close a session of Flask application %s", app.name, exc_info=exc)

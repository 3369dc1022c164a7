"""Inspection of the decorators below ``@app.task``, which can supply some of the function's arguments themselves."""

import ast
import inspect
from collections.abc import Callable
from typing import Any

from redrive.process.argument_types import read_signature


def may_inject(function: Callable[..., Any]) -> bool:
    """Return whether a decorator may add arguments, so that the wrapped function's signature is not the caller's."""
    if hasattr(function, "__signature__"):  # the decorator has declared what callers pass
        return False
    wrappers: list[Any] = []
    inspect.unwrap(function, stop=lambda wrapper: wrappers.append(wrapper))
    return not all(map(_only_forwards, wrappers))


def _only_forwards(wrapper: Any) -> bool:
    """Return whether a wrapper's source uses its arguments only in the call ``function(*args, **kwargs)``."""
    if hasattr(wrapper, "cache_info"):  # functools.cache has no source
        return True
    try:
        code = wrapper.__code__
        source = inspect.getsource(code)
        nodes = list(ast.walk(ast.parse(f"if True:\n{source}" if source[0].isspace() else source)))
    except AttributeError, OSError, SyntaxError, TypeError:
        return False
    _, args, kwargs = inspect.getargs(code)
    if code.co_argcount or code.co_kwonlyargcount or not (args and kwargs):
        return False
    forwarding_calls = {f"{name}(*{args}, **{kwargs})" for name in code.co_freevars}
    calls = sum(isinstance(node, ast.Call) and ast.unparse(node) in forwarding_calls for node in nodes)
    uses = sum(isinstance(node, ast.Name) and node.id in (args, kwargs) for node in nodes)
    return calls > 0 and uses == 2 * calls


def accepts(function: Callable[..., Any], args: list[Any], kwargs: dict[str, Any]) -> bool:
    """Return whether the outermost wrapper's own signature accepts a call."""
    try:
        read_signature(function, follow_wrapped=False).bind(*args, **kwargs)
    except TypeError:
        return False
    except ValueError:  # it has no signature
        pass
    return True

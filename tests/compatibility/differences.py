"""What an earlier release's users would miss: (item, sentence) for everything that is not as it was.

Additions are no difference: a new name, a new argument that may be left out, more types in an argument.
"""

from __future__ import annotations

import ast
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

Difference = tuple[str, str]
"""What it is about (``Redrive.enqueue key``), and a sentence about it."""


@dataclass(frozen=True)
class Parameter:
    """An argument of a function, or an argument or option of a command."""

    names: frozenset[str]
    by_place: bool
    types: frozenset[str]
    default: ast.expr | None
    """None: it has to be given."""
    rest: bool = False
    """``*names`` and ``**names``."""

    def __str__(self) -> str:
        return "/".join(sorted(self.names, key=len, reverse=True))


def library(before: str, now: str) -> Iterator[Difference]:
    """Between two texts of :func:`surface.library`."""
    yield from _body("", ast.parse(before).body, ast.parse(now).body)


def _body(owner: str, before: Sequence[ast.stmt], now: Sequence[ast.stmt]) -> Iterator[Difference]:
    found = {_name(node): node for node in now}
    for node in before:
        item, today = owner + _name(node), found.get(_name(node))
        if isinstance(node, ast.ImportFrom | ast.Expr):
            continue  # whatever cannot be imported any more raises there
        elif today is None:
            yield item, f"{item} is gone"
        elif isinstance(node, ast.ClassDef):
            assert isinstance(today, ast.ClassDef)
            for base in {ast.unparse(one) for one in node.bases} - {ast.unparse(one) for one in today.bases}:
                yield item, f"{item} is no longer a {base}"
            yield from _body(f"{item}.", node.body, today.body)
        elif isinstance(node, ast.Assign):
            if not isinstance(today, ast.Assign) or ast.unparse(node.value) != ast.unparse(today.value):
                yield item, f"{item} was {ast.unparse(node.value)}, and is: {ast.unparse(today)}"
        elif isinstance(node, ast.AnnAssign):
            if not isinstance(today, ast.AnnAssign):
                yield item, f"{item} was a value, and is: {ast.unparse(today)}"
            else:
                yield from _gives(item, node.annotation, today.annotation)
        else:
            assert isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
            yield from _function(item, node, today, bool(owner))


def _name(node: ast.stmt) -> str:
    if isinstance(node, ast.AnnAssign | ast.Assign):
        return ast.unparse(node.target if isinstance(node, ast.AnnAssign) else node.targets[0])
    return getattr(node, "name", "")


def _function(
    item: str, before: ast.FunctionDef | ast.AsyncFunctionDef, now: ast.stmt, method: bool
) -> Iterator[Difference]:
    if type(now) is not type(before):
        yield item, f"{item} was `{_head(before)}`, and is `{_head(now)}`"
        return
    assert isinstance(now, ast.FunctionDef | ast.AsyncFunctionDef)
    if before.decorator_list and not now.decorator_list:
        yield item, f"{item} could be called on its class, and now cannot"
    yield from arguments(item, _parameters(before, method), _parameters(now, method))
    if before.returns is not None and now.returns is not None:
        yield from _gives(item, before.returns, now.returns)


def _head(node: ast.stmt) -> str:
    return ast.unparse(node).splitlines()[0]


def _parameters(node: ast.FunctionDef | ast.AsyncFunctionDef, method: bool) -> list[Parameter]:
    told, word = node.args, [ast.unparse(one) for one in node.decorator_list]
    placed = [*told.posonlyargs, *told.args]
    defaults = [None] * (len(placed) - len(told.defaults)) + list(told.defaults)
    found = [_parameter(one, True, default) for one, default in zip(placed, defaults, strict=True)]
    found = found[1:] if method and word != ["staticmethod"] else found
    found += [_parameter(one, False, default) for one, default in zip(told.kwonlyargs, told.kw_defaults, strict=True)]
    for one, by_place in ((told.vararg, True), (told.kwarg, False)):
        if one is not None:
            found.append(Parameter(frozenset({"*" if by_place else "**"}), by_place, types(one.annotation), None, True))
    return found


def _parameter(one: ast.arg, by_place: bool, default: ast.expr | None) -> Parameter:
    return Parameter(frozenset({one.arg}), by_place, types(one.annotation), default)


def types(annotation: ast.expr | None) -> frozenset[str]:
    """The alternatives of a union; ``Any`` where nothing is said."""
    if isinstance(annotation, ast.BinOp):
        return types(annotation.left) | types(annotation.right)
    return frozenset({"Any" if annotation is None else ast.unparse(annotation)})


def _gives(item: str, before: ast.expr, now: ast.expr) -> Iterator[Difference]:
    added = types(now) - types(before)
    if added and "Any" not in types(before):
        yield item, f"{item} gave {ast.unparse(before)}, and now gives {ast.unparse(now)}"


def arguments(item: str, before: Sequence[Parameter], now: Sequence[Parameter]) -> Iterator[Difference]:
    """What calls that were right would now stumble over."""
    placed = [one for one in now if one.by_place and not one.rest]
    for index, one in enumerate(before):
        place = sum(earlier.by_place for earlier in before[:index])
        about = f"{item} {one}"
        today = next((other for other in now if one.names <= other.names), None)
        if today is None:
            yield about, f"{item} does not take {one} any more"
            continue
        if one.by_place and not one.rest and (today not in placed or placed.index(today) != place):
            yield about, f"{item} does not take {one} as argument number {place + 1} any more"
        if today.default is None and one.default is not None:
            yield about, f"{item} could be called without {one}, and now cannot"
        elif one.default is not None and not _same(one.default, today.default):
            was, now_is = ast.unparse(one.default), ast.unparse(today.default or ast.Constant(None))
            yield about, f"{one} of {item} was {was} by default, and is {now_is}"
        wider = {one for one in one.types if one.replace("Sequence[", "Iterable[", 1) in today.types}
        if gone := one.types - today.types - wider if not today.types & {"Any", "object"} else frozenset():
            yield about, f"{one} of {item} may no longer be {' or '.join(sorted(gone))}"
    known = frozenset[str]().union(*(one.names for one in before))
    for other in now:
        if not other.names & known and other.default is None and not other.rest:
            yield f"{item} {other}", f"{item} needs {other}, which it did not"


def _same(before: ast.expr, now: ast.expr | None) -> bool:
    """A default that is an object may have got more attributes; one that a factory makes is shown as an ellipsis."""
    if isinstance(before, ast.Constant) and before.value is ...:
        return now is not None
    if isinstance(before, ast.Call) and isinstance(now, ast.Call):
        values = {one.arg: one.value for one in now.keywords}
        alike = [one.arg in values and _same(one.value, values[one.arg]) for one in before.keywords]
        return ast.unparse(before.func) == ast.unparse(now.func) and all(alike)
    return now is not None and ast.unparse(before) == ast.unparse(now)


def command_line(before: str, now: str) -> Iterator[Difference]:
    """Between two texts of :func:`surface.command_line`."""
    today = _commands(now)
    for command, options in _commands(before).items():
        if command not in today:
            yield command, f"there is no command `{command}` any more"
        else:
            yield from arguments(command, options, today[command])


def _commands(text: str) -> dict[str, list[Parameter]]:
    found: dict[str, list[Parameter]] = {}
    for line in text.splitlines():
        if not line.startswith(" "):
            options = found[line] = []
            continue
        names, _, told = line.strip().partition(": ")
        node = ast.parse(f"_: {told}").body[0]
        assert isinstance(node, ast.AnnAssign)
        by_place = not names.startswith("-")  # then nobody types its name
        known = frozenset({f"argument {sum(one.by_place for one in options) + 1}"} if by_place else names.split("/"))
        accepted = types(node.annotation)
        if "list[str]" in accepted:  # a repeatable argument also accepts a single value
            accepted |= {"str"}
        options.append(Parameter(known, by_place, accepted, node.value))
    return found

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
        return "/".join(sorted(self.names, key=lambda name: (len(name), name), reverse=True))


def library(before: str, now: str) -> Iterator[Difference]:
    """Between two texts of :func:`surface.library`."""
    yield from _body_differences("", ast.parse(before).body, ast.parse(now).body)


def _body_differences(owner: str, before: Sequence[ast.stmt], now: Sequence[ast.stmt]) -> Iterator[Difference]:
    current_nodes = {_name(node): node for node in now}
    for node in before:
        item, current = owner + _name(node), current_nodes.get(_name(node))
        if isinstance(node, ast.ImportFrom | ast.Expr):
            continue  # whatever cannot be imported any more raises there
        elif current is None:
            yield item, f"{item} is gone"
        elif isinstance(node, ast.ClassDef):
            assert isinstance(current, ast.ClassDef)
            for base in {ast.unparse(base_node) for base_node in node.bases} - {
                ast.unparse(base_node) for base_node in current.bases
            }:
                yield item, f"{item} is no longer a {base}"
            yield from _body_differences(f"{item}.", node.body, current.body)
        elif isinstance(node, ast.Assign):
            if not isinstance(current, ast.Assign) or ast.unparse(node.value) != ast.unparse(current.value):
                yield item, f"{item} was {ast.unparse(node.value)}, and is: {ast.unparse(current)}"
        elif isinstance(node, ast.AnnAssign):
            if not isinstance(current, ast.AnnAssign):
                yield item, f"{item} was a value, and is: {ast.unparse(current)}"
            else:
                yield from _return_type_differences(item, node.annotation, current.annotation)
        else:
            assert isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
            yield from _function_differences(item, node, current, bool(owner))


def _name(node: ast.stmt) -> str:
    if isinstance(node, ast.AnnAssign | ast.Assign):
        return ast.unparse(node.target if isinstance(node, ast.AnnAssign) else node.targets[0])
    return getattr(node, "name", "")


def _function_differences(
    item: str, before: ast.FunctionDef | ast.AsyncFunctionDef, now: ast.stmt, method: bool
) -> Iterator[Difference]:
    if type(now) is not type(before):
        yield item, f"{item} was `{_signature_line(before)}`, and is `{_signature_line(now)}`"
        return
    assert isinstance(now, ast.FunctionDef | ast.AsyncFunctionDef)
    if before.decorator_list and not now.decorator_list:
        yield item, f"{item} could be called on its class, and now cannot"
    yield from arguments(item, _parameters(before, method), _parameters(now, method))
    if before.returns is not None and now.returns is not None:
        yield from _return_type_differences(item, before.returns, now.returns)


def _signature_line(node: ast.stmt) -> str:
    return ast.unparse(node).splitlines()[0]


def _parameters(node: ast.FunctionDef | ast.AsyncFunctionDef, method: bool) -> list[Parameter]:
    args, decorators = node.args, [ast.unparse(decorator) for decorator in node.decorator_list]
    positional = [*args.posonlyargs, *args.args]
    defaults = [None] * (len(positional) - len(args.defaults)) + list(args.defaults)
    parameters = [_parameter(arg, True, default) for arg, default in zip(positional, defaults, strict=True)]
    parameters = parameters[1:] if method and decorators != ["staticmethod"] else parameters
    parameters += [
        _parameter(arg, False, default) for arg, default in zip(args.kwonlyargs, args.kw_defaults, strict=True)
    ]
    for arg, is_positional in ((args.vararg, True), (args.kwarg, False)):
        if arg is not None:
            parameters.append(
                Parameter(frozenset({"*" if is_positional else "**"}), is_positional, types(arg.annotation), None, True)
            )
    return parameters


def _parameter(arg: ast.arg, is_positional: bool, default: ast.expr | None) -> Parameter:
    return Parameter(frozenset({arg.arg}), is_positional, types(arg.annotation), default)


def types(annotation: ast.expr | None) -> frozenset[str]:
    """The alternatives of a union; ``Any`` where nothing is said."""
    if isinstance(annotation, ast.BinOp):
        return types(annotation.left) | types(annotation.right)
    return frozenset({"Any" if annotation is None else ast.unparse(annotation)})


def _return_type_differences(item: str, before: ast.expr, now: ast.expr) -> Iterator[Difference]:
    added = types(now) - types(before)
    if added and "Any" not in types(before):
        yield item, f"{item} gave {ast.unparse(before)}, and now gives {ast.unparse(now)}"


def arguments(item: str, before: Sequence[Parameter], now: Sequence[Parameter]) -> Iterator[Difference]:
    """What calls that were right would now stumble over."""
    positional = [parameter for parameter in now if parameter.by_place and not parameter.rest]
    for index, parameter in enumerate(before):
        position = sum(earlier.by_place for earlier in before[:index])
        label = f"{item} {parameter}"
        current = next((candidate for candidate in now if parameter.names <= candidate.names), None)
        if current is None:
            yield label, f"{item} does not take {parameter} any more"
            continue
        if (
            parameter.by_place
            and not parameter.rest
            and (current not in positional or positional.index(current) != position)
        ):
            yield label, f"{item} does not take {parameter} as argument number {position + 1} any more"
        if current.default is None and parameter.default is not None:
            yield label, f"{item} could be called without {parameter}, and now cannot"
        elif parameter.default is not None and not _same_default(parameter.default, current.default):
            old_default, new_default = (
                ast.unparse(parameter.default),
                ast.unparse(current.default or ast.Constant(None)),
            )
            yield label, f"{parameter} of {item} was {old_default} by default, and is {new_default}"
        widened_types = {
            parameter
            for parameter in parameter.types
            if parameter.replace("Sequence[", "Iterable[", 1) in current.types
        }
        if (
            removed_types := parameter.types - current.types - widened_types
            if not current.types & {"Any", "object"}
            else frozenset()
        ):
            yield label, f"{parameter} of {item} may no longer be {' or '.join(sorted(removed_types))}"
    old_names = frozenset[str]().union(*(parameter.names for parameter in before))
    for candidate in now:
        if not candidate.names & old_names and candidate.default is None and not candidate.rest:
            yield f"{item} {candidate}", f"{item} needs {candidate}, which it did not"


def _same_default(before: ast.expr, now: ast.expr | None) -> bool:
    """A default that is an object may have got more attributes; one that a factory makes is shown as an ellipsis."""
    if isinstance(before, ast.Constant) and before.value is ...:
        return now is not None
    if isinstance(before, ast.Call) and isinstance(now, ast.Call):
        values = {keyword.arg: keyword.value for keyword in now.keywords}
        matches = [
            keyword.arg in values and _same_default(keyword.value, values[keyword.arg]) for keyword in before.keywords
        ]
        return ast.unparse(before.func) == ast.unparse(now.func) and all(matches)
    return now is not None and ast.unparse(before) == ast.unparse(now)


def command_line(before: str, now: str) -> Iterator[Difference]:
    """Between two texts of :func:`surface.command_line`."""
    current_commands = _commands(now)
    for command, options in _commands(before).items():
        if command not in current_commands:
            yield command, f"there is no command `{command}` any more"
        else:
            yield from arguments(command, options, current_commands[command])


def _commands(text: str) -> dict[str, list[Parameter]]:
    commands: dict[str, list[Parameter]] = {}
    for line in text.splitlines():
        if not line.startswith(" "):
            options = commands[line] = []
            continue
        names, _, declaration = line.strip().partition(": ")
        node = ast.parse(f"_: {declaration}").body[0]
        assert isinstance(node, ast.AnnAssign)
        is_positional = not names.startswith("-")  # then nobody types its name
        option_names = frozenset(
            {f"argument {sum(option.by_place for option in options) + 1}"} if is_positional else names.split("/")
        )
        accepted = types(node.annotation)
        if "list[str]" in accepted:  # a repeatable argument also accepts a single value
            accepted |= {"str"}
        options.append(Parameter(option_names, is_positional, accepted, node.value))
    return commands

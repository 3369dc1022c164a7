"""What ``from redrive import ...`` gives, and what its errors carry along."""

import annotationlib
import ast
import inspect
import pickle
import traceback
from pathlib import Path

import pytest

import redrive
from redrive import errors
from redrive.runtime.internals import AppInternals


@pytest.mark.promise("package-names")
def test_exports_match_the_lazy_imports() -> None:
    tree = ast.parse(Path(redrive.__file__).read_text(encoding="utf-8"))
    typed = {name.name for node in ast.walk(tree) if isinstance(node, ast.ImportFrom) for name in node.names}
    exported = set(redrive.__all__)
    assert typed == exported - {"__version__"}
    for name in exported:
        value = getattr(redrive, name)
        assert not inspect.isclass(value) or value.__name__ == name
    with pytest.raises(AttributeError, match="no attribute 'Rertry'"):
        redrive.Rertry  # noqa: B018


@pytest.mark.promise("package-names")
def test_every_error_class_is_exported() -> None:
    error_classes = {
        member
        for member in vars(errors).values()
        if inspect.isclass(member) and issubclass(member, errors.RedriveError)
    }
    assert error_classes <= {getattr(redrive, name) for name in redrive.__all__}


@pytest.mark.promise("error-hints")
def test_traceback_includes_the_hint() -> None:
    with redrive.Redrive("sqlite://", environment="test") as app, pytest.raises(redrive.UnknownHandler) as caught:
        app.enqueue("nobody", key=1)
    last = "".join(traceback.format_exception(caught.value)).splitlines()[-2:]
    assert last == [f"redrive.errors.UnknownHandler: {caught.value}", f"hint: {caught.value.hint}"]
    assert traceback.format_exception_only(redrive.NotFound("no such")) == ["redrive.errors.NotFound: no such\n"]


@pytest.mark.promise("error-hints")
@pytest.mark.parametrize(
    "error",
    [
        redrive.Conflict("no", param="key", hint="another"),
        redrive.TooMuchWaiting("full", retry_after_s=1.5),
        redrive.Retry("5m", block=True),
        redrive.Retry(),
        redrive.Permanent("policy", "too late"),
        redrive.Permanent("no such address"),
        redrive.Unknown("no answer"),
        redrive.NoOp(),
    ],
    ids=repr,
)
def test_errors_and_handler_control_flow_exceptions_survive_pickling(error: Exception) -> None:
    restored = pickle.loads(pickle.dumps(error))
    assert type(restored) is type(error)
    assert (str(restored), vars(restored)) == (str(error), vars(error))


def test_application_exposes_none_of_the_internals_that_workers_use(tmp_path: Path) -> None:
    with redrive.Redrive(f"sqlite:///{tmp_path}/ledger.db") as app:
        app.init()
        assert [name for name in dir(app) if name.startswith("recover")] == ["recover"]
        assert {"task", "publish", "limits"} <= set(dir(app))
        private = [name for name, member in vars(AppInternals).items() if isinstance(member, property)]
        assert [name for name in private if hasattr(app, name)] == []
        members = annotationlib.get_annotations(AppInternals, format=annotationlib.Format.STRING)
        assert [name for name in members if not hasattr(AppInternals(app), name)] == []
    assert {"Actor", "Role"} <= set(dir(redrive))

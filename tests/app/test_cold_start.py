"""A producer imports only what its enqueue needs, and a worker imports the rest before its first job."""

import typing
from importlib.util import find_spec

import pytest
from tools.check_slim import NEVER, NOT_FOR_PRODUCERS, loaded_by, unwanted

from redrive import Batch, Redrive
from redrive.jobs.batches import Batches
from redrive.process.preload import WORKER_MODULES

pytestmark = pytest.mark.promise("import-slim")
APPLICATION = """
from redrive import Redrive
app = Redrive({url!r})

@app.task(name="has_imported")
def has_imported(module: str, attempts: int | None = None) -> bool:
    return module in sys.modules

job = has_imported.enqueue("pydantic", attempts=1)
"""


@pytest.fixture
def application(database):
    with Redrive(database) as app:
        app.init()
    return APPLICATION.format(url=database)


@pytest.mark.slow
def test_first_enqueue_imports_no_worker_module(application):
    assert unwanted(loaded_by(application + "app.close()"), [*NEVER, *NOT_FOR_PRODUCERS]) == ["psycopg"]


@pytest.mark.full
def test_worker_imports_deferred_modules_before_its_first_job(application):
    modules = loaded_by(application + "app.run(burst=True); assert job.result(); app.close()")
    assert "redrive.access.lookup" in modules


@pytest.mark.slow
def test_worker_imports_nothing_once_its_jobs_run(application):
    jobs = """
from redrive import Permanent
at_first_job = []

@app.task(name="first")
def first() -> None:
    at_first_job.extend(sys.modules)
    follower.enqueue()

@app.task(name="follower")
def follower() -> None:
    raise Permanent("rejected")

first.enqueue()
app.run(burst=True)
late = [name for name in sys.modules if name.startswith("redrive.") and name not in at_first_job]
assert not late, late
app.close()
"""
    assert loaded_by(application + jobs).isdisjoint({"sqlalchemy", "starlette", "django", "flask"})


def test_preloaded_modules_exist():
    assert [name for name in WORKER_MODULES if find_spec(name) is None] == []


def test_annotations_resolve_although_imports_are_deferred():
    assert typing.get_type_hints(Redrive.get_batch)["return"] is Batch
    assert typing.get_type_hints(Redrive.batches.fget)["return"] is Batches

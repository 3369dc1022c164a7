"""Enqueue and publish as their users call them, on both ledgers: any iterable, any session, any role that may."""

import asyncio
import re
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any

import psycopg
import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import async_scoped_session, async_sessionmaker, create_async_engine
from sqlalchemy.orm import scoped_session, sessionmaker
from tests.support.cli_rig import ok, run
from tests.support.postgres_callers import noop_handler

from redrive import Conflict, InvalidInput, Redrive
from redrive.app import Job, JobSpec, Publication
from redrive.errors import NotFound, PayloadInvalid
from redrive.webhooks.publish import Event
from redrive.webhooks.settings import DestinationSettings

PAGE = Path(__file__).parents[3] / "docs" / "reference/sql.md"
BatchMethod = Callable[[Iterable[Any]], list[Any]]


@pytest.fixture(params=["sqlite", "postgres"])
def url(request: pytest.FixtureRequest, tmp_path: Path) -> str:
    ledger_url: str = (
        f"sqlite:///{tmp_path / 'l.db'}" if request.param == "sqlite" else request.getfixturevalue("database")
    )
    return ledger_url


@pytest.fixture
def app(url: str) -> Iterator[Redrive]:
    with Redrive(url) as application:
        application.init()
        application.handler("job")(noop_handler)
        yield application


def accepted_count(app: Redrive) -> int:
    return app.operations.status().accepted.count


# --- many at once


def batch_methods(app: Redrive) -> dict[str, tuple[BatchMethod, Callable[[int, Any], Any]]]:
    """Each call that takes many, and what makes one of them from a key and a payload."""

    def job(key: int, payload: Any = 0) -> JobSpec:
        return JobSpec("job", payload, key)

    def event(key: int, payload: Any = 0) -> Event:
        return Event("order.paid", payload, key)

    return {
        "enqueue_many": (app.enqueue_many, job),
        "enqueue_many_async": (lambda specs: asyncio.run(app.enqueue_many_async(specs)), job),
        "publish_many": (app.publish_many, event),
        "publish_many_async": (lambda events: asyncio.run(app.publish_many_async(events)), event),
    }


@pytest.mark.promise("enqueue-any-iterable")
@pytest.mark.parametrize("call", ["enqueue_many", "enqueue_many_async", "publish_many", "publish_many_async"])
@pytest.mark.full_except("sqlite", "postgres-enqueue_many_async")
def test_batch_methods_accept_any_iterable(app: Redrive, call: str) -> None:
    submit_batch, make_spec = batch_methods(app)[call]
    for make_iterable in (
        iter,
        tuple,
        lambda specs: dict(enumerate(specs)).values(),
        lambda specs: map(id, []),
    ):
        submit_batch(make_iterable([]))
    results = submit_batch(make_spec(n, 0) for n in range(3))
    assert [type(result) for result in results] == [Job if "enqueue" in call else Publication] * 3
    assert all(result.created for result in results)
    second_results = submit_batch(dict.fromkeys(make_spec(n, 0) for n in range(4)))
    assert [result.created for result in second_results] == [False, False, False, True]
    with pytest.raises(Conflict):
        submit_batch(make_spec(n, 1 - min(n, 1)) for n in (9, 0))
    assert submit_batch(make_spec(n, 0) for n in (9,))[0].created, "nothing of a refused call was accepted"


@pytest.mark.promise("enqueue-any-iterable")
@pytest.mark.parametrize("call", ["enqueue_many", "publish_many"])
@pytest.mark.full_except("sqlite")
def test_batch_enqueue_or_publish_stores_nothing_if_its_input_iterable_raises(app: Redrive, call: str) -> None:
    submit_batch, make_spec = batch_methods(app)[call]

    def broken() -> Iterator[Any]:
        yield make_spec(1, 0)
        raise OSError("the file that the specs come from")

    with pytest.raises(OSError, match="specs"):
        submit_batch(broken())
    with pytest.raises(PayloadInvalid):
        submit_batch(make_spec(n, payload) for n, payload in enumerate((0, float("nan"))))
    assert submit_batch([make_spec(1, 0)])[0].created


# --- sessions of SQLAlchemy that stand for a thread's or a task's own


def engine_url(url: str, *, waits: bool) -> str:
    if url.startswith("sqlite"):
        return url.replace("sqlite:", "sqlite+aiosqlite:") if waits else url
    return url.replace("postgresql:", "postgresql+psycopg:")


@pytest.mark.slow
@pytest.mark.promise("enqueue-scoped-session")
def test_enqueue_accepts_a_sqlalchemy_scoped_session(app: Redrive, url: str) -> None:
    engine = sa.create_engine(engine_url(url, waits=False))
    session = scoped_session(sessionmaker(engine))
    for end, created in ((session.rollback, True), (session.commit, True), (session.commit, False)):
        assert app.enqueue("job", key=1, connection=session).created is created
        assert app.publish("order.paid", {}, event_id=1, connection=session).created is created
        end()
    assert accepted_count(app) == 1

    async def waits() -> None:
        with pytest.raises(InvalidInput, match="not an async connection"):
            await app.enqueue_async("job", key=2, connection=session)

    asyncio.run(waits())
    session.remove()
    engine.dispose()


@pytest.mark.slow
@pytest.mark.promise("enqueue-scoped-session")
def test_async_enqueue_accepts_a_sqlalchemy_async_scoped_session(app: Redrive, url: str) -> None:
    async def main() -> None:
        engine = create_async_engine(engine_url(url, waits=True))
        session = async_scoped_session(async_sessionmaker(engine), scopefunc=asyncio.current_task)
        for end, created in ((session.rollback, True), (session.commit, True), (session.commit, False)):
            assert (await app.enqueue_async("job", key=1, connection=session)).created is created
            assert (await app.publish_async("order.paid", {}, event_id=1, connection=session)).created is created
            await end()
        with pytest.raises(InvalidInput, match="synchronous method"):
            app.enqueue("job", key=2, connection=session)
        await session.remove()
        await engine.dispose()

    asyncio.run(main())
    assert accepted_count(app) == 1


# --- a role that may only produce


@pytest.fixture
def producers_url(database: str) -> Iterator[str]:
    """A ledger as a role sees it that has the grants of docs/reference/sql.md."""
    grants, _ = re.findall(r"```sql\n(GRANT .*?)```", PAGE.read_text("utf-8"), re.DOTALL)  # and a worker's
    role = f"shop_{database.rpartition('/')[2]}"
    with Redrive(database) as app:
        app.init()
        app.destinations.add("d", DestinationSettings(url="https://example.com/x", event_types=("*",)))
    with psycopg.connect(database, autocommit=True) as conn:
        conn.execute(f"CREATE ROLE {role} LOGIN")
        conn.execute(grants.replace("TO shop", f"TO {role}"))
        try:
            yield database.replace("postgres@", f"{role}@")
        finally:
            conn.execute(f"DROP OWNED BY {role}")
            conn.execute(f"DROP ROLE {role}")


@pytest.mark.slow
def test_send_needs_only_producer_grants(producers_url: str) -> None:
    with Redrive(producers_url, queues={"orders": {"kind": "sqs"}}) as app:
        assert app.send("orders", {}).created


@pytest.mark.slow
@pytest.mark.promise("enqueue-no-error-after-acceptance")
def test_cli_enqueues_and_publishes_with_only_producer_grants(
    producers_url: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("REDRIVE_LEDGER", producers_url)
    job = ("enqueue", "work", "1", "--allow-unknown", "--default-policy", "--key")
    assert " accepted" in ok(*job, "a").out
    assert "nothing was added" in ok(*job, "a").out
    assert ok(*job, "b", "-o", "json").json["created"] is True
    assert "published: 1 delivery" in ok("publish", "paid", "1", "--event-id", "a").out
    published = ok("publish", "paid", "1", "--event-id", "b", "-o", "json").json
    assert (published["created"], len(published["deliveries"]), published["over_ceiling"]) == (True, 1, None)
    assert run(*job, "").code == 2


@pytest.mark.slow
@pytest.mark.promise("enqueue-no-error-after-acceptance")
def test_failure_to_count_rejections_does_not_fail_valid_enqueues(database: str) -> None:
    with Redrive(database) as app:
        app.init()
        app.handler("job")(noop_handler)
        with psycopg.connect(database, autocommit=True) as conn:
            conn.execute("ALTER TABLE redrive.rejection ADD CONSTRAINT full_up CHECK (count < 1) NOT VALID")
            for key in range(3):
                with pytest.raises(InvalidInput):
                    app.enqueue("job", key=None)
                assert app.enqueue("job", key=key).created
            conn.execute("ALTER TABLE redrive.rejection RENAME TO gone")
            assert app.enqueue("job", key=3).created
            conn.execute("ALTER TABLE redrive.gone RENAME TO rejection")
            conn.execute("ALTER TABLE redrive.rejection DROP CONSTRAINT full_up")
        assert app.enqueue("job", key=4).created
        assert app.operations.status().rejections == {"invalid_input": 3}


# --- a file by a relative name


@pytest.fixture
def shop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Redrive:
    """Made in the folder ``made``, with a ledger by a relative name, as a module makes it that is imported there."""
    for folder in ("made", "data", "other"):
        (tmp_path / folder).mkdir()
    monkeypatch.chdir(tmp_path / "made")
    app = Redrive("sqlite:///a%20b.db")
    app.handler("job")(noop_handler)
    return app


def files(folder: Path) -> list[str]:
    return sorted(str(file.relative_to(folder)) for file in folder.rglob("*.db"))


@pytest.mark.slow
@pytest.mark.promise("ledger-relative-path")
def test_relative_ledger_path_resolves_against_the_directory_at_first_use(
    shop: Redrive, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    shop.init()  # somebody's in the folder of the program, which is not meant
    shop.close()
    monkeypatch.chdir(tmp_path / "data")
    shop.init()
    monkeypatch.chdir(tmp_path / "other")
    shop.enqueue("job", key=1)
    assert accepted_count(shop) == 1
    shop.run(until_idle=True)
    shop.close()
    assert files(tmp_path) == ["data/a b.db", "made/a b.db"]
    for folder, count in (("made", 0), ("data", 1)):
        monkeypatch.chdir(tmp_path / folder)
        assert accepted_count(shop) == count, "the one in the current folder comes first"
        shop.close()
    assert shop.url == "sqlite:///a%20b.db"


@pytest.mark.promise("ledger-relative-path")
def test_relative_ledger_path_still_resolves_after_chdir_to_root(
    shop: Redrive, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with Redrive(shop.url) as init:
        init.init()
    monkeypatch.chdir("/")
    for key in (1, 2):
        shop.enqueue("job", key=key)
        assert accepted_count(shop) == key
        shop.close()
    assert files(tmp_path) == ["made/a b.db"]


@pytest.mark.promise("ledger-relative-path")
def test_missing_ledger_in_the_current_directory_does_not_fall_back_to_another(
    shop: Redrive, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with Redrive(shop.url) as other_app:
        other_app.init()
    monkeypatch.chdir(tmp_path / "data")  # where no volume is mounted, or ``redrive init`` never ran
    with pytest.raises(NotFound, match=r"data/a b\.db does not exist"):
        shop.enqueue("job", key=1)
    monkeypatch.chdir(tmp_path / "made")
    assert accepted_count(shop) == 0
    shop.close()


@pytest.mark.slow
@pytest.mark.real_migrations
@pytest.mark.promise("ledger-relative-path")
def test_init_with_a_relative_path_creates_a_separate_ledger_in_each_directory(
    shop: Redrive, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As in tests that each begin with ``monkeypatch.chdir(tmp_path)`` and ``app.init()``."""
    for folder in ("made", "data", "other"):
        monkeypatch.chdir(tmp_path / folder)
        shop.init()
        assert shop.enqueue("job", folder, key=1).created
        shop.close()
    (tmp_path / "other" / "a b.db").unlink()
    (tmp_path / "data" / "a b.db").unlink()
    with pytest.raises(NotFound, match=r"other/a b\.db does not exist"):
        shop.enqueue("job", key=1)

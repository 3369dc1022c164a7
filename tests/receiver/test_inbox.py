"""The receiver's inbox, on every connection that it takes: one effect for a message, with the receiver's own commit."""

import asyncio
import re
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session
from tests.support.postgres_callers import django_connection
from tests.support.waiting import until

from redrive.errors import InvalidInput
from redrive.receiver import Inbox, sign
from redrive.receiver.inbox import PRUNE_EVERY
from redrive.webhooks.signing import generate_secret

DRIVERS = {"sqlite": ("sqlite", "sqlite+aiosqlite"), "postgresql": ("postgresql+psycopg", "postgresql+asyncpg")}
DAY = 86_400
WAIT_S = 20.0


@pytest.fixture(params=sorted(DRIVERS))
def url(request: pytest.FixtureRequest, tmp_path: Path) -> str:
    """A database without any table."""
    if request.param == "sqlite":
        return f"sqlite:///{tmp_path}/shop.db"
    return str(request.getfixturevalue("database"))


def url_with_driver(url: str, driver_index: int = 0) -> str:
    """The URL with a driver: the synchronous one, or the asynchronous."""
    scheme, _, location = url.partition("://")
    return f"{DRIVERS[scheme][driver_index]}://{location}"


@contextmanager
def open_engine(url: str, **options: Any) -> Iterator[sa.Engine]:
    engine = sa.create_engine(url_with_driver(url), **options)
    try:
        yield engine
    finally:
        engine.dispose()


@pytest.fixture
def engine(url: str) -> Iterator[sa.Engine]:
    """A database with the inbox's table."""
    with open_engine(url) as new_engine:
        with new_engine.begin() as connection:
            Inbox().create(connection)
        yield new_engine


def stored_ids(engine: sa.Engine) -> list[str]:
    with engine.connect() as connection:
        return list(connection.scalars(sa.text("SELECT id FROM redrive_inbox ORDER BY id")))


@pytest.mark.promise("receiver-acts-once")
def test_message_id_counts_as_seen_only_after_its_transaction_commits(engine: sa.Engine) -> None:
    inbox = Inbox()
    with engine.connect() as connection:
        assert inbox.record_if_new(connection, "dlv_1")
        assert not inbox.record_if_new(connection, "dlv_1")
        connection.rollback()
        assert inbox.record_if_new(connection, "dlv_1")
        connection.commit()
        with connection.begin_nested() as savepoint:
            assert inbox.record_if_new(connection, "dlv_2")
            savepoint.rollback()
        assert inbox.record_if_new(connection, "dlv_2")
        connection.commit()
    with Session(engine) as session, session.begin():
        assert not inbox.record_if_new(session, "dlv_1")
        assert inbox.record_if_new(session, "dlv_3")
    assert stored_ids(engine) == ["dlv_1", "dlv_2", "dlv_3"]


@pytest.mark.promise("receiver-acts-once")
@pytest.mark.parametrize("committed", [True, False])
@pytest.mark.full_except("postgresql-True")
def test_concurrent_duplicate_waits_for_the_first_transaction(engine: sa.Engine, committed: bool) -> None:
    inbox = Inbox()
    second_started = threading.Event()

    def second() -> bool:
        with engine.begin() as connection:
            second_started.set()
            return inbox.record_if_new(connection, "dlv_1")

    with ThreadPoolExecutor(1) as pool, engine.connect() as connection:
        assert inbox.record_if_new(connection, "dlv_1")
        duplicate = pool.submit(second)
        assert second_started.wait(WAIT_S)
        if engine.dialect.name == "postgresql":
            blocked = sa.text("SELECT 1 FROM pg_locks WHERE pg_backend_pid() = ANY(pg_blocking_pids(pid))")
            until(lambda: connection.scalar(blocked))
        else:  # SQLite does not show who waits for its lock
            wait([duplicate], timeout=0.2)
        assert not duplicate.done()
        (connection.commit if committed else connection.rollback)()
        assert duplicate.result(WAIT_S) is not committed
    assert stored_ids(engine) == ["dlv_1"]


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("receiver-acts-once")
def test_only_one_of_many_concurrent_duplicates_is_treated_as_new(engine: sa.Engine) -> None:
    inbox = Inbox()

    def receive(number: int) -> bool:
        with engine.begin() as connection:
            return inbox.record_if_new(connection, f"dlv_{number % 5}")

    with ThreadPoolExecutor(8) as pool:
        assert sum(pool.map(receive, range(100))) == 5


@pytest.mark.promise("receiver-any-connection")
def test_inbox_deduplicates_through_async_connections_and_sessions(url: str) -> None:
    async def main() -> None:
        engine, inbox = create_async_engine(url_with_driver(url, 1)), Inbox()
        try:
            async with engine.begin() as connection:
                await inbox.create_async(connection)
                assert await inbox.record_if_new_async(connection, "dlv_1")
            async with AsyncSession(engine) as session:
                assert not await inbox.record_if_new_async(session, "dlv_1")
                assert await inbox.record_if_new_async(session, "dlv_2")
                await session.rollback()
                assert await inbox.record_if_new_async(session, "dlv_2")
                assert await inbox.prune_async(session) == 0
                with pytest.raises(InvalidInput, match="async connection"):
                    inbox.record_if_new(session, "dlv_3")
        finally:
            await engine.dispose()

    asyncio.run(main())


@pytest.mark.django
@pytest.mark.promise("receiver-any-connection", "receiver-table-with-yours")
def test_django_migration_creates_a_working_inbox_table(url: str) -> None:
    from django.core.management import call_command
    from django.db import transaction

    inbox = Inbox()
    with django_connection(url) as connection, open_engine(url) as engine:
        call_command("migrate", database=connection.alias, verbosity=0)
        call_command("makemigrations", check=True, verbosity=0)
        column_types = {
            column["name"]: str(column["type"]) for column in sa.inspect(engine).get_columns("redrive_inbox")
        }
        assert column_types == {column.name: str(column.type) for column in inbox.table.columns}
        indexes = {index["name"] for index in sa.inspect(engine).get_indexes("redrive_inbox")}
        assert indexes >= {index.name for index in inbox.table.indexes}
        with pytest.raises(InvalidInput, match="autocommit"):
            inbox.record_if_new(connection, "dlv_1")
        for rolled_back, is_new in ((True, True), (False, True), (False, False)):
            with transaction.atomic(using=connection.alias):
                assert inbox.record_if_new(connection, "dlv_1") is is_new
                transaction.set_rollback(rolled_back, using=connection.alias)
        with transaction.atomic(using=connection.alias):
            assert inbox.prune(connection) == 0
        with pytest.raises(InvalidInput, match="INSTALLED_APPS"):
            inbox.create(connection)


class Clock:
    """Unix time that the test moves."""

    now = 1_700_000_000.0

    def __call__(self) -> float:
        return self.now


@pytest.mark.promise("receiver-forgets-in-time")
def test_ids_are_pruned_only_after_their_retention_period(engine: sa.Engine) -> None:
    clock = Clock()
    inbox, short_inbox, permanent_inbox = (
        Inbox(name, keep=keep, clock=clock) for name, keep in (("", "2d"), ("b", "1d"), ("e", None))
    )
    with engine.begin() as connection:
        for source_inbox in (inbox, short_inbox, permanent_inbox):
            assert source_inbox.record_if_new(connection, "dlv_1")
        clock.now += DAY
        assert inbox.prune(connection) == 0
        clock.now += 1
        assert inbox.prune(connection) == 1  # of every source
        assert not inbox.record_if_new(connection, "dlv_1")
        assert short_inbox.record_if_new(connection, "dlv_1")
        clock.now += 1000 * DAY
        assert inbox.prune(connection, limit=1) == 1
        assert not permanent_inbox.record_if_new(connection, "dlv_1")


@pytest.mark.promise("receiver-forgets-in-time")
@pytest.mark.full
def test_inbox_table_stays_bounded_without_explicit_pruning(engine: sa.Engine) -> None:
    clock = Clock()
    inbox = Inbox(keep="1h", clock=clock)
    peak_rows = 0
    with engine.begin() as connection:
        for number in range(1000):
            assert inbox.record_if_new(connection, f"dlv_{number}")
            clock.now += 60
            peak_rows = max(peak_rows, connection.scalar(sa.select(sa.func.count()).select_from(inbox.table)) or 0)
    assert 60 <= peak_rows <= 60 + PRUNE_EVERY + 1


@pytest.mark.critical
@pytest.mark.promise("receiver-forgets-in-time")
@pytest.mark.slow_except("sqlite")
def test_pruning_uses_the_index_and_skips_locked_rows(engine: sa.Engine) -> None:
    clock = Clock()
    inbox = Inbox(clock=clock)
    with engine.begin() as connection:
        rows = [{"id": f"dlv_{n}", "forget_at": int(clock.now) + n} for n in range(5000)]
        connection.execute(sa.insert(inbox.table), rows)
    clock.now += 10
    expired = inbox._expired(engine.dialect.name, int(clock.now), 3)
    statement = str(expired.compile(engine, compile_kwargs={"literal_binds": True}))
    with engine.connect() as connection, engine.connect() as other_connection:
        if engine.dialect.name == "sqlite":
            plan = "\n".join(row[3] for row in connection.exec_driver_sql(f"EXPLAIN QUERY PLAN {statement}"))
            assert "redrive_inbox_forget_at (forget_at<?)" in plan
            assert "SCAN redrive_inbox" not in plan
            assert "TEMP B-TREE" not in plan
        else:
            connection.exec_driver_sql("ANALYZE redrive_inbox")
            plan = "\n".join(row[0] for row in connection.exec_driver_sql(f"EXPLAIN {statement}"))
            assert "using redrive_inbox_forget_at" in plan
            assert "Seq Scan" not in plan
            assert "Sort" not in plan
            assert inbox.prune(other_connection, 4) == 4  # and does not commit yet
        assert inbox.prune(connection, 3) == 3


@pytest.mark.promise("receiver-acts-once")
def test_inboxes_with_different_source_names_deduplicate_independently(engine: sa.Engine) -> None:
    with engine.begin() as connection:
        assert Inbox().record_if_new(connection, "msg_1")
        assert Inbox("billing").record_if_new(connection, "msg_1")
        assert Inbox("billing.eu").record_if_new(connection, "msg_1")
        assert not Inbox("billing").record_if_new(connection, "msg_1")


@pytest.mark.promise("receiver-table-with-yours")
def test_inbox_table_can_be_created_from_the_callers_sqlalchemy_metadata(url: str) -> None:
    metadata = sa.MetaData()
    sa.Table("payment", metadata, sa.Column("id", sa.Integer, primary_key=True))
    first, second = Inbox(metadata=metadata), Inbox("other", metadata=metadata)
    assert first.table is second.table
    with open_engine(url) as engine:
        metadata.create_all(engine)
        with engine.begin() as connection:
            first.create(connection)  # is there already
            assert first.record_if_new(connection, "dlv_1")
        assert sa.inspect(engine).get_table_names() == ["payment", "redrive_inbox"]


@pytest.mark.promise("receiver-table-with-yours")
def test_concurrent_connections_can_all_create_the_inbox_table(url: str) -> None:
    def create(_: int) -> None:
        with open_engine(url) as engine, engine.begin() as connection:
            Inbox().create(connection)

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(create, range(8)))


@pytest.mark.promise("receiver-any-connection")
def test_autocommit_and_invalid_connections_are_refused(engine: sa.Engine) -> None:
    inbox = Inbox()
    with engine.connect() as plain:
        connection = plain.execution_options(isolation_level="AUTOCOMMIT")
        with pytest.raises(InvalidInput, match="autocommit"):
            inbox.record_if_new(connection, "dlv_1")
    assert stored_ids(engine) == []
    invalid_calls: list[Callable[[], Any]] = [
        lambda: inbox.record_if_new(engine, "dlv_1"),
        lambda: inbox.record_if_new(None, "dlv_1"),
        lambda: inbox.create(engine),
        lambda: asyncio.run(inbox.record_if_new_async(engine, "dlv_1")),
    ]
    for call in invalid_calls:
        with pytest.raises(InvalidInput) as caught:
            call()
        assert caught.value.param == "connection"
        assert caught.value.hint


def test_bad_arguments_are_refused() -> None:
    for invalid_options, param in (
        ({"keep": "10s"}, "keep"),
        ({"keep": "soon"}, "keep"),
        ({"source": "a\n"}, "source"),
    ):
        with pytest.raises(InvalidInput) as caught:
            Inbox(**invalid_options)  # type: ignore[arg-type]
        assert caught.value.param == param
    for message in ("", "a.b", "x" * 256, None, 7):
        with pytest.raises(InvalidInput, match="message_id"):
            Inbox().record_if_new(None, message)  # type: ignore[arg-type]


@pytest.mark.promise("receiver-table-with-yours")
def test_missing_inbox_table_error_explains_how_to_create_it(url: str) -> None:
    with open_engine(url) as engine, engine.begin() as connection, pytest.raises(sa.exc.DBAPIError) as caught:
        Inbox().record_if_new(connection, "dlv_1")
    assert "inbox.create(connection)" in "".join(caught.value.__notes__)


@pytest.mark.promise("receiver-page")
def test_receiver_docs_example_works_as_printed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    page = (Path(__file__).resolve().parents[2] / "docs" / "webhooks/protocol.md").read_text("utf-8")
    *_, code, _ = re.findall(r"^```python\n(.*?)^```$", page, re.MULTILINE | re.DOTALL)
    secret, body = generate_secret(), b'{"total_cents": 4200}'
    monkeypatch.chdir(tmp_path)
    scope: dict[str, Any] = {}
    exec(code.replace("whsec_...", secret), scope)
    headers = sign(secret, body)
    assert scope["receive"](headers, body) == (204, {})
    assert scope["receive"](headers, body) == (204, {"Webhook-Duplicate": "true"})
    with scope["engine"].connect() as connection:
        assert connection.scalars(sa.text("SELECT cents FROM payment")).all() == [4200]
    scope["engine"].dispose()

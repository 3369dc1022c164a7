"""Opening a file that is not ours, not ready, not writable or not ours to touch: a clear error, nothing changed."""

import os
import shutil
import sqlite3
import tempfile
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path

import pytest
from tests.ledger.sqlite.sqlite_child import start, together
from tests.support.harness import work
from tests.support.sqlite_subject import ENVIRONMENT, url
from tests.support.waiting import until

from redrive.errors import (
    ConfigError,
    EnvironmentMismatch,
    LedgerBusy,
    LedgerError,
    LedgerReadOnly,
    LedgerVersion,
    NotALedger,
    NotFound,
    RedriveError,
)
from redrive.ledger.sqlite import connect as connecting
from redrive.ledger.sqlite import enqueue
from redrive.ledger.sqlite.connect import APPLICATION_ID, connect, path_of
from redrive.ledger.sqlite.ledger import SqliteLedger, create

pytestmark = pytest.mark.real_migrations

NOBODY = 65534


def other_program(path: Path) -> None:
    with closing(sqlite3.connect(path)) as conn:
        conn.execute("CREATE TABLE customer (name TEXT)")
        conn.execute("INSERT INTO customer VALUES ('Ada')")
        conn.commit()


def other_application(path: Path) -> None:
    with closing(sqlite3.connect(path)) as conn:
        conn.execute("PRAGMA application_id = 42")


def other_version(path: Path) -> None:
    with closing(sqlite3.connect(path)) as conn:
        conn.execute("PRAGMA user_version = 1")


def random_bytes(path: Path) -> None:
    path.write_bytes(os.urandom(20_000))


def text(path: Path) -> None:
    path.write_text("not a database, though long enough to hold a header of a hundred bytes " * 9)


def folder_content(folder: Path) -> dict[str, bytes]:
    return {entry.name: entry.read_bytes() for entry in folder.iterdir()}


@pytest.mark.promise("ledger-refuses-foreign")
@pytest.mark.parametrize("make", [other_program, other_application, other_version])
def test_opening_a_database_without_a_ledger_adds_none(tmp_path: Path, make: Callable[[Path], None]) -> None:
    make(tmp_path / "ledger.db")
    before = folder_content(tmp_path)
    with pytest.raises(LedgerError) as caught:
        SqliteLedger(url(tmp_path), ENVIRONMENT)
    assert "redrive init" in str(caught.value.hint)
    assert folder_content(tmp_path) == before


@pytest.mark.promise("ledger-refuses-foreign")
@pytest.mark.parametrize("make", [random_bytes, text])
@pytest.mark.parametrize("act", [SqliteLedger, create])
def test_a_file_that_is_not_a_database_is_refused_unchanged(
    tmp_path: Path, make: Callable[[Path], None], act: Callable[[str, str], object]
) -> None:
    make(tmp_path / "ledger.db")
    before = folder_content(tmp_path)
    with pytest.raises(NotALedger) as caught:
        act(url(tmp_path), ENVIRONMENT)
    assert caught.value.hint is not None
    assert "nothing was changed" in caught.value.hint
    assert folder_content(tmp_path) == before


def test_a_file_that_is_missing_is_not_made_by_opening_it(tmp_path: Path) -> None:
    with pytest.raises(NotFound, match="does not exist") as caught:
        SqliteLedger(url(tmp_path), ENVIRONMENT)
    assert caught.value.hint == "create it with: redrive init"
    assert list(tmp_path.iterdir()) == []


@pytest.mark.slow
def test_an_empty_file_needs_init(tmp_path: Path) -> None:
    (tmp_path / "ledger.db").touch()
    with pytest.raises(LedgerVersion) as caught:
        SqliteLedger(url(tmp_path), ENVIRONMENT)
    assert caught.value.hint == "run: redrive init"
    assert (tmp_path / "ledger.db").stat().st_size == 0
    assert len(create(url(tmp_path), ENVIRONMENT)) >= 1
    SqliteLedger(url(tmp_path), ENVIRONMENT).close()


def test_missing_folder_is_named_in_the_error(tmp_path: Path) -> None:
    with pytest.raises(LedgerError, match="nowhere does not exist"):
        create(f"sqlite:///{tmp_path}/nowhere/ledger.db", ENVIRONMENT)


@pytest.mark.promise("ledger-environment")
@pytest.mark.parametrize("act", [SqliteLedger, create])
def test_another_environments_ledger_is_refused_untouched(tmp_path: Path, act: Callable[[str, str], object]) -> None:
    create(url(tmp_path), "prod")
    before = folder_content(tmp_path)
    with pytest.raises(EnvironmentMismatch, match=r"'prod'.*'staging'") as caught:
        act(url(tmp_path), "staging")
    assert caught.value.exit_status == 4
    assert folder_content(tmp_path) == before


@pytest.mark.parametrize(
    "bad",
    [
        "postgresql://localhost/x",
        "sqlite:///",
        "sqlite://ledger.db",
        "sqlite:///:memory:",
        "sqlite:///a.db?mode=memory",
        "sqlite:///a%00.db",
        "",
    ],
)
def test_a_url_that_names_no_file_is_refused(bad: str) -> None:
    with pytest.raises(ConfigError) as caught:
        path_of(bad)
    assert caught.value.param == "ledger"


@pytest.mark.slow
def test_sqlite_file_names_may_contain_spaces_percent_signs_hashes_and_unicode(tmp_path: Path) -> None:
    for name in ("a b.db", "per%cent.db", "a#b.db", "ünïcode.db"):
        quoted = name.replace("%", "%25")
        create(f"sqlite:///{tmp_path}/{quoted}", ENVIRONMENT)
        assert (tmp_path / name).is_file()


# --- locked


@pytest.fixture
def short_busy_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connecting, "BUSY_TIMEOUT_S", 0.05)


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("ledger-locked")
@pytest.mark.usefixtures("short_busy_timeout")
def test_locked_ledger_raises_busy_and_works_once_unlocked(tmp_path: Path) -> None:
    create(url(tmp_path), ENVIRONMENT)
    ledger = SqliteLedger(url(tmp_path), ENVIRONMENT)

    def accept() -> int:
        return ledger.transact_sync(lambda tx, now: enqueue.accept(tx, now, [work()], path="", producer="")[0].seq)

    with closing(connect(tmp_path / "ledger.db")) as lock_holder:
        lock_holder.execute("BEGIN IMMEDIATE")
        with pytest.raises(LedgerBusy, match="locked by another write transaction") as caught:
            accept()
        assert caught.value.hint is not None
        assert "retry" in caught.value.hint
        assert ledger.read_sync(lambda tx: tx.rows("SELECT seq FROM identity")) == [], "reading goes on"
        lock_holder.execute("ROLLBACK")
    assert accept() == 1
    ledger.close()


@pytest.mark.promise("ledger-locked")
@pytest.mark.usefixtures("short_busy_timeout")
def test_creating_or_opening_a_locked_sqlite_file_raises_ledger_busy(tmp_path: Path) -> None:
    with closing(connect(tmp_path / "ledger.db", create=True)) as lock_holder:
        lock_holder.execute("BEGIN EXCLUSIVE")
        with pytest.raises(LedgerBusy):
            create(url(tmp_path), ENVIRONMENT)
        with pytest.raises(LedgerBusy):
            SqliteLedger(url(tmp_path), ENVIRONMENT)
        lock_holder.execute("ROLLBACK")
    assert len(create(url(tmp_path), ENVIRONMENT)) >= 1


# --- read-only


@pytest.fixture
def plain_folder() -> Iterator[Path]:
    """A folder that any user may enter; writable by its owner alone once a test says so."""
    folder = Path(tempfile.mkdtemp(prefix="redrive-test-"))
    folder.chmod(0o755)
    yield folder
    folder.chmod(0o755)
    shutil.rmtree(folder)


def run_unprivileged(command: str, folder: Path) -> dict[str, str | None]:
    """A child's answer. Permissions mean nothing to the superuser, so it must be somebody else."""
    user = NOBODY if os.geteuid() == 0 else None
    (response,) = together([start(command, url(folder), user=user)])
    assert isinstance(response, dict)
    return response


@pytest.mark.slow
@pytest.mark.promise("ledger-read-only")
@pytest.mark.parametrize(("file_mode", "folder_mode"), [(0o444, 0o555), (0o666, 0o555), (0o444, 0o777)])
@pytest.mark.full_except("292-365")
def test_a_ledger_that_cannot_be_written_gives_a_clear_error_and_loses_nothing(
    plain_folder: Path, file_mode: int, folder_mode: int
) -> None:
    create(url(plain_folder), ENVIRONMENT)
    ledger = SqliteLedger(url(plain_folder), ENVIRONMENT)
    ledger.transact_sync(lambda tx, now: enqueue.accept(tx, now, [work("kept")], path="", producer=""))
    ledger.close()
    file = plain_folder / "ledger.db"
    file.chmod(file_mode)
    plain_folder.chmod(folder_mode)
    response = run_unprivileged("open", plain_folder)
    assert response["code"] == LedgerReadOnly.code
    assert "permissions" in str(response["hint"])
    plain_folder.chmod(0o755)
    file.chmod(0o644)
    ledger = SqliteLedger(url(plain_folder), ENVIRONMENT)
    assert ledger.read_sync(lambda tx: tx.rows("SELECT key FROM delivery")) == [("kept",)]
    ledger.close()


@pytest.mark.promise("ledger-read-only")
def test_a_folder_that_cannot_be_written_gets_no_ledger(plain_folder: Path) -> None:
    plain_folder.chmod(0o555)
    response = run_unprivileged("make", plain_folder)
    assert response["code"] == LedgerReadOnly.code
    assert list(plain_folder.iterdir()) == []


@pytest.mark.slow
def test_ledger_in_a_directory_without_permissions_raises_ledger_read_only(plain_folder: Path) -> None:
    create(url(plain_folder), ENVIRONMENT)
    plain_folder.chmod(0o000)
    assert run_unprivileged("open", plain_folder)["code"] == LedgerReadOnly.code


@pytest.mark.slow
@pytest.mark.promise("ledger-shared-by-group")
def test_os_users_sharing_the_sqlite_file_through_a_group_can_both_checkpoint_the_wal(plain_folder: Path) -> None:
    """Without the superuser's rights there is one account only; what it makes is to be the group's all the same."""
    root = os.geteuid() == 0
    group = 4242 if root else os.getegid()
    create(url(plain_folder), ENVIRONMENT)
    file, stop_file = plain_folder / "ledger.db", plain_folder / "stay"
    os.chown(file, -1, group)
    os.chown(plain_folder, -1, group)
    file.chmod(0o660)
    plain_folder.chmod(0o770)
    users = [NOBODY, NOBODY - 1] if root else [None]
    children = []
    try:
        for user in users:
            child = start("share", url(plain_folder), str(stop_file), user=user, group=group if root else None)
            assert child.stdin is not None
            child.stdin.write("go\n")
            child.stdin.flush()
            children.append(child)
            signal_file = stop_file.with_name(f"stay.{os.geteuid() if user is None else user}")
            until(signal_file.exists, description="the child has used the ledger and made a checkpoint")
            side_files = {path.name: path.stat() for path in plain_folder.glob("ledger.db-*")}
            assert {(stat.st_gid, stat.st_mode & 0o777) for stat in side_files.values()} == {(group, 0o660)}, side_files
    finally:
        stop_file.touch()
    assert together(children) == [True] * len(users)


def test_ledger_path_that_is_a_directory_raises_a_redrive_error(tmp_path: Path) -> None:
    (tmp_path / "ledger.db").mkdir()
    with pytest.raises(RedriveError):
        SqliteLedger(url(tmp_path), ENVIRONMENT)


def test_truncated_ledger_raises_a_ledger_error(tmp_path: Path) -> None:
    create(url(tmp_path), ENVIRONMENT)
    file = tmp_path / "ledger.db"
    file.write_bytes(file.read_bytes()[: 4096 * 2])
    with pytest.raises(LedgerError):
        SqliteLedger(url(tmp_path), ENVIRONMENT)


def test_file_header_contains_the_application_id(tmp_path: Path) -> None:
    create(url(tmp_path), ENVIRONMENT)
    header = (tmp_path / "ledger.db").read_bytes()[:100]
    assert int.from_bytes(header[68:72], "big") == APPLICATION_ID

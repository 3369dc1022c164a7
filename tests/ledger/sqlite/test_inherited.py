"""The checks for inherited connections on systems other than Linux."""

import errno
import fcntl
import sqlite3
import sys
from contextlib import closing

from tests.support.engine_support import make_app

from redrive.process import fork


def test_forked_process_enqueues_in_a_transaction_on_macos(tmp_path, monkeypatch):
    def refuse_linux_structure(*arguments):
        raise OSError(errno.EINVAL, "Invalid argument")

    with make_app(tmp_path) as app, closing(sqlite3.connect(tmp_path / "ledger.db")) as connection:
        app.handler("job")(lambda context, payload: None)
        app.enqueue("job", key="before the fork")
        with monkeypatch.context() as macos, connection:
            macos.setattr(sys, "platform", "darwin")
            macos.setattr(fcntl, "F_OFD_GETLK", 92, raising=False)
            macos.setattr(fcntl, "fcntl", refuse_linux_structure)
            macos.setattr(fork, "is_forked_child", lambda: True)
            connection.execute("BEGIN IMMEDIATE")
            job = app.enqueue("job", key="after the fork", connection=connection)
        assert not app.enqueue("job", key="after the fork").created
        assert job.created

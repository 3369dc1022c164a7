"""``make sweep``: sweep a small SaaS database, on SQLite and on PostgreSQL, and write each sweep's report as a page.

    python examples/cleanup/run.py [--only sqlite|postgres] [--to build]

Each command is printed before it runs. One expired note is blocked by an invoice line that refers to it. The second
sweep deletes both, after the policy declares invoice lines as children.
"""

import argparse
import io
import os
import runpy
import shlex
import shutil
import sys
import tempfile
from contextlib import ExitStack, chdir, redirect_stdout
from datetime import UTC, datetime, timedelta
from pathlib import Path

import sqlalchemy as sa

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
NOTES = {"harbour-homes": 2000, "oakfield": 900, "northgate": 400, "quayside": 12, "elm-court": 0}
"""Number of expired notes per tenant."""
YOUNG = 50
"""Number of unexpired notes per tenant."""


def main() -> int:
    parser = argparse.ArgumentParser(description="sweep a small SaaS database, on SQLite and on PostgreSQL")
    parser.add_argument("--only", choices=["sqlite", "postgres"])
    parser.add_argument("--to", type=Path, default=ROOT / "build", metavar="FOLDER", help="folder for HTML reports")
    options = parser.parse_args()
    options.to.mkdir(parents=True, exist_ok=True)
    for kind in ("sqlite", "postgres") if options.only is None else (options.only,):
        with ExitStack() as stack:
            folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="redrive-cleanup-")))
            url = f"sqlite:///{folder}/agency.db" if kind == "sqlite" else postgres(stack)
            if url is None:
                print("\nPostgreSQL is not installed, so its sweep was skipped")
                continue
            print(f"\n=== {kind} ===")
            fill(url)
            shutil.copy(HERE / "redrive.toml", folder)
            os.environ["REDRIVE_LEDGER"] = url
            page = options.to.resolve() / f"sweep-{kind}.html"
            with chdir(folder):
                sweep(page)
    return 0


def postgres(stack: ExitStack) -> str | None:
    """Start a temporary PostgreSQL server and return a database URL, or None if PostgreSQL is not installed."""
    sys.path.append(str(ROOT))
    from tests.support.services.needs import Missing
    from tests.support.services.postgres import PostgresServer

    try:
        server = stack.enter_context(PostgresServer.start(durable=False))
    except Missing:
        return None
    return server.url(server.create_database())


def fill(url: str) -> None:
    engine = sa.create_engine(url.replace("postgresql:", "postgresql+psycopg:"))
    now = datetime.now(UTC)
    note = sa.text("INSERT INTO viewing_note VALUES (:id, :tenant, :at, 'a family of four, and a dog')")
    hold = sa.text("INSERT INTO legal_hold VALUES (:id, :tenant, :note, :reason, NULL)")
    with engine.begin() as db:
        for statement in (HERE / "schema.sql").read_text().split(";\n"):
            if statement.strip():
                db.execute(sa.text(statement))
        number = 0
        first = {}
        for tenant, old in NOTES.items():
            first[tenant] = number + 1
            ages = [*(timedelta(days=200, minutes=n) for n in range(old)), *(timedelta(days=n) for n in range(YOUNG))]
            rows = [{"id": number + n, "tenant": tenant, "at": str(now - age)} for n, age in enumerate(ages, 1)]
            db.execute(note, rows)
            number += len(rows)
        held = [(n, "harbour-homes", first["harbour-homes"] + n, "rent tribunal") for n in range(1, 214)]
        for row in [*held, (999, "quayside", None, "deposit dispute")]:
            db.execute(hold, dict(zip(("id", "tenant", "note", "reason"), row, strict=True)))
        db.execute(sa.text("INSERT INTO invoice_line VALUES (1, :note)"), {"note": first["northgate"] + 7})
    engine.dispose()


def redrive(*arguments: str, expected: int = 0) -> str:
    """Print and run a command, and return its output."""
    print(f"\n$ {shlex.join(('redrive', *arguments))}", flush=True)
    printed, status = io.StringIO(), 0
    sys.argv = ["redrive", *arguments]
    try:
        with redirect_stdout(printed):
            runpy.run_module("redrive", run_name="__main__")  # ten times faster than starting a subprocess
    except SystemExit as end:
        status = int(end.code or 0)
    print(printed.getvalue(), end="", flush=True)
    if status != expected:
        raise SystemExit(f"the command exited with status {status}")
    return printed.getvalue()


def sweep(page: Path) -> None:
    at = (datetime.now(UTC) - timedelta(minutes=1)).strftime("%Y-%m-%dT%H:%M:%SZ")
    redrive("init")
    redrive("sweep", "install")
    redrive("sweep", "check")
    redrive("sweep", "plan", "notes")
    name = redrive("sweep", "run", "notes", "--at", at, expected=5).partition(": ")[0]  # a large first sweep waits
    redrive("sweep", "confirm", name, "--reason", "checked the plan")
    redrive("worker", "--burst")
    redrive("sweep", "report", name)
    redrive("sweep", "report", name, "--html", str(page))
    print("\nAn invoice line blocks one of northgate's notes. To delete lines with their notes, add to the policy:")
    with Path("redrive.toml").open("a") as file:
        file.write('children = [{ table = "invoice_line", column = "viewing_note_id" }]\n')
    print('children = [{ table = "invoice_line", column = "viewing_note_id" }]')
    name = redrive("sweep", "run", "notes").partition(": ")[0]
    redrive("worker", "--burst")
    redrive("sweep", "report", name)
    redrive("sweep", "verify", name)


if __name__ == "__main__":
    sys.exit(main())

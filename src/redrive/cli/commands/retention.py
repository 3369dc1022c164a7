"""``retention``: draft, check and install cleanup policies."""

from __future__ import annotations

from typing import Annotated

import typer

from redrive.cli.command import command
from redrive.cli.commands.sweep_output import print_impact
from redrive.cli.output import plural
from redrive.cli.session import Session

group = typer.Typer(help="Draft, check and install cleanup policies for your tables.", no_args_is_help=True)
IN_THE_WAY = 5
NO_POLICY = "there is no policy yet: draft one with redrive retention suggest TABLE"


def suggest(
    session: Session,
    table: Annotated[str, typer.Argument(help="The table to clean up, optionally as SCHEMA.TABLE", metavar="TABLE")],
    database: Annotated[
        str | None,
        typer.Option(
            "--database", help="The table's database, as a URL or env:NAME (default: the ledger's)", metavar="URL"
        ),
    ] = None,
) -> int | None:
    """Read a table's schema and print a commented policy for redrive.toml. Changes nothing."""
    text = session.app().sweeps.suggest(table, database=database)
    if session.out.is_table:
        session.out.raw(text.rstrip("\n"))
    else:
        session.out.document({"table": table, "toml": text})
    return 0


def check(
    session: Session,
    policy: Annotated[
        str | None, typer.Argument(help="Cleanup policy to check (default: all)", metavar="POLICY")
    ] = None,
    no_counts: Annotated[
        bool, typer.Option("--no-counts", help="Skip the row counts, which read whole tables")
    ] = False,
) -> int | None:
    """Check indexes, types, triggers and privileges, and count expired and held rows. Changes nothing.

    Exits with 5 if a policy has an error that prevents sweeps.
    """
    sweeps = session.backend(handlers=True).sweeps
    found = sweeps.check(policy)
    failed = {one.policy for one in found if one.stops}
    counted = () if no_counts else [policy] if policy else sweeps.policy_names()
    impacts = (sweeps.impact(name) for name in counted if name not in failed)
    if session.out.is_table:
        if not found:
            session.out.line("no problems found" if sweeps.policy_names() else NO_POLICY)
        elif session.out.is_piped:
            rows = [[one.policy, "stops it" if one.stops else "note", one.what, one.hint or ""] for one in found]
            session.out.table(["POLICY", "", "WHAT", "HINT"], rows)
        else:
            for one in found:
                session.out.line(f"{one.policy}: {'error' if one.stops else 'note'}: {one.what}")
                if one.hint:
                    session.out.line(f"  {one.hint}")
        for impact in impacts:
            print_impact(session.out, impact)
    else:
        session.out.records((one.as_dict() for one in found), {"impacts": [one.as_dict() for one in impacts]})
    return IN_THE_WAY if failed else 0


def install(session: Session) -> int | None:
    """Create redrive's tables and hold triggers in the swept databases. Idempotent."""
    ready = session.app(handlers=True).sweeps.install()
    if not session.out.is_table:
        session.out.document({"policies": list(ready)})
    elif ready:
        session.out.line(f"installed for {plural(len(ready), 'policy')}: {', '.join(ready)}")
    else:
        session.out.line(NO_POLICY)
    return 0


command(group, "suggest")(suggest)
command(group, "check")(check)
command(group, "install")(install)

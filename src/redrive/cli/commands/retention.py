"""``retention``: retention policies, and the databases that they are about."""

from __future__ import annotations

from typing import Annotated

import typer

from redrive.cli.command import command
from redrive.cli.output import Cell, plural
from redrive.cli.session import Session

group = typer.Typer(help="Retention policies of your own tables.", no_args_is_help=True)
IN_THE_WAY = 5


def check(
    session: Session,
    policy: Annotated[str | None, typer.Argument(help="Only this policy", metavar="POLICY")] = None,
) -> int | None:
    """Look for what is in a policy's way: missing indexes, cascades, types, triggers. Changes nothing.

    Exits with 5 if a sweep would not begin.
    """
    found = session.app(handlers=True).sweeps.check(policy)
    if not session.out.is_table:
        session.out.records(one.as_dict() for one in found)
    elif found:
        rows: list[list[Cell]] = [
            [one.policy, "stops it" if one.stops else "note", one.what, one.hint or ""] for one in found
        ]
        session.out.table(["POLICY", "", "WHAT", "HINT"], rows)
    else:
        session.out.line("nothing is in the way")
    return IN_THE_WAY if any(one.stops for one in found) else 0


def install(session: Session) -> int | None:
    """Put redrive's tables, and the triggers that guard holds, into the databases that are swept. Safe to repeat."""
    ready = session.app(handlers=True).sweeps.install()
    if not session.out.is_table:
        session.out.document({"policies": list(ready)})
    elif ready:
        session.out.line(f"installed for {plural(len(ready), 'policy')}: {', '.join(ready)}")
    else:
        session.out.line("there is no policy yet: add a table [cleanup.NAME] to redrive.toml")
    return 0


command(group, "check")(check)
command(group, "install")(install)

"""``ledger forget-application``: end the declarations of a renamed or retired application."""

from typing import Annotated

import typer

from redrive.cli.command import Reason, command
from redrive.cli.session import CliSession
from redrive.ledger.limits import scope_names
from redrive.runtime.deployment import forget_application

Name = Annotated[str, typer.Argument(help="Name of the application, or default", metavar="NAME")]


@command("ledger forget-application", settings=("actor",), changes=True)
def forget(session: CliSession, name: Name, reason: Reason) -> None:
    """Forget a renamed or retired application, after its workers have stopped.

    Its retention periods and event catalog stop applying, so workers may then delete its history. Its schedules keep
    their position, and pass to the next application that defines them. For default, running workers are kept.

    Example: redrive ledger forget-application billing --reason renamed
    """
    ledger = session.app().ledger
    session.refuse_other_tenants("forget-application", lambda: ledger.read_sync(scope_names.list_tenants))
    released = forget_application(ledger, name, actor=session.actor, reason=reason)
    session.out.result(f"forgot application {name}", {"application": name, "schedules": released})
    if released:
        session.out.note(
            f"no application owns these schedules now: {', '.join(released)}; define each in another application, "
            "or run: redrive schedule remove NAME --reason retired"
        )

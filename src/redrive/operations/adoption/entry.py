"""The application's methods that change its ledger's environment or location."""

import logging
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any, Final

from redrive.access.declaration import operation
from redrive.domain.actor import Role
from redrive.jobs.producer.producer import Producer
lazy from redrive.operations.adoption.engine import EnvironmentChanger
lazy from redrive.operations.adoption.records import EnvironmentChange

_ACTION: Final = "change the ledger's environment"
_log = logging.getLogger("redrive.ledger")


class AdoptionMixin(Producer):
    """Adds :meth:`adopt_ledger` and its alternatives to an application that has ``cleanup_policies``."""

    queues: Mapping[str, Any]

    @property
    def cleanup_policies(self) -> Any:
        """The application's cleanup policies."""
        raise NotImplementedError

    @operation(Role.ADMIN, _ACTION)
    def adopt_ledger(
        self,
        from_environment: str | None = None,
        *,
        reason: str | None = None,
        force: bool = False,
        progress: Callable[[str], None] | None = None,
        actor: str = "library",
    ) -> EnvironmentChange:
        """Give a copied ledger this application's environment, and stop all inherited work.

        This permanently cancels unfinished deliveries, batches, replays and sweeps, drops ``after_delete`` jobs, pauses
        run-time schedules, removes webhook destinations and revokes tokens. If it is interrupted, call it again.

        Args:
            from_environment: The environment from which the ledger was copied, such as ``production``. Defaults to this
                application's environment.
            reason: Reason to record in the audit log. Without it, the result is only a preview.
            force: Accept a database that is not known to be a copy, such as a physical clone or a disk snapshot.
            progress: Called with a line of text for each step. By default, these lines are logged at the INFO level.
            actor: Who adopts the ledger. An ``Actor`` must be an admin of all tenants.

        Raises:
            Conflict: Workers are using the ledger, it is not known to be a copy, or it does not belong to
                ``from_environment``.
        """
        changer = self._environment_changer(from_environment, reason, progress, actor)
        return replace(changer.adopt(self.cleanup_policies.known, force=force), queues=tuple(sorted(self.queues)))

    @operation(Role.ADMIN, _ACTION)
    def declare_original(
        self, *, reason: str | None = None, progress: Callable[[str], None] | None = None, actor: str = "library"
    ) -> EnvironmentChange:
        """Let workers run on a restored or moved ledger that replaces the original. Its work and its ID stay.

        If the original is still in use, its jobs and webhooks will run twice: use :meth:`adopt_ledger` instead. On a
        ledger that already is the original, this changes nothing.

        Args:
            reason: Reason to record in the audit log. Without it, the result is only a preview.
            progress: Called with a line of text for each step. By default, these lines are logged at the INFO level.
            actor: Who makes the declaration. An ``Actor`` must be an admin of all tenants.

        Raises:
            EnvironmentMismatch: The ledger belongs to another environment.
        """
        return self._environment_changer(None, reason, progress, actor).declare_original()

    @operation(Role.ADMIN, _ACTION)
    def rename_environment(
        self,
        from_environment: str,
        *,
        reason: str | None = None,
        force: bool = False,
        progress: Callable[[str], None] | None = None,
        actor: str = "library",
    ) -> EnvironmentChange:
        """Give the ledger this application's environment, and keep its work. For a copy, use :meth:`adopt_ledger`.

        Args:
            from_environment: The ledger's current environment, such as ``development``.
            reason: Reason to record in the audit log. Without it, the result is only a preview.
            force: Accept a ledger that is or may be a copy, and declare it the original.
            progress: Called with a line of text for each step. By default, these lines are logged at the INFO level.
            actor: Who renames the environment. An ``Actor`` must be an admin of all tenants.

        Raises:
            Conflict: Workers are using the ledger, it may be a copy, or it does not belong to ``from_environment``.
        """
        return self._environment_changer(from_environment, reason, progress, actor).rename(force=force)

    def _environment_changer(
        self, from_environment: str | None, reason: str | None, progress: Callable[[str], None] | None, actor: str
    ) -> EnvironmentChanger:
        return EnvironmentChanger(
            url=self._location,
            previous_environment=self.environment if from_environment is None else from_environment,
            environment=self.environment,
            reason=reason,
            actor=actor,
            clock=self._clock,
            progress=progress or _log.info,
        )

"""``erase_tenant``, which the application and the API client share."""

import logging
import math
import time
from collections.abc import Callable
from datetime import timedelta
from typing import Final

from redrive.access.declaration import operation
from redrive.domain.actor import Role
from redrive.domain.units import SECOND
from redrive.domain.values import duration_us, tenant_name
from redrive.process.argument_types import ReportsWrongTypes
lazy from redrive.operations.erasure.records import TenantErasure
lazy from redrive.operations.erasure.service import Erasures

_POLL_S: Final = 1.0
_log = logging.getLogger("redrive.erasure")


class EraseTenantMixin(ReportsWrongTypes):
    """Adds :meth:`erase_tenant` to a class that has the ``erasures`` service."""

    @property
    def erasures(self) -> Erasures:
        """The local or remote service."""
        raise NotImplementedError

    @operation(Role.ADMIN, "erase tenants", composed=True)
    def erase_tenant(
        self,
        tenant: str | int,
        *,
        reason: str,
        missing_ok: bool = False,
        wait: float | timedelta | str | None = "1m",
        progress: Callable[[TenantErasure], object] | None = None,
        actor: str = "library",
    ) -> TenantErasure:
        """Permanently delete a tenant's data from the ledger and from sweep archives. Call it again to resume.

        Your application's live tables are not changed. To count the data first, call ``erasures.preview``. With
        ``wait=None``, the call only starts the erasure, and workers delete the data.

        Args:
            tenant: The tenant's exact name.
            reason: Reason to record in the audit log. It is never erased, so it must not contain personal data.
            missing_ok: Accept a tenant that has no data. By default, such a name is treated as a mistake.
            wait: How long to wait for a running job, an ``after_delete`` job or an unreachable swept database.
            progress: Function that receives the erasure's state about every two seconds.
            actor: Who erases the tenant. An ``Actor`` must be an admin of all tenants.

        Returns:
            The report. Its ``state`` is ``done``, or ``running`` if ``wait`` has passed. Workers then finish it.

        Raises:
            NotFound: The tenant has no data, and has never been erased.
        """
        name, erasures, deadline = tenant_name(tenant), self.erasures, math.inf
        wait_s = None if wait is None else duration_us(wait, "wait") / SECOND
        erasure = erasures._start(name, reason=reason, missing_ok=missing_ok, actor=actor)
        while wait_s is not None and erasure.state != "done":
            erasure = erasures.advance(name, actor=actor)
            if progress is not None:
                progress(erasure)
            if erasure.waiting_for:
                deadline = min(deadline, time.monotonic() + wait_s)
                if time.monotonic() >= deadline:
                    _log.warning("the erasure of tenant %s is unfinished: waiting for %s", name, erasure.waiting_for)
                    break
                time.sleep(_POLL_S)
        return erasure

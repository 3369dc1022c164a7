"""The operation ``retry``, and its preview."""

from collections.abc import Iterable
from typing import Unpack

from redrive.access.declaration import BY_EVENT_TYPE, operation, post
from redrive.domain.actor import Role
from redrive.domain.filters import SELECTORS, UnfinishedOptions
from redrive.domain.limits import Rate
from redrive.domain.selectors import OMITTED, require_tenant_of_key
from redrive.operations.context import OperationHost
lazy from redrive.operations.bulk.report import BulkReport, SeenRetry
lazy from redrive.operations.retry.early_retry import retry_selection


class RetryOptions(UnfinishedOptions, total=False):
    """The options of an early retry and of its preview, in addition to the filters.

    Attributes:
        rate: Rate at which the deliveries become due. Defaults to ``10/s``, or the actor's maximum if that is lower.
    """

    rate: Rate | str | None


class RetryMixin(OperationHost):
    """Adds ``retry`` to the application."""

    @operation(
        Role.OPERATOR, "retry deliveries", BY_EVENT_TYPE, post("/bulk/retry", "retry_deliveries"), selectors=SELECTORS
    )
    def retry(
        self,
        deliveries: str | Iterable[str] = OMITTED,
        *,
        reason: str,
        seen: BulkReport | SeenRetry | None = None,
        actor: str = "library",
        **options: Unpack[RetryOptions],
    ) -> BulkReport:
        """Move the next attempt of deliveries in backoff forward. Unlike :meth:`recover`, replay no dead letter.

        Pass IDs or at least one filter. No extra attempt is granted, and limits still apply. Deliveries that are
        paused, held or waiting for a Retry-After delay are skipped. An open circuit breaker sends its trial delivery
        immediately. If the call is interrupted, repeat it.

        Args:
            deliveries: Delivery IDs.
            reason: Explanation for the audit log.
            seen: Result of :meth:`preview_retry`. Deliveries accepted after that preview are not changed.
            actor: User to authorize and record in the audit log.
            **options: Filters such as ``destination="orders"``, and the other options.

        Raises:
            Forbidden: The rate exceeds the replay rate limit of the actor's role.
            NotFound: An ID, or a name in the filters, is unknown. Nothing is changed.
        """
        if seen is None:
            require_tenant_of_key(
                options, actor, lambda: retry_selection(self._apis, deliveries, options, actor).tenants
            )
        selected_at = None if seen is None else seen.selected_at
        return retry_selection(self._apis, deliveries, options, actor, reason, selected_at)

    @operation(
        Role.OPERATOR,
        "retry deliveries",
        BY_EVENT_TYPE,
        post("/bulk/retry/preview", "preview_retry"),
        changes=False,
        selectors=SELECTORS,
    )
    def preview_retry(
        self, deliveries: str | Iterable[str] = OMITTED, *, actor: str = "library", **options: Unpack[RetryOptions]
    ) -> BulkReport:
        """Report the effect of :meth:`retry` with the same arguments, without changing anything.

        Args:
            deliveries: Delivery IDs.
            actor: User whose permissions apply.
        """
        return retry_selection(self._apis, deliveries, options, actor)

"""The operation ``show``."""

from typing import Any

from redrive.access.declaration import BY_EVENT_TYPE, operation
from redrive.domain.actor import Role, within_tenant
from redrive.domain.selectors import OMITTED
from redrive.operations.context import OperationHost
lazy from redrive.operations.show.subjects import load_subject


class ShowMixin(OperationHost):
    """Adds ``show`` to the application and the client."""

    @operation(Role.VIEWER, "view deliveries", BY_EVENT_TYPE, selectors=("tenant",), composed=True)
    def show(self, subject: str, *, tenant: str | int = OMITTED, actor: str = "library") -> Any:
        """Return the delivery, batch, replay, destination, failure group, sweep or token that an ID refers to.

        An event's ID returns its history. The ID of an attempt or a generation returns its delivery, if that is among
        the newest 10,000. A client cannot show a token.

        The result's class depends on the ID's value, so it is annotated ``Any``. ``operations.show`` takes only
        delivery IDs, and is annotated ``DeliveryView``.

        Args:
            subject: Any ID that ``redrive show`` takes, or the name of a webhook destination.
            tenant: Tenant that must own the subject. Without it, a name belongs to the tenant ``default``.
            actor: User whose permissions apply.

        Raises:
            NotFound: The subject does not exist, or the actor may not access it.
        """
        return load_subject(self._apis, subject, actor if tenant is OMITTED else within_tenant(actor, tenant))

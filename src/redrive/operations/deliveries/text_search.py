"""The authorized and audited search of keys and payloads."""

import json
from dataclasses import replace

from redrive.access import lookup
from redrive.access.cursors import issue_cursor, read_cursor
from redrive.domain.actor import Role, is_unrestricted_actor, role_of
from redrive.domain.search_text import SearchText, split_tenant
from redrive.ledger.base import Ledger
from redrive.ledger.queries.criteria import DeliveryFilter
from redrive.ledger.queries.text_search import search_text
from redrive.ledger.records import SearchPage
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.audit_tenants import attribution
from redrive.ledger.tx import Tx


def find_deliveries(
    ledger: Ledger,
    text: str,
    filters: DeliveryFilter,
    after: str | None,
    limit: int,
    keys_only: bool,
    actor: str | None,
) -> SearchPage:
    """Search within the actor's scope and role.

    An empty result also reveals something about payloads, so it is audited too. The entry omits the text, which may be
    personal data that must not outlive the payload.
    """
    words, user = SearchText(text), "library" if actor is None else actor
    named_tenant, other_words = split_tenant(text)
    if named_tenant is not None and filters.tenant in (None, named_tenant):
        words, filters = SearchText(other_words), replace(filters, tenant=named_tenant)
    payloads = not keys_only and role_of(user) >= Role.OPERATOR

    def query(tx: Tx) -> SearchPage:
        scope, start = lookup.resolve_filters(tx, user, filters), read_cursor(tx, user, after)
        page = search_text(tx, words, scope, start, limit, payloads=payloads, confined=not is_unrestricted_actor(user))
        return replace(page, next=issue_cursor(tx, page.next))

    page = ledger.read_sync(query)
    if payloads and actor is not None:
        tenant = lookup.only_tenant(user, filters.tenant)
        details = json.dumps({"tenant": tenant, "deliveries": [view.id for view in page.items]})
        owner = tenant or attribution({view.tenant for view in page.items})
        ledger.transact_sync(
            lambda tx, now: append_audit(
                tx, now, user, "delivery.payloads_searched", "deliveries", after=details, tenant=owner
            )
        )
    return page

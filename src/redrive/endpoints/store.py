"""Reading and writing one tenant's endpoints in the caller's transaction."""

import hashlib
import json
import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cache
from typing import Final, NamedTuple

from redrive.domain import limits
from redrive.domain.actor import Role, role_of
from redrive.domain.delivery import ReasonCode
from redrive.domain.envelope import CURRENT_VERSION
from redrive.domain.etags import etag_of
from redrive.domain.event_filter import matches_any
from redrive.domain.handlers import WEBHOOK
from redrive.domain.identity import compute_flow_id, compute_route_id, compute_share_id, from_text, is_id, to_text
from redrive.domain.limits import Rate
from redrive.domain.ordering import sequence_id
from redrive.domain.values import check_label
from redrive.endpoints.inputs import EndpointUrl, display_url
from redrive.endpoints.obstacles import find_stopped, find_wait
from redrive.endpoints.records import Endpoint, EndpointDelivery
from redrive.errors import Conflict, InvalidInput, NotFound, RateLimited
from redrive.ledger.queries import timeline
from redrive.ledger.records import DeliveryView
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables import destinations
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.destinations import REMOVED_SUFFIX, DestinationRow
from redrive.ledger.tables.subscriptions import catalog_allows, read_catalog
from redrive.ledger.tx import Tx, int_array
from redrive.webhooks.endpoint_template import EndpointTemplate, own_headers
from redrive.webhooks.model import read_records
from redrive.webhooks.settings import DestinationSettings
from redrive.webhooks.signature_formats import Scheme, SignatureFormat
from redrive.webhooks.stored_secrets import StoredSecrets
from redrive.webhooks.url import parse_url

_AUTHORIZATION: Final = "Authorization"
_OWN_EVENTS: Final = "redrive."
"""Type prefix of redrive's own events, which endpoints never get."""


class BlockingEvent(NamedTuple):
    """A failed event that stops its sequence."""

    dead_letter: int
    delivery_id: bytes
    died_at: int


class StoredEndpoint(NamedTuple):
    """Everything that the ledger stores about an endpoint, except its secrets."""

    row: DestinationRow
    settings: DestinationSettings
    description: str
    url_credentials: bool
    """Whether its Authorization header holds the user name and password of its URL."""
    own_signatures: bool
    first_failure_at: int | None
    catalog: frozenset[str]
    blocker: BlockingEvent | None = None
    """An enabled endpoint's oldest blocking event, if it was read ``with_blocker``."""

    @property
    def failing_since(self) -> int | None:
        return self.first_failure_at or (self.blocker.died_at if self.blocker else None)

    @property
    def id(self) -> str:
        return self.row.destination_id

    @property
    def url(self) -> str:
        """The URL as the customer sees it."""
        return display_url(self.row.url, has_credentials=self.url_credentials)

    @property
    def etag(self) -> str:
        """Version of the settings that a customer can change. A new secret or header value has a new reference."""
        settings = self.settings
        subscriptions = [sorted(settings.event_types), sorted(settings.channels)]
        references = [settings.secrets[0].ref, dict(own_headers(settings))]
        return str(etag_of([self.url, self.description, subscriptions, references, list(settings.signatures)]))

    @property
    def custom_headers(self) -> dict[str, str]:
        """The secret reference of each header that the customer set."""
        return {
            name: ref
            for name, ref in own_headers(self.settings)
            if not (self.url_credentials and name == _AUTHORIZATION)
        }

    @property
    def disabled_reason(self) -> str | None:
        if self.row.enabled:
            return None
        if self.row.probe_at is not None:
            return "gone" if self.row.disabled_code == ReasonCode.GONE else "failing"
        return "manual" if self.row.disabled_code == ReasonCode.CUSTOMER else "staff"

    def subscribes_to(self, event_type: str) -> bool:
        """Return whether the endpoint's filters match an event type."""
        return not event_type.startswith(_OWN_EVENTS) and matches_any(self.settings._filters(), event_type)

    def receives(self, event_type: str) -> bool:
        """Return whether the endpoint subscribes to an event type that the stored catalog allows."""
        return self.subscribes_to(event_type) and catalog_allows(self.catalog, event_type)

    def record(self, now: int, schemes: Mapping[str, Scheme], secret: str | None = None) -> Endpoint:
        """Return the endpoint as the customer sees it."""
        expiries = [until for old_secret in self.settings.secrets if (until := old_secret.until or 0) > now]
        used = [schemes.get(name) for name in self.settings.signatures]
        single = [scheme.header for scheme in used if isinstance(scheme, SignatureFormat) and scheme.separator is None]
        return Endpoint(
            id=self.id,
            tenant=self.row.tenant,
            url=self.url,
            description=self.description,
            event_types=self.settings.event_types,
            channels=self.settings.channels,
            header_names=tuple(self.custom_headers),
            signatures=self.settings.signatures,
            status="disabled" if not self.row.enabled else "active" if self.failing_since is None else "failing",
            first_failure_at=self.failing_since,
            disabled_reason=self.disabled_reason,
            disabled_at=self.row.disabled_at,
            rotation_overlaps=len(single) < len(used),
            single_signature_headers=tuple(single),
            previous_secret_expires_at=max(expiries, default=None),
            created_at=self.row.created_at,
            secret=secret,
            etag=self.etag,
            blocked_by=to_text("dlv", self.blocker.delivery_id) if self.blocker else None,
        )


def list_endpoints(
    tx: Tx, tenant: str, endpoint_id: str | None = None, *, with_blocker: bool = False
) -> list[StoredEndpoint]:
    """Return a tenant's endpoints, or the one with this ID. Its other destinations belong to staff, and are omitted."""
    prefer_index_scans(tx)
    rows = tx.rows(sql("endpoint_list"), (tenant, f"%{REMOVED_SUFFIX}%", endpoint_id, int(with_blocker)))
    records, catalog = read_records(tx, [row[0] for row in rows]), read_catalog(tx)
    return [
        StoredEndpoint(
            row=records[key].row,
            settings=records[key].parse().settings,
            description=text,
            url_credentials=bool(in_url),
            own_signatures=bool(is_own),
            first_failure_at=failed_at,
            catalog=catalog,
            blocker=_read_blocker(tx, blocker_seq),
        )
        for key, text, in_url, is_own, failed_at, blocker_seq in rows
    ]


def _read_blocker(tx: Tx, seq: int | None) -> BlockingEvent | None:
    rows = [] if seq is None else tx.rows(sql("endpoint_blocking_event"), (seq,))
    return next(map(BlockingEvent._make, rows), None)


def check_may_enable(endpoint: StoredEndpoint, actor: str) -> None:
    """Raise :class:`Conflict` if the actor is a customer, and staff have disabled the endpoint."""
    if endpoint.disabled_reason == "staff" and role_of(actor) is Role.CUSTOMER:
        raise Conflict("the endpoint was disabled by our staff; contact support", param="endpoint")


def flow_of(tenant: str, endpoint_id: str) -> tuple[int, int, int]:
    """Return the route, share and flow under which an endpoint's waiting deliveries are indexed."""
    flow = compute_flow_id(WEBHOOK, CURRENT_VERSION, endpoint_id, tenant)
    return compute_route_id(WEBHOOK, CURRENT_VERSION), compute_share_id(tenant), flow


def find_endpoint(
    tx: Tx, tenant: str, endpoint: str | Endpoint, *, lock: bool = False, with_blocker: bool = False
) -> StoredEndpoint:
    """Return one of a tenant's endpoints, or raise :class:`NotFound`. ``lock`` keeps it unchanged until the commit."""
    endpoint_id = endpoint.id if isinstance(endpoint, Endpoint) else endpoint
    is_valid = isinstance(endpoint_id, str) and is_id(endpoint_id)
    matches = list_endpoints(tx, tenant, endpoint_id, with_blocker=with_blocker) if is_valid else []
    if matches and lock:  # only now, so that nobody can lock another tenant's destination
        tx.rows(sql("destination_lock"), (endpoint_id,))
        matches = list_endpoints(tx, tenant, endpoint_id, with_blocker=with_blocker)
    if not matches:
        raise NotFound("there is no such endpoint", param="endpoint", hint="pass the id of one of the listed endpoints")
    return matches[0]


class CreationKey(NamedTuple):
    """The idempotency key of a request to create an endpoint, and a digest of the request's arguments."""

    key: str
    request_digest: str

    @classmethod
    def of(cls, key: str, *arguments: object) -> CreationKey:
        """Build the key of a request. The digest is not encrypted, so ``arguments`` must contain no secret."""
        return cls(check_label(key, "idempotency_key"), hashlib.sha256(json.dumps(arguments).encode()).hexdigest())


def find_created(tx: Tx, tenant: str, key: CreationKey) -> StoredEndpoint | None:
    """Return and lock the endpoint that has this key. Raises :class:`Conflict` if it came from other arguments."""
    prefer_index_scans(tx)
    for endpoint_id, request_digest in tx.rows(sql("endpoint_key_find"), (tenant, f"%{REMOVED_SUFFIX}%", key.key)):
        if request_digest != key.request_digest:
            raise Conflict(
                f"the idempotency key was already used to create endpoint {endpoint_id} with different arguments",
                param="idempotency_key",
                hint="nothing was created; use a new key for another endpoint, or update that endpoint",
            )
        return find_endpoint(tx, tenant, endpoint_id, lock=True, with_blocker=True)
    return None


def check_same_secrets(
    endpoint: StoredEndpoint,
    secrets: StoredSecrets,
    secret: str | None,
    url: EndpointUrl,
    headers: Mapping[str, str | None],
) -> None:
    """Raise :class:`Conflict` unless an endpoint has the secrets of a repeated creation, which its digest omits."""

    def reveal(ref: str | None) -> str | None:
        return None if ref is None else secrets.resolve(ref).reveal().decode()

    refs = dict(endpoint.settings.headers)
    credentials_ref = refs[_AUTHORIZATION] if endpoint.url_credentials else None
    if (
        (secret is not None and secret != reveal(endpoint.settings.secrets[0].ref))
        or url.authorization != reveal(credentials_ref)
        or any(value != reveal(refs.get(name)) for name, value in headers.items())
    ):
        raise Conflict(
            f"the idempotency key's endpoint {endpoint.id} has another secret, header value or password",
            param="idempotency_key",
            hint="nothing was changed; to replace that endpoint's values, call update or rotate_secret",
        )


def find_delivery(tx: Tx, tenant: str, delivery_id: str | EndpointDelivery) -> tuple[int, DeliveryView, StoredEndpoint]:
    """Return the seq, state and endpoint of a delivery to one of a tenant's endpoints, or raise :class:`NotFound`."""
    try:
        seq = timeline.resolve_seq(
            tx, delivery_id.id if isinstance(delivery_id, EndpointDelivery) else str(delivery_id)
        )
        view = timeline.load_delivery(tx, seq)
        if view.event_id is not None and view.tenant == tenant:
            return seq, view, find_endpoint(tx, tenant, view.destination)
    except NotFound, InvalidInput:
        pass
    raise NotFound("there is no such delivery", param="delivery", hint="it may be too old, or its endpoint was removed")


def delivery_records(tx: Tx, now: int, views: Sequence[DeliveryView]) -> tuple[EndpointDelivery, ...]:
    """Return one endpoint's deliveries as the customer sees them, with the reasons that they are not being sent."""
    rows = tx.rows(sql("endpoint_blocked_until"), (views[0].destination,)) if views else []
    blockers = _find_failed_heads(tx, views)
    records = [
        EndpointDelivery.of(view, rows[0][0] if rows else 0, blockers.get(view.id), is_delayed=view.is_delayed(now))
        for view in views
    ]
    return tuple(_add_obstacles(tx, now, views[0].tenant, records)) if views else ()


def _add_obstacles(tx: Tx, now: int, tenant: str, records: list[EndpointDelivery]) -> Iterator[EndpointDelivery]:
    raw_ids = b"".join(from_text("dlv", record.id) for record in records if record.status in ("failed", "pending"))
    if not raw_ids:
        yield from records
        return
    endpoint = find_endpoint(tx, tenant, records[0].endpoint_id)
    seqs = [seq for (seq,) in tx.rows(sql("identities_among"), (raw_ids,))]
    stopped = {delivery.id: delivery for delivery in find_stopped(tx, now, seqs, cache(endpoint.receives)).values()}
    wait = find_wait(tx, now, tenant, endpoint.id)
    for record in records:
        if record.id in stopped:
            yield replace(record, obstacle=stopped[record.id].obstacle, corrected_by=stopped[record.id].corrected_by)
        else:
            yield replace(record, wait=wait) if record.status == "pending" else record


def _find_failed_heads(tx: Tx, views: Sequence[DeliveryView]) -> dict[str, str]:
    """Map the ID of each delivery that waits behind a failed one to that delivery's ID."""
    keys = {
        view.id: sequence_id(view.tenant, view.handler, view.destination, view.sequence)
        for view in views
        if view.sequence and view.hold
    }
    heads: dict[int, bytes] = (
        dict(tx.rows(sql("endpoint_failed_heads"), (int_array(tx, set(keys.values())),))) if keys else {}
    )
    return {delivery_id: to_text("dlv", heads[key]) for delivery_id, key in keys.items() if heads[key]}


def url_changed_at(tx: Tx, endpoint_id: str) -> int:
    """Return the time at which an endpoint got its current URL, or 0 if it never had another."""
    changes = tx.rows(sql("destination_changes"), (endpoint_id,))
    return max((at for at, values in changes if "url" in json.loads(values)), default=0)


def store_headers(
    tx: Tx,
    secrets: StoredSecrets,
    current: StoredEndpoint | None,
    url: EndpointUrl,
    headers: Mapping[str, str | None] | None,
) -> tuple[tuple[str, str], ...]:
    """Encrypt new header values and URL credentials, and return every header with its secret reference.

    The stored values are kept for ``headers=None``, for a value of None, and for a URL with ``***`` as credentials
    if its origin is unchanged.
    """
    stored = {} if current is None else current.custom_headers
    refs_by_name = {name.lower(): ref for name, ref in stored.items()}
    refs = dict(stored) if headers is None else {}
    for name, value in (headers or {}).items():
        if value is None and name.lower() not in refs_by_name:
            raise InvalidInput(f"the header {name} needs a value", param="headers")
        refs[name] = refs_by_name[name.lower()] if value is None else secrets.add(tx, value)
    if url.has_credentials:
        if any(name.lower() == _AUTHORIZATION.lower() for name in refs):
            raise InvalidInput("use either a password in the URL or an Authorization header, not both", param="url")
        if url.authorization is not None:
            refs[_AUTHORIZATION] = secrets.add(tx, url.authorization)
        elif current and current.url_credentials and parse_url(current.row.url).origin == parse_url(url.address).origin:
            refs[_AUTHORIZATION] = dict(current.settings.headers)[_AUTHORIZATION]
        else:
            raise InvalidInput("replace *** in the URL with the user name and password", param="url")
    return tuple(refs.items())


def delete_unused_secrets(tx: Tx, secrets: StoredSecrets, settings: DestinationSettings) -> None:
    """Delete the stored secrets that ``settings`` no longer refers to."""
    secrets.keep_only(tx, [*(ref for _, ref in settings.headers), *(secret.ref for secret in settings.secrets)])


def spend_quota(tx: Tx, now: int, tenant: str, action: str, limit: Rate | str | None) -> None:
    """Count one call, or raise :class:`RateLimited`. The tenant's other calls of ``action`` wait until the commit."""
    ((full_at_ns,),) = tx.rows(sql("endpoint_quota_lock"), (tenant, action))
    if not isinstance(limit, Rate):
        return
    full_at_ns = min(full_at_ns, (now + limit.per_us) * 1000 + limit.tokens)  # the limit may have been raised
    if not limits.available_tokens(full_at_ns, limit.interval_ns, limit.tokens, now):
        wait_s = math.ceil((limits.refilled_at(full_at_ns, limit.interval_ns, limit.tokens, 1) - now) / 1e6)
        message = f"too many {action}: the limit is {limit}; try again in {wait_s} s"
        raise RateLimited(message, retry_after_s=wait_s)
    tx.run(sql("endpoint_quota_spend"), (tenant, action, limits.spend_tokens(full_at_ns, limit.interval_ns, now, 1)))


def save_template(tx: Tx, now: int, template: EndpointTemplate, actor: str) -> None:
    """Store the template, so that workers apply it to every endpoint and processes without one use it."""
    destinations.bump_revision(tx)  # the catalog decides the recipients
    tx.run(sql("endpoint_template_save"), (template._spec,))
    details = {name: value for name, value in json.loads(template._spec).items() if name != "event_types"}
    append_audit(tx, now, actor, "endpoint.template", "endpoints", None, None, json.dumps(details))


def apply_template(tx: Tx, now: int, endpoint_ids: list[str], template: EndpointTemplate) -> None:
    """Copy a template's settings to endpoints. Those that this version cannot read are left to a newer one."""
    for endpoint_id in endpoint_ids:
        ((text, url, own_signatures),) = tx.rows(sql("endpoint_lock_settings"), (endpoint_id,))
        try:
            settings = DestinationSettings._from_json(text, url=url, scope=None, event_types=())
        except InvalidInput:
            continue
        settings = template._apply(settings, own_signatures=bool(own_signatures))
        tx.post(sql("destination_update"), (endpoint_id, None, url, settings._to_json(), now))
        destinations.store_policy(tx, endpoint_id, settings.policy)
        tx.post(sql("endpoint_template_applied"), (endpoint_id, template._digest))
    destinations.bump_revision(tx)

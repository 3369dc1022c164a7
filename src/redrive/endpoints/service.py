"""``app.endpoints(tenant)``: everything that a customer can do with its webhooks."""

import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from datetime import timedelta
from functools import partial
from typing import Final

from redrive.access import declaration
from redrive.access.declaration import BY_TENANT, operation, patch, post
from redrive.access.tokens import Tokens
from redrive.domain.actor import Role
from redrive.domain.channels import read_channels
from redrive.domain.delivery import ReasonCode
from redrive.domain.etags import ETag, check_etag
from redrive.domain.limits import GateKind, Rate
from redrive.domain.units import DAY
from redrive.domain.values import check_label, duration_us, long_duration_us
from redrive.endpoints import inputs, redelivery, resuming, store
from redrive.endpoints.deliveries import EndpointDeliveries
from redrive.endpoints.inputs import EndpointUrl
from redrive.endpoints.missed_events import DISMISSED, count_missed, find_missed
from redrive.endpoints.records import Endpoint, ResumeResult
from redrive.endpoints.store import StoredEndpoint, find_endpoint
from redrive.errors import Forbidden, InvalidInput, QuotaExceeded
from redrive.ledger.limits import destination_state
from redrive.ledger.limits.destination_state import DISABLED_MANUALLY
from redrive.ledger.statements import ledger_now, sql
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.destinations import bump_revision
from redrive.ledger.tx import Tx
from redrive.process.dry_run import describe_change
from redrive.webhooks import removal, switching
from redrive.webhooks.endpoint_addresses import EndpointAddresses
from redrive.webhooks.endpoint_template import own_headers, stored_template
from redrive.webhooks.privileged_settings import may_set_all
from redrive.webhooks.saving import insert_destination, new_destination_id, update_destination
from redrive.webhooks.settings import DestinationSettings, SigningSecret
from redrive.webhooks.signature_formats import check_known, read_signatures
from redrive.webhooks.signing import MAX_SECRETS, generate_secret
from redrive.webhooks.stored_secrets import StoredSecrets
from redrive.webhooks.url import parse_url

_MAX_OVERLAP_US: Final = 30 * DAY
_REMOVED: Final = "removed through the endpoints API"
_ENABLED: Final = "enabled through the endpoints API"
_manages_endpoints: Final = partial(operation, Role.ADMIN, "manage endpoints", BY_TENANT, customers=True)
_Transact = Callable[[str, Callable[[Tx, int], StoredEndpoint]], StoredEndpoint]
_Edit = Callable[[Tx, int, StoredEndpoint, StoredSecrets], StoredEndpoint]


class Endpoints(EndpointDeliveries):
    """Manage one tenant's webhook endpoints. Returned by ``app.endpoints(tenant)``.

    Another tenant's ID raises :class:`~redrive.errors.NotFound`, as does a destination that was added through
    ``app.destinations``. Every change is recorded in the audit log under the name in ``actor``. All methods block; use
    ``asyncio.to_thread`` from a coroutine.
    """

    @_manages_endpoints(
        post("/endpoints", "create_endpoint", idempotent_with="idempotency_key"), selectors=("event_types", "channels")
    )
    def create(
        self,
        url: str,
        *,
        event_types: Sequence[str] | None = None,
        channels: Sequence[str] = (),
        headers: Mapping[str, str] | None = None,
        description: str = "",
        secret: str | None = None,
        signatures: Sequence[str] | None = None,
        idempotency_key: str | None = None,
        actor: str = "library",
    ) -> Endpoint:
        """Add an endpoint, and return it with its signing secret.

        Args:
            url: URL that receives the webhooks. A ``user:password@`` part is encrypted, and sent as basic
                authentication.
            event_types: Event types or patterns, such as ``order.paid`` or ``order.*``. Omit it for all types.
            channels: Up to 10 names. If there are any, the endpoint gets only the events that have one of them.
            headers: Custom headers. Their values are encrypted, and cannot be read back.
            description: A note of up to 200 characters.
            secret: An existing signing secret, which can be any text. By default, a ``whsec_`` secret is generated.
            signatures: Names of signature formats, instead of the template's. Customers cannot set this.
            idempotency_key: Makes the call safe to repeat. If one of the tenant's endpoints was created with this key,
                it is returned with its current settings and secret.
            actor: Name recorded in the audit log.

        Raises:
            Conflict: The idempotency key was used with different arguments, or a secret, header value or URL password
                is not that endpoint's current one.
            ForbiddenAddress: SSRF protection blocks the URL.
            InvalidInput: An argument is invalid.
            QuotaExceeded: The tenant has reached its ``max_endpoints``.
            SecretUnavailable: The first of ``secret_keys`` cannot be read.
        """
        self._authorize(actor)
        target = self._read_url(url)
        custom_headers, note = inputs.read_headers(headers or {}), inputs.read_description(description)
        own_signatures = self._read_signatures(signatures, actor)
        endpoint_id, signing_secret = new_destination_id(), generate_secret() if secret is None else secret

        def write(tx: Tx, now: int) -> Endpoint:
            template = self._template(tx)
            filters = () if event_types is None else inputs.read_event_types(event_types, template.catalog)
            own_channels = read_channels(channels)
            arguments = (target.address, sorted(filters), sorted(custom_headers), note, own_signatures, own_channels)
            key = None if idempotency_key is None else store.CreationKey.of(idempotency_key, *arguments)
            if key is not None and (existing := store.find_created(tx, self.tenant, key)):
                store.check_same_secrets(existing, self._secrets(tx, existing), secret, target, custom_headers)
                return self._record(existing, self._reveal_secret(tx, now, existing, actor))
            inputs.read_secret(signing_secret, own_signatures or template.signatures, self._config.signing.schemes)
            if len(store.list_endpoints(tx, self.tenant)) >= template.max_endpoints:
                raise QuotaExceeded(
                    f"the limit of {template.max_endpoints:,} endpoints is reached; remove one first",
                    hint="the limit is endpoint_template.max_endpoints",
                )
            secrets = StoredSecrets(self._config.signing.keys, self.tenant, endpoint_id, ())
            settings = DestinationSettings(
                target.address,
                filters,
                channels=own_channels,
                secrets=(SigningSecret(secrets.add(tx, signing_secret)),),
                headers=store.store_headers(tx, secrets, None, target, custom_headers),
                signatures=own_signatures or template.signatures,
            )
            settings = template._apply(settings, own_signatures=bool(own_signatures))
            details = (note, int(target.has_credentials), int(bool(own_signatures)), template._digest)
            tx.run(sql("endpoint_save"), (endpoint_id, *details))
            if key is not None:
                tx.run(sql("endpoint_key_save"), (endpoint_id, *key))
            name = f"endpoint-{endpoint_id[-10:]}"
            insert_destination(tx, now, endpoint_id, settings, tenant=self.tenant, name=name, actor=actor, reason=None)
            return self._record(find_endpoint(tx, self.tenant, endpoint_id), signing_secret)

        if (own_template := self._config.template) is not None and self._ledger.read_sync(stored_template) is None:
            check_known(own_template.signatures, self._config.signing.schemes)
            self._write(actor, lambda tx, now: store.save_template(tx, now, own_template, switching.SYSTEM_ACTOR))
        return self._change(actor, write)

    @_manages_endpoints(declaration.get("/endpoints", "list_endpoints"), read_only=True)
    def list(self, *, actor: str = "library") -> Sequence[Endpoint]:
        """Return the tenant's endpoints, oldest first."""
        return self._read_records(actor, lambda tx: store.list_endpoints(tx, self.tenant, with_blocker=True))

    @_manages_endpoints(declaration.get("/endpoints/{endpoint}", "show_endpoint"), read_only=True)
    def get(self, endpoint: str | Endpoint, *, actor: str = "library") -> Endpoint:
        """Return one endpoint."""
        return self._read_records(actor, lambda tx: [find_endpoint(tx, self.tenant, endpoint, with_blocker=True)])[0]

    @_manages_endpoints(patch("/endpoints/{endpoint}", "update_endpoint", idempotent=True))
    def update(
        self,
        endpoint: str | Endpoint,
        *,
        url: str | None = None,
        event_types: Sequence[str] | None = None,
        channels: Sequence[str] | None = None,
        headers: Mapping[str, str | None] | None = None,
        description: str | None = None,
        signatures: Sequence[str] | None = None,
        seen: Endpoint | ETag | None = None,
        actor: str = "library",
    ) -> Endpoint:
        """Change an endpoint, and return it. An omitted argument keeps its value.

        Args:
            endpoint: The endpoint or its ID.
            url: New URL, which pending deliveries use too. ``***@`` keeps the stored credentials on the same host.
            event_types: The subscribed event types, or ``["*"]`` for all. Pending deliveries of other types are
                cancelled.
            channels: All channels, or an empty list for no restriction. Pending deliveries are not affected.
            headers: All custom headers. A value of None keeps that header's stored value.
            description: A note of up to 200 characters.
            signatures: Names of signature formats, instead of the template's. Customers cannot set this.
            seen: The endpoint as you last read it. If it has changed since, the call raises ``Conflict``.
            actor: Name recorded in the audit log.

        Raises:
            ForbiddenAddress: SSRF protection blocks the URL.
            InvalidInput: An argument is invalid.
        """
        self._authorize(actor)
        new_url = None if url is None else self._read_url(url)
        custom_headers = None if headers is None else inputs.read_headers(headers)
        note = None if description is None else inputs.read_description(description)
        own_signatures = self._read_signatures(signatures, actor)

        def edit(tx: Tx, now: int, current: StoredEndpoint, secrets: StoredSecrets) -> StoredEndpoint:
            target, filters = (
                new_url or EndpointUrl(current.row.url, current.url_credentials),
                current.settings.event_types,
            )
            if event_types is not None:
                filters = inputs.read_event_types(event_types, self._template(tx).catalog, filters)
            if own_signatures:
                secret = secrets.resolve(current.settings.secrets[0].ref).reveal().decode()
                inputs.read_secret(secret, own_signatures, self._config.signing.schemes)
            settings = replace(
                current.settings,
                url=target.address,
                event_types=filters,
                channels=current.settings.channels if channels is None else read_channels(channels),
                headers=store.store_headers(tx, secrets, current, target, custom_headers),
                signatures=own_signatures or current.settings.signatures,
            )
            if (settings.url, settings.headers) != (current.settings.url, own_headers(current.settings)):
                pace = self._template(tx).recover_pace
                assert isinstance(pace, Rate)
                resuming.order_before_release(tx, now, current, pace.interval_ns, actor)
                bump_revision(tx)  # before the circuit breaker, the lock order of enabling and disabling
                destination_state.close_breaker(tx, now, current.id)
            if settings.url != current.settings.url:  # the previous server's Retry-After no longer applies
                tx.run(sql("limit_scope_unblock"), (int(GateKind.DESTINATION), current.id, now))
            return current._replace(
                settings=settings,
                description=current.description if note is None else note,
                url_credentials=target.has_credentials,
                own_signatures=current.own_signatures or bool(own_signatures),
            )

        updated = self._edit(endpoint, seen, actor, edit)
        if event_types is not None and updated.settings.event_types:
            redelivery.cancel_unsubscribed(self._ledger, updated, actor)
        return self._record(updated)

    @_manages_endpoints(post("/endpoints/{endpoint}/disable", "disable_endpoint", idempotent=True))
    def disable(
        self, endpoint: str | Endpoint, *, seen: Endpoint | ETag | None = None, actor: str = "library"
    ) -> Endpoint:
        """Stop sending to an endpoint. Its events wait until it is resumed, or until they reach their maximum age.

        Args:
            endpoint: The endpoint or its ID.
            seen: The endpoint as you last read it. If it has changed since, the call raises ``Conflict``.
            actor: Name recorded in the audit log.
        """
        return self._set_enabled(endpoint, False, actor, self._change, seen)

    @_manages_endpoints(post("/endpoints/{endpoint}/enable", "enable_endpoint", idempotent=True))
    def enable(self, endpoint: str | Endpoint, *, actor: str = "library") -> Endpoint:
        """Send an endpoint's waiting events at once, without its failed ones. To keep their order, use ``resume``.

        Raises:
            Conflict: The actor is a customer, and staff have disabled the endpoint.
        """
        return self._set_enabled(endpoint, True, actor, self._change)

    @_manages_endpoints(post("/endpoints/{endpoint}/resume", "resume_endpoint", idempotent=True))
    def resume(self, endpoint: str | Endpoint, *, actor: str = "library") -> ResumeResult:
        """Requeue all the events that an endpoint has missed, and then enable it if it is disabled.

        Failed and waiting events keep their IDs, and become due oldest first at the template's ``recover_pace``. A
        failed event is left out if a later event of its sequence has been delivered. If the call is interrupted,
        repeat it. In a job or hook, it skips events that have failed in three replays, unless there is evidence of a
        fix.

        Raises:
            Conflict: The actor is a customer, and staff have disabled the endpoint.
            RateLimited: The tenant has reached its ``recover_limit``.
        """

        def begin(tx: Tx, now: int) -> tuple[StoredEndpoint, Rate | str]:
            stored, template = find_endpoint(tx, self.tenant, endpoint), self._template(tx)
            store.check_may_enable(stored, actor)
            # One outage can disable more endpoints than the limit allows calls.
            if stored.row.enabled or (
                stored.row.probe_at is None and tx.rows(sql("endpoint_open_dead_letters"), (stored.id, 1))
            ):
                store.spend_quota(tx, now, self.tenant, "recoveries", template.recover_limit)
            return stored, template.recover_pace

        stored, pace = self._change(actor, begin)
        assert isinstance(pace, Rate)
        result = resuming.schedule_backlog(self._ledger, stored, pace.interval_ns, actor)
        if stored.row.enabled:  # an interrupted call may have left events held
            switching.set_holds(self._ledger, stored.id, False, actor, _ENABLED, None)
        else:
            self._set_enabled(stored.id, True, actor, self._write)
        return result

    @_manages_endpoints(
        post("/endpoints/{endpoint}/dismiss", "dismiss_endpoint_failures", wrapper="EndpointDismissal.dismissed")
    )
    def dismiss(self, endpoint: str | Endpoint, *, actor: str = "library") -> int:
        """Stop reporting an endpoint's failed events as missed, and return their number.

        Nothing is deleted: ``resume`` skips the events, but ``recover`` and ``resend`` still send them. An event that
        blocks its sequence is never dismissed.
        """

        def write(tx: Tx, now: int) -> int:
            stored = find_endpoint(tx, self.tenant, endpoint, lock=True)
            missed = find_missed(tx, now, [stored])[stored.id]
            count = sum(not event.stops_sequence for event in missed.resumable) + missed.left_out.total()
            append_audit(tx, now, actor, DISMISSED, stored.id, None, None, json.dumps({"dismissed": count}))
            return count

        return self._change(actor, write)

    @_manages_endpoints(post("/endpoints/{endpoint}/remove", "remove_endpoint", wrapper="EndpointRemoval.removed"))
    def remove(self, endpoint: str | Endpoint, *, seen: Endpoint | ETag | None = None, actor: str = "library") -> None:
        """Remove an endpoint permanently, delete its secrets and cancel its unfinished deliveries.

        Args:
            endpoint: The endpoint or its ID.
            seen: The endpoint as you last read it. If it has changed since, the call raises ``Conflict``.
            actor: Name recorded in the audit log.
        """

        def write(tx: Tx, now: int) -> str:
            stored = find_endpoint(tx, self.tenant, endpoint, lock=True)
            check_etag(seen, stored.etag, "the endpoint")
            removal.mark_removed(tx, now, stored.row, actor, _REMOVED)
            return stored.id

        endpoint_id = self._change(actor, write)
        removal.cancel_pending(self._ledger, endpoint_id, actor, _REMOVED)
        redelivery.discard_dead_letters(self._ledger, endpoint_id, actor, _REMOVED)

    @_manages_endpoints(
        post("/endpoints/{endpoint}/reveal-secret", "reveal_endpoint_secret", wrapper="EndpointSecret.secret"),
        changes=False,
    )
    def reveal_secret(self, endpoint: str | Endpoint, *, actor: str = "library") -> str:
        """Return an endpoint's current signing secret. The read is recorded in the audit log.

        Raises:
            SecretUnavailable: The key that encrypted the secret is not among ``secret_keys``.
        """

        def write(tx: Tx, now: int) -> str:
            return self._reveal_secret(tx, now, find_endpoint(tx, self.tenant, endpoint, lock=True), actor)

        return self._change(actor, write)

    @_manages_endpoints(post("/endpoints/{endpoint}/rotate-secret", "rotate_endpoint_secret"))
    def rotate_secret(
        self,
        endpoint: str | Endpoint,
        *,
        secret: str | None = None,
        overlap: timedelta | int | str = "24h",
        seen: Endpoint | ETag | None = None,
        actor: str = "library",
    ) -> Endpoint:
        """Replace an endpoint's signing secret, and return the endpoint with the new one.

        Args:
            endpoint: The endpoint or its ID.
            secret: The new secret. By default, one is generated.
            overlap: Time for which the previous secret also signs, up to ``30d``. Pass 0 if it has leaked.
                Secrets of earlier rotations also stop signing by then.
            seen: The endpoint as you last read it. If it has changed since, the call raises ``Conflict``.
            actor: Name recorded in the audit log.
        """
        overlap_us, new_secret = long_duration_us(overlap, "overlap"), generate_secret() if secret is None else secret
        if overlap_us > _MAX_OVERLAP_US:
            raise InvalidInput("overlap must be at most 30 days", param="overlap")

        def edit(tx: Tx, now: int, current: StoredEndpoint, secrets: StoredSecrets) -> StoredEndpoint:
            schemes = self._config.signing.schemes
            inputs.read_secret(new_secret, current.settings.signatures, schemes)
            until = now + overlap_us if current.record(now, schemes).rotation_overlaps else now
            expiring = current.settings._expiring_secrets(now, until)[: MAX_SECRETS - 1]
            usable = [old for old in expiring if (old.until or 0) > now and secrets.is_readable(old.ref)]
            signing_secrets = (SigningSecret(secrets.add(tx, new_secret)), *usable)
            return current._replace(settings=replace(current.settings, secrets=signing_secrets))

        return self._record(self._edit(endpoint, seen, actor, edit), new_secret)

    # A view needs the link at once, and one that a rollback leaves behind only expires.
    @operation(
        Role.ADMIN,
        "create portal links",
        BY_TENANT,
        post("/endpoints/portal-link", "create_portal_link", wrapper="PortalLink.url"),
        link_issuers=True,
        changes=False,
    )
    def portal_link(
        self,
        portal_url: str,
        *,
        user: str = "customer",
        expires_in: timedelta | float | str = "15m",
        read_only: bool = False,
        actor: str = "library",
    ) -> str:
        """Return a link that opens the tenant's portal once, without a login. Redirect your signed-in user to it.

        Args:
            portal_url: URL or path at which the portal is mounted.
            user: Name under which the visitor's changes appear in the audit log, and by which you can revoke the link
                and its session.
            expires_in: Time within which the link must be opened, up to one day.
            read_only: Let the visitor view endpoints, deliveries and payloads, but not change them or reveal secrets.
            actor: User whose permissions apply. Must have the portal or admin role.
        """
        self._authorize(actor)
        lasts_us = duration_us(expires_in, "expires_in")
        if not 0 < lasts_us <= DAY:
            raise InvalidInput("expires_in must be more than zero and at most one day", param="expires_in")
        base = check_label(portal_url, "portal_url", max_length=2000).rstrip("/")
        if "?" in base or "#" in base:
            raise InvalidInput("portal_url must not have a query or fragment", param="portal_url")
        describe_change(f"create a {'read-only ' if read_only else ''}link to the portal of tenant {self.tenant}")
        secret = Tokens(self._ledger)._create_portal_link(user, self.tenant, lasts_us, read_only=read_only)
        return f"{base}/login?token={secret}"

    def _edit(self, endpoint: str | Endpoint, seen: Endpoint | ETag | None, actor: str, edit: _Edit) -> StoredEndpoint:
        """Replace an endpoint with the result of ``edit``, which runs while it is locked."""

        def write(tx: Tx, now: int) -> StoredEndpoint:
            current, template = find_endpoint(tx, self.tenant, endpoint, lock=True), self._template(tx)
            check_etag(seen, current.etag, "the endpoint")
            secrets = self._secrets(tx, current)
            edited = edit(tx, now, current, secrets)
            settings = template._apply(edited.settings, own_signatures=edited.own_signatures)
            store.delete_unused_secrets(tx, secrets, settings)
            details = (edited.description, int(edited.url_credentials), int(edited.own_signatures), template._digest)
            tx.run(sql("endpoint_save"), (current.id, *details))
            if settings != current.settings:
                update_destination(tx, now, current.row, current.settings, settings, actor=actor, reason=None)
            if edited.description != current.description:  # the audit log is permanent, so it omits the text
                append_audit(tx, now, actor, "endpoint.described", current.id)
            return find_endpoint(tx, self.tenant, current.id, with_blocker=True)

        return self._change(actor, write)

    def _set_enabled(
        self,
        endpoint: str | Endpoint,
        enabled: bool,
        actor: str,
        transact: _Transact,
        seen: Endpoint | ETag | None = None,
    ) -> Endpoint:
        reason = _ENABLED if enabled else DISABLED_MANUALLY

        def write(tx: Tx, now: int) -> StoredEndpoint:
            stored = find_endpoint(tx, self.tenant, endpoint, lock=True)
            check_etag(seen, stored.etag, "the endpoint")
            if enabled:
                store.check_may_enable(stored, actor)
            switching.set_enabled(tx, now, stored.row, enabled, actor, reason, ReasonCode.CUSTOMER)
            return find_endpoint(tx, self.tenant, stored.id, with_blocker=True)

        stored = transact(actor, write)
        switching.set_holds(self._ledger, stored.id, not enabled, actor, reason, None)
        return self._record(stored)

    def _read_url(self, raw: object) -> EndpointUrl:
        addresses = EndpointAddresses(self._config.endpoint_address_policy)
        url = inputs.read_url(raw, addresses)
        addresses.refuse_internal(self._ledger, parse_url(url.address))
        return url

    def _read_signatures(self, signatures: Sequence[str] | None, actor: str) -> tuple[str, ...]:
        """Validate an endpoint's own signature formats. A function may add the application's own credentials."""
        if signatures is None:
            return ()
        if not may_set_all(actor):
            raise Forbidden("only an admin of all tenants may set signatures", param="signatures")
        names = read_signatures(signatures)
        check_known(names, self._config.signing.schemes)
        return names

    def _reveal_secret(self, tx: Tx, now: int, endpoint: StoredEndpoint, actor: str) -> str:
        secret = self._secrets(tx, endpoint).resolve(endpoint.settings.secrets[0].ref)
        append_audit(tx, now, actor, "endpoint.secret_revealed", endpoint.id)
        return secret.reveal().decode()

    def _secrets(self, tx: Tx, endpoint: StoredEndpoint) -> StoredSecrets:
        return StoredSecrets.load(tx, self._config.signing.keys, self.tenant, endpoint.id)

    def _read_records(self, actor: str, find: Callable[[Tx], Sequence[StoredEndpoint]]) -> Sequence[Endpoint]:
        """Return the endpoints that ``find`` reads, with their missed events."""

        def query(tx: Tx) -> Sequence[Endpoint]:
            endpoints = find(tx)
            counts = count_missed(tx, ledger_now(tx, self._ledger.estimate()), endpoints)
            return [replace(self._record(stored), missed=counts[stored.id]) for stored in endpoints]

        return self._read(actor, query)

    def _record(self, endpoint: StoredEndpoint, secret: str | None = None) -> Endpoint:
        return endpoint.record(self._ledger.estimate(), self._config.signing.schemes, secret)

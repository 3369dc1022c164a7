"""Bearer tokens, sign-in links and sessions for the API and the console.

A secret is returned only on creation. The ledger stores its SHA-256 hash, which is sufficient for 256 random bits.
"""

import hashlib
import json
import secrets
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any, Final

from redrive.access import lookup
from redrive.access.declaration import BY_TENANT, operation, post
from redrive.domain.actor import Actor, Role, check_customer_scope, name_set, require_permission
from redrive.domain.event_filter import EventFilter
from redrive.domain.identity import to_text
from redrive.domain.units import HOUR
from redrive.domain.values import check_label
from redrive.errors import InvalidInput, NotFound, Unauthenticated
from redrive.ledger.base import Ledger
from redrive.ledger.records import Record
from redrive.ledger.statements import sql
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.audit_tenants import attribution
from redrive.ledger.times import format_iso
from redrive.ledger.tx import Row, Tx

PREFIX: Final = "redrive_"
"""Prefix that makes a leaked secret recognizable."""
_MAX_NAMES: Final = 10_000
"""Most tenants or event types of one token. Every request with the token reads them."""
_PORTAL_PREFIX: Final = "portal_"
"""Prefix of portal links and sessions, which customers see under the product's own name."""
_READ_ONLY_PREFIX: Final = "readonly_"
"""Prefix of read-only portal links and sessions. It is part of the hashed secret, so the holder cannot remove it."""
TOKEN_TTL_US: Final = 90 * 24 * HOUR
SESSION_TTL_US: Final = 12 * HOUR
LINK_TTL_US: Final = HOUR


@dataclass(frozen=True, slots=True)
class TokenView(Record):
    """A token, without its secret."""

    id: str
    actor: str
    role: str
    tenants: tuple[str, ...] | None
    """Tenants that the token may access. None means all tenants."""
    event_types: tuple[str, ...] | None
    """Patterns of the event types that the token may access. None means all events and jobs."""
    created_at: int
    created_by: str
    expires_at: int
    revoked_at: int | None
    revoked_by: str | None

    @classmethod
    def from_row(cls, row: Row) -> TokenView:
        """Build a view from a row of the ``token_list`` query."""
        token_id, actor, role, tenants, event_types, *other_columns = row
        return cls(token_id, actor, role, _parse_names(tenants), _parse_names(event_types), *other_columns)


@dataclass(frozen=True, slots=True)
class SessionRevocation(Record):
    """The result of revoking sign-in links and sessions."""

    links: int
    """Number of unused links that were revoked."""
    sessions: int
    """Number of sessions that were ended."""


class Tokens:
    """Manage access tokens, and the sessions of the console and the portal. Available as ``app.tokens``.

    Methods block. In a coroutine, call them with ``asyncio.to_thread``.
    """

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger

    @operation(Role.ADMIN, "create tokens", BY_TENANT, selectors=("tenants", "event_types"))
    def create(
        self,
        name: str,
        role: Role,
        *,
        tenants: Iterable[str] | None = None,
        event_types: Iterable[str] | None = None,
        lasts_us: int = TOKEN_TTL_US,
        actor: str = "library",
    ) -> tuple[str, TokenView]:
        """Create an access token.

        Args:
            name: Name under which the token's actions appear in the audit log.
            role: Role to grant: viewer, operator, approver, admin, portal, or customer, which requires exactly one
                tenant.
            tenants: Tenants that the token may access. If omitted, it may access all tenants.
            event_types: Patterns such as ``order.**``. If set, the token cannot access other events or any jobs.
            lasts_us: Lifetime of the token. Defaults to 90 days.
            actor: User who creates the token.

        Returns:
            The secret, which cannot be retrieved again, and the token's details.

        Raises:
            Forbidden: The actor is not an admin, or the token would have wider access than the actor.
            InvalidInput: ``tenants`` or ``event_types`` is empty, or the lifetime is not positive.
        """
        check_label(name, "name")
        tenants, event_types = name_set(tenants, "tenants"), name_set(event_types, "event_types")
        for param, names in (("tenants", tenants), ("event_types", event_types)):
            if len(names or ()) > _MAX_NAMES:
                raise InvalidInput(f"{param} has more than {_MAX_NAMES:,} items", param=param, hint="use two tokens")
        tenant_names = None if tenants is None else tuple(sorted({check_label(tenant, "tenant") for tenant in tenants}))
        types = (
            None if event_types is None else tuple(sorted({EventFilter.parse(pattern).text for pattern in event_types}))
        )
        require_permission(actor, Role.ADMIN, "create tokens", *((None,) if tenant_names is None else tenant_names))
        if tenant_names == () or types == ():
            param = "tenants" if tenant_names == () else "event_types"
            raise InvalidInput(f"a token must allow at least one {param[:-1].replace('_', ' ')}", param=param)
        if role is Role.CUSTOMER:
            check_customer_scope(tenant_names, types)
        if role is Role.PORTAL and types is not None:
            raise InvalidInput("the portal role cannot be limited to event types", param="event_types")
        if lasts_us <= 0:
            raise InvalidInput("a token's lifetime must be greater than zero", param="lasts")

        def write(tx: Tx, now: int) -> tuple[str, TokenView]:
            secret, token_id = _insert_token(tx, now, "token", (name, role, tenant_names, types), now + lasts_us, actor)
            view = TokenView.from_row(tx.rows(sql("token_list"), (token_id,))[0])
            audit_details = {
                "role": role.label,
                "tenants": tenant_names,
                "event_types": types,
                "expires_at": format_iso(view.expires_at),
            }
            append_audit(tx, now, actor, "token.created", f"token {name}", None, None, json.dumps(audit_details))
            return secret, view

        return self._ledger.transact_sync(write, "operator")

    @operation(Role.ADMIN, "list tokens", changes=False)
    def list(self, *, actor: str = "library") -> Sequence[TokenView]:
        """List all tokens, including expired and revoked ones, newest first."""
        return self._ledger.read_sync(
            lambda tx: [TokenView.from_row(row) for row in tx.rows(sql("token_list"), (None,))]
        )

    @operation(Role.ADMIN, "revoke tokens")
    def revoke(self, token_id: str, *, reason: str | None = None, actor: str = "library") -> TokenView:
        """Revoke a token and all of its sessions immediately.

        Args:
            token_id: Token ID (``tok_...``).
            reason: Explanation for the audit log.
            actor: User to authorize and record in the audit log. Must be an unrestricted admin.

        Raises:
            NotFound: The token does not exist.
        """

        def write(tx: Tx, now: int) -> TokenView:
            rows = tx.rows(sql("token_list"), (token_id.strip().lower(),))
            if not rows:
                raise NotFound(f"no token {token_id}", param="id", hint="see: redrive token list")
            view = TokenView.from_row(rows[0])
            if tx.run(sql("token_revoke"), (view.id, now, str(actor))):
                append_audit(
                    tx, now, actor, "token.revoked", f"token {view.actor}", reason, tenant=attribution(view.tenants)
                )
            return TokenView.from_row(tx.rows(sql("token_list"), (view.id,))[0])

        return self._ledger.transact_sync(write, "operator")

    @operation(
        Role.ADMIN,
        "revoke sessions",
        BY_TENANT,
        post("/sessions/revoke", "revoke_sessions"),
        link_issuers=True,
        selectors=("user",),
    )
    def revoke_sessions(
        self, *, tenant: str | None = None, user: str | None = None, reason: str | None = None, actor: str = "library"
    ) -> SessionRevocation:
        """Revoke the unused sign-in links and end the sessions of a tenant, a user, or one user in a tenant.

        This takes effect on the next request. Tokens, and links that are created later, remain valid.

        Args:
            tenant: Tenant whose portal links and sessions to revoke. If omitted, ``user`` is signed out of every tenant
                that you can access and, if you can access all tenants, out of the console.
            user: The ``user`` of the portal links, or the name of the token that signed in. If omitted, all of the
                tenant's users are signed out.
            reason: Explanation for the audit log.
            actor: User to authorize and record in the audit log. Must be an admin, or have the portal role and set
                ``tenant``.

        Raises:
            InvalidInput: Neither ``tenant`` nor ``user`` is set.
        """
        if tenant is None and user is None:
            raise InvalidInput("set `tenant`, `user` or both to select the sessions to revoke", param="tenant")
        if tenant is None:  # this would also end console sessions
            require_permission(actor, Role.ADMIN, "revoke sessions without naming a tenant")
        user = None if user is None else check_label(user, "user")
        tenants = lookup.resolve_tenants(actor, None if tenant is None else check_label(tenant, "tenant"))

        def revoke_kind(tx: Tx, now: int, kind: str) -> int:
            parameters = (kind, now, str(actor), user)
            if tenants is None:
                return tx.run(sql("token_revoke_user"), parameters)
            return sum(
                tx.run(sql("token_revoke_tenant"), (*parameters, json.dumps([name]))) for name in sorted(tenants)
            )

        def write(tx: Tx, now: int) -> SessionRevocation:
            # Revoking the links waits for a sign-in that is using one, so the next statement sees its new session.
            links = revoke_kind(tx, now, "link")
            sessions = revoke_kind(tx, now, "session")
            target = f"user {user}" if tenant is None else f"tenant {tenant}"
            tenant_names = None if tenants is None else sorted(tenants)
            details = json.dumps({"tenants": tenant_names, "user": user, "links": links, "sessions": sessions})
            append_audit(tx, now, actor, "token.sessions_revoked", target, reason, None, details)
            return SessionRevocation(links, sessions)

        return self._ledger.transact_sync(write, "operator")

    def _create_sign_in_link(self, name: str, role: Role) -> str:
        """Return the secret for a single-use link that signs in ``name`` with ``role`` and expires in one hour.

        This checks no permissions. Use it only for callers with direct database access.
        """
        check_label(name, "name")
        return self._ledger.transact_sync(
            lambda tx, now: _insert_token(tx, now, "link", (name, role, None, None), now + LINK_TTL_US, name)[0],
            "operator",
        )

    def _create_portal_link(self, name: str, tenant: str, lasts_us: int, *, read_only: bool = False) -> str:
        """Return the secret for a single-use link that signs in a tenant's customer. This checks no permissions."""
        grant = (check_label(name, "user"), Role.CUSTOMER, [tenant], None)
        return self._ledger.transact_sync(
            lambda tx, now: _insert_token(tx, now, "link", grant, now + lasts_us, name, read_only=read_only)[0],
            "operator",
        )

    def _sign_in(self, secret: str, *, source: str = "console") -> str:
        """Exchange a token or a single-use link for a session secret, valid for up to 12 hours.

        Only customers can sign in to the source ``portal``, and only staff to any other.

        Raises:
            Unauthenticated: The secret is unknown, expired, revoked or already used.
        """

        def write(tx: Tx, now: int) -> str:
            tx.run(sql("token_prune"), (now - SESSION_TTL_US,))
            row_id, kind, name, role, tenants, event_types, expires_at, _ = _get_valid_row(
                tx, now, secret, source, ("token", "link")
            )
            if kind == "link" and not tx.run(sql("token_use"), (row_id, now, name)):
                raise Unauthenticated(
                    "the link was already used or revoked",
                    param="token",
                    hint="create a token: redrive token create --role operator",
                )
            session_expires_at = now + SESSION_TTL_US if kind == "link" else min(now + SESSION_TTL_US, expires_at)
            parent = row_id if kind == "token" else None
            grant = (name, Role.read(role), _parse_names(tenants), _parse_names(event_types))
            read_only = _is_read_only(secret)
            return _insert_token(tx, now, "session", grant, session_expires_at, name, parent, read_only=read_only)[0]

        estimated_now = self._ledger.estimate()
        self._ledger.peek_sync(
            lambda tx: _get_valid_row(tx, estimated_now, secret, source, ("token", "link"))
        )  # reject without a write
        return self._ledger.transact_sync(write, "operator")

    def _sign_out(self, secret: str) -> None:
        """End the session with this secret. Does nothing if it has already ended."""

        def write(tx: Tx, now: int) -> None:
            for row in tx.rows(sql("token_find"), (_digest(secret),)):
                if row[1] == "session":
                    tx.run(sql("token_use"), (row[0], now, row[2]))

        self._ledger.transact_sync(write, "operator")

    def authenticate(self, secret: str, *, source: str = "api") -> Actor:
        """Authenticate a secret and return its user.

        Args:
            secret: Token or session secret.
            source: ``api`` accepts only tokens. Any other value accepts only sessions: those of customers for
                ``portal``, and otherwise those of staff.

        Raises:
            Unauthenticated: The secret is unknown, expired or revoked.
        """
        now = self._ledger.estimate()
        kinds = ("token",) if source == "api" else ("session",)
        _, _, name, role, *restrictions, _, _ = self._ledger.peek_sync(
            lambda tx: _get_valid_row(tx, now, secret, source, kinds)
        )
        tenants, event_types = (None if text is None else frozenset(json.loads(text)) for text in restrictions)
        return Actor(name, Role.read(role), source, tenants, event_types, read_only=_is_read_only(secret))


def _parse_names(text: str | None) -> tuple[str, ...] | None:
    return None if text is None else tuple(json.loads(text))


def _is_read_only(secret: str) -> bool:
    return secret.startswith(_READ_ONLY_PREFIX)


def _digest(secret: str) -> bytes:
    """Return the hash under which a secret is stored.

    Releases before 0.8.0 would give a read-only secret full access, so they must not find it. Its hash therefore
    covers a byte that UTF-8 never contains, and no text that they are given has the same hash.
    """
    marker = b"\xff" if _is_read_only(secret) else b""
    return hashlib.sha256(marker + secret.encode("utf-8", "surrogatepass")).digest()


def _insert_token(
    tx: Tx,
    now: int,
    kind: str,
    grant: tuple[str, Role, Sequence[str] | None, Sequence[str] | None],
    expires_at: int,
    actor: str,
    parent: int | None = None,
    *,
    read_only: bool = False,
) -> tuple[str, str]:
    """Store a new token, link or session and return (secret, ID)."""
    name, role, *restrictions = grant
    prefix = _PORTAL_PREFIX if role is Role.CUSTOMER and kind != "token" else PREFIX
    secret = (_READ_ONLY_PREFIX if read_only else prefix) + secrets.token_urlsafe(32)
    token_id = to_text("tok", secrets.token_bytes(16))
    tenants, event_types = (None if restriction is None else json.dumps(restriction) for restriction in restrictions)
    columns = (token_id, kind, _digest(secret), str(name), role.label, tenants, now, str(actor), expires_at, parent)
    tx.run(sql("token_insert"), (*columns, event_types))
    return secret, token_id


def _may_use(role: Role, source: str) -> bool:
    """Return whether a role can use an interface. The portal is for customers, and the console for staff."""
    return source == "api" or (role is Role.CUSTOMER if source == "portal" else role.is_staff)


def _get_valid_row(tx: Tx, now: int, secret: str, source: str, kinds: Sequence[str]) -> Any:
    """Return the row for a currently valid secret, or raise :class:`Unauthenticated`."""
    rows = tx.rows(sql("token_find"), (_digest(secret),))
    if not rows or not _may_use(Role.read(rows[0][3]), source) or rows[0][1] not in kinds:
        raise Unauthenticated(
            "unknown token", param="token", hint="create a token: redrive token create --role operator"
        )
    _, kind, _, role, *_, expires_at, ended_at = rows[0]
    hint = None if role == Role.CUSTOMER.label else f"create a new token: redrive token create --role {role}"
    if ended_at is not None:
        reason = "was already used or revoked" if kind == "link" else "was revoked"
        raise Unauthenticated(f"the {kind} {reason}", param="token", hint=hint)
    if expires_at <= now:
        expiry_text = format_iso(expires_at)[:16].replace("T", " ")
        raise Unauthenticated(f"the {kind} expired on {expiry_text}", param="token", hint=hint)
    return rows[0]

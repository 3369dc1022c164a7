"""Who may use the console and the API: bearer tokens, and the sessions that they are exchanged for.

A secret is told once, to whoever made it; the ledger has its SHA-256 alone, which is enough for 256 random bits.
"""

from __future__ import annotations

import hashlib
import json
import secrets
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any, Final

from redrive.domain.actor import Actor, Role, permit
from redrive.domain.event_filter import EventFilter
from redrive.domain.identity import to_text
from redrive.domain.units import HOUR
from redrive.domain.values import check_label
from redrive.errors import InvalidInput, NotFound, Unauthenticated
from redrive.ledger.base import Ledger
from redrive.ledger.records import Record
from redrive.ledger.statements import sql
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.times import iso
from redrive.ledger.tx import Row, Tx

PREFIX: Final = "redrive_"
"""How a secret begins, so that whoever finds one knows what it opens."""
LASTS: Final = 90 * 24 * HOUR
SESSION: Final = 12 * HOUR
LINK: Final = HOUR


@dataclass(frozen=True, slots=True)
class TokenView(Record):
    """A token, without its secret."""

    id: str
    actor: str
    role: str
    tenants: tuple[str, ...] | None
    """Whose work it may see and touch; None: everybody's."""
    event_types: tuple[str, ...] | None
    """Event filters: the work of the events that they want, and no other; None: all work."""
    created_at: int
    created_by: str
    expires_at: int
    revoked_at: int | None
    revoked_by: str | None

    @classmethod
    def from_row(cls, row: Row) -> TokenView:
        """From the columns of ``token_list``, in their order."""
        token_id, actor, role, tenants, event_types, *rest = row
        return cls(token_id, actor, role, _read(tenants), _read(event_types), *rest)


class Tokens:
    """Methods block; from a coroutine use ``to_thread``."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger

    def create(
        self,
        name: str,
        role: Role,
        *,
        tenants: Iterable[str] | None = None,
        event_types: Iterable[str] | None = None,
        lasts_us: int = LASTS,
        actor: str = "library",
    ) -> tuple[str, TokenView]:
        """A new token, and first its secret, which is never told again. Decisions go on record under ``name``.

        ``event_types`` are filters, as destinations have them: ``order.**``. A token with some opens no other work.
        Whoever may make tokens is an admin, and gives no more than that admin has.
        """
        check_label(name, "name")
        chosen = None if tenants is None else tuple(sorted({check_label(one, "tenant") for one in tenants}))
        types = None if event_types is None else tuple(sorted({EventFilter.parse(one).text for one in event_types}))
        permit(actor, Role.ADMIN, "make tokens", *((None,) if chosen is None else chosen))
        if chosen == () or types == ():
            param = "tenants" if chosen == () else "event_types"
            raise InvalidInput(f"a token for no {param[:-1].replace('_', ' ')} opens nothing", param=param)
        if lasts_us <= 0:
            raise InvalidInput("a token lasts for some time", param="lasts")

        def operation(tx: Tx, now: int) -> tuple[str, TokenView]:
            secret, token_id = _insert(tx, now, "token", (name, role, chosen, types), now + lasts_us, actor)
            view = TokenView.from_row(tx.rows(sql("token_list"), (token_id,))[0])
            told = {"role": role.label, "tenants": chosen, "event_types": types, "expires_at": iso(view.expires_at)}
            append_audit(tx, now, actor, "token.created", f"token {name}", None, None, json.dumps(told))
            return secret, view

        return self._ledger.transact_sync(operation, "operator")

    def list(self) -> Sequence[TokenView]:
        """Every token there was, newest first."""
        return self._ledger.read_sync(
            lambda tx: [TokenView.from_row(row) for row in tx.rows(sql("token_list"), (None,))]
        )

    def revoke(self, token_id: str, *, reason: str | None = None, actor: str = "library") -> TokenView:
        """End a token, and every session that began with it, from when this returns. Raises :class:`NotFound`."""
        permit(actor, Role.ADMIN, "revoke tokens", None)

        def operation(tx: Tx, now: int) -> TokenView:
            rows = tx.rows(sql("token_list"), (token_id.strip().lower(),))
            if not rows:
                raise NotFound(f"no token {token_id}", param="id", hint="redrive token list shows them")
            view = TokenView.from_row(rows[0])
            if tx.run(sql("token_revoke"), (view.id, now, str(actor))):
                append_audit(tx, now, actor, "token.revoked", f"token {view.actor}", reason)
            return TokenView.from_row(tx.rows(sql("token_list"), (view.id,))[0])

        return self._ledger.transact_sync(operation, "operator")

    def link(self, name: str, role: Role) -> str:
        """The secret of a link that signs ``name`` in, once, within the hour. For whoever has the ledger itself."""
        check_label(name, "name")
        return self._ledger.transact_sync(
            lambda tx, now: _insert(tx, now, "link", (name, role, None, None), now + LINK, name)[0], "operator"
        )

    def sign_in(self, secret: str) -> str:
        """A session for a token or a link; the link is used up. Raises :class:`Unauthenticated`, which says why."""

        def operation(tx: Tx, now: int) -> str:
            tx.run(sql("token_prune"), (now - SESSION,))
            number, kind, name, role, tenants, event_types, expires_at, _ = _good(tx, now, secret, ("token", "link"))
            if kind == "link" and not tx.run(sql("token_use"), (number, now, name)):
                raise Unauthenticated("that link was used already", param="token", hint="make a token")
            ends = now + SESSION if kind == "link" else min(now + SESSION, expires_at)
            parent = number if kind == "token" else None
            whose = (name, Role.read(role), _read(tenants), _read(event_types))
            return _insert(tx, now, "session", whose, ends, name, parent)[0]

        estimate = self._ledger.estimate()
        self._ledger.peek_sync(lambda tx: _good(tx, estimate, secret, ("token", "link")))  # a wrong one costs no write
        return self._ledger.transact_sync(operation, "operator")

    def sign_out(self, secret: str) -> None:
        """End a session. One that is over already stays so."""

        def operation(tx: Tx, now: int) -> None:
            for row in tx.rows(sql("token_find"), (_digest(secret),)):
                if row[1] == "session":
                    tx.run(sql("token_use"), (row[0], now, row[2]))

        self._ledger.transact_sync(operation, "operator")

    def actor(self, secret: str, *, source: str = "api") -> Actor:
        """Whoever a session, or with the source ``api`` a token, stands for. Raises :class:`Unauthenticated`."""
        now = self._ledger.estimate()
        kinds = ("token",) if source == "api" else ("session",)
        _, _, name, role, *limits, _, _ = self._ledger.peek_sync(lambda tx: _good(tx, now, secret, kinds))
        tenants, event_types = (None if text is None else frozenset(json.loads(text)) for text in limits)
        return Actor(name, Role.read(role), source, tenants, event_types)


def _read(text: str | None) -> tuple[str, ...] | None:
    return None if text is None else tuple(json.loads(text))


def _digest(secret: str) -> bytes:
    return hashlib.sha256(secret.encode("utf-8", "surrogatepass")).digest()


def _insert(
    tx: Tx,
    now: int,
    kind: str,
    whose: tuple[str, Role, Sequence[str] | None, Sequence[str] | None],
    expires_at: int,
    actor: str,
    parent: int | None = None,
) -> tuple[str, str]:
    """Its secret and its ID."""
    secret, token_id = PREFIX + secrets.token_urlsafe(32), to_text("tok", secrets.token_bytes(16))
    name, role, *limits = whose
    tenants, event_types = (None if limit is None else json.dumps(limit) for limit in limits)
    facts = (token_id, kind, _digest(secret), str(name), role.label, tenants, now, str(actor), expires_at, parent)
    tx.run(sql("token_insert"), (*facts, event_types))
    return secret, token_id


def _good(tx: Tx, now: int, secret: str, kinds: Sequence[str]) -> Any:
    """The row of a secret that opens something now."""
    rows = tx.rows(sql("token_find"), (_digest(secret),))
    if not rows or rows[0][1] not in kinds:
        raise Unauthenticated("nobody has this token", param="token", hint="make one: redrive token create")
    _, kind, *_, expires_at, ended_at = rows[0]
    if ended_at is not None:
        how = "was used already" if kind == "link" else "was revoked"
        raise Unauthenticated(f"that {kind} {how}", param="token", hint="make another one: redrive token create")
    if expires_at <= now:
        ran_out = iso(expires_at)[:16].replace("T", " ")
        raise Unauthenticated(
            f"that {kind} ran out on {ran_out}", param="token", hint="make another one: redrive token create"
        )
    return rows[0]

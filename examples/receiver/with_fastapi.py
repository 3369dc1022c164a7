"""Receives webhooks with FastAPI and records each payment once, even if its webhook is delivered again.

pip install fastapi uvicorn aiosqlite greenlet
export WEBHOOK_SECRET=whsec_...              # the sender's signing secret
uvicorn with_fastapi:api --port 8000         # the webhook URL is http://127.0.0.1:8000/hooks
"""

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from fastapi import FastAPI, HTTPException, Request, Response
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

from redrive.receiver import DUPLICATE, Inbox, SignatureInvalid, verify

engine = create_async_engine("sqlite+aiosqlite:///payments.db")


class Base(DeclarativeBase):
    """The application's own tables."""


class Payment(Base):
    """A payment for an order."""

    __tablename__ = "payment"
    id: Mapped[int] = mapped_column(primary_key=True)
    order: Mapped[str]
    cents: Mapped[int]


inbox = Inbox(metadata=Base.metadata)  # its table is created, or migrated by Alembic, with the others


@asynccontextmanager
async def prepared(_: FastAPI) -> AsyncIterator[None]:
    """Create the tables if they do not exist."""
    async with engine.begin() as connection:
        await connection.run_sync(Base.metadata.create_all)
    yield


api = FastAPI(lifespan=prepared)


@api.post("/hooks")
async def receive(request: Request) -> Response:
    """Record a payment. On failure the message ID is rolled back too, so the sender's retry is processed."""
    try:
        message = verify(os.environ["WEBHOOK_SECRET"], request.headers, await request.body())
    except SignatureInvalid as refused:
        raise HTTPException(401, str(refused)) from refused
    async with AsyncSession(engine) as session, session.begin():
        first = await inbox.record_if_new_async(session, message.id)
        if first:
            paid = message.json()
            session.add(Payment(order=paid["order"], cents=paid["total_cents"]))
    return Response(status_code=204, headers=None if first else DUPLICATE)

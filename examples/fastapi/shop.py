"""A shop that mails its new customers: FastAPI accepts the work, and a worker does it.

    pip install fastapi uvicorn
    uvicorn shop:api                        # in one terminal
    redrive worker --app shop:jobs          # in another

The customer and the job are committed in one transaction (a transactional outbox). Because the shop and the ledger
share a database, migrate the shop with alembic_env.py, which keeps Alembic from dropping the ledger's tables.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from fastapi import FastAPI
from pydantic import BaseModel
from sqlalchemy import create_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

from redrive import Context, Redrive, Retry

engine = create_engine("sqlite:///shop.db")
jobs = Redrive()
jobs.bind(engine)


class Base(DeclarativeBase):
    """The shop's own tables."""


class Customer(Base):
    """A registered customer."""

    __tablename__ = "customer"
    id: Mapped[int] = mapped_column(primary_key=True)
    email: Mapped[str]


class SignUp(BaseModel):
    """The sign-up request body."""

    email: str


@asynccontextmanager
async def prepared(_: FastAPI) -> AsyncIterator[None]:
    """Create the ledger and the shop's tables if they do not exist."""
    jobs.init()
    Base.metadata.create_all(engine)
    yield


api = FastAPI(lifespan=prepared)


@api.post("/customers", status_code=201)
def sign_up(form: SignUp) -> dict[str, int]:
    """Create the customer and enqueue the welcome email in one transaction."""
    with Session(engine) as session, session.begin():
        customer = Customer(email=form.email)
        session.add(customer)
        session.flush()
        welcome.using(key=customer.id, connection=session).enqueue(form.email)
        return {"id": customer.id}


@jobs.task(timeout="30s")
def welcome(ctx: Context, email: str) -> None:
    """Email a customer. The mail server deduplicates by delivery ID."""
    if not send_mail(email, "Welcome", message_id=ctx.delivery_id):
        raise Retry(after="1m")  # the mail server is busy


def send_mail(to: str, subject: str, message_id: str) -> bool:
    """Simulate sending an email. False would mean that the server is busy."""
    print(f"{message_id}: {subject!r} to {to}", flush=True)
    return True

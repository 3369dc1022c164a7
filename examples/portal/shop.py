"""A shop whose customers manage their own webhooks. ``make portal`` runs it with sample data."""

from sqlalchemy import create_engine, text
from starlette.applications import Starlette
from starlette.routing import Mount

from redrive import Context, Redrive
from redrive.portal import Portal

DATABASE = "sqlite:///shop.db"
EVENTS = {
    "order.paid": {"description": "A buyer paid for an order.", "example": {"order": 1042, "cents": 4900}},
    "order.refunded": {"description": "An order was refunded in full.", "example": {"order": 1042}},
}
engine = create_engine(DATABASE)
app = Redrive(DATABASE, secret_keys="env:SHOP_SECRET_KEY", endpoint_template={"event_types": EVENTS, "notify": "email"})
site = Starlette(routes=[Mount("/webhooks", Portal(app, name="Shop", color="#0a7d55"))])


def pay(customer: str, cents: int) -> None:
    """Save an order and publish its event in one transaction."""
    with engine.begin() as db:
        order = db.scalar(text("INSERT INTO orders (cents) VALUES (:cents) RETURNING id"), {"cents": cents})
        app.publish("order.paid", {"order": order, "cents": cents}, event_id=order, tenant=customer, connection=db)


def portal_link(customer: str, user: str) -> str:
    """Return the path to which a signed-in user's "Webhooks" button redirects."""
    return app.endpoints(customer).portal_link("/webhooks", user=user)


@app.handler("email")
def email(ctx: Context, notice: dict[str, str]) -> None:
    """Tell a customer that an endpoint is failing, disabled or recovered."""
    print(f"Email to {notice['tenant']}: {notice['url']} is {notice['status']}", flush=True)

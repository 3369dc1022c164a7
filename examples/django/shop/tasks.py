"""The shop's background tasks."""

from redrive import Context, Retry
from redrive.contrib.django import app
from shop.models import Customer


@app.task(timeout="30s")
def welcome(ctx: Context, customer_id: int) -> None:
    """Email a customer. The mail server deduplicates by delivery ID."""
    customer = Customer.objects.get(pk=customer_id)
    if not send_mail(customer.email, "Welcome", message_id=ctx.delivery_id):
        raise Retry(after="1m")  # the mail server is busy
    customer.welcomed = True
    customer.save()


def send_mail(to: str, subject: str, message_id: str) -> bool:
    """Simulate sending an email. False would mean that the server is busy."""
    print(f"{message_id}: {subject!r} to {to}", flush=True)
    return True

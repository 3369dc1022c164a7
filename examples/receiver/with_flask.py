"""Receives webhooks with Flask and records each payment once, even if its webhook is delivered again.

pip install flask
export WEBHOOK_SECRET=whsec_...              # the sender's signing secret
flask --app with_flask run --port 8000       # the webhook URL is http://127.0.0.1:8000/hooks
"""

import os

from flask import Flask, Response, request
from sqlalchemy import Column, Integer, MetaData, String, Table, create_engine, insert

from redrive.receiver import DUPLICATE, Inbox, SignatureInvalid, verify

app = Flask(__name__)
engine = create_engine("sqlite:///payments.db")
payment = Table(
    "payment", MetaData(), Column("id", Integer, primary_key=True), Column("order", String), Column("cents", Integer)
)
inbox = Inbox()

with engine.begin() as connection:
    payment.create(connection, checkfirst=True)
    inbox.create(connection)


@app.post("/hooks")
def receive() -> Response:
    """Record a payment. On failure the message ID is rolled back too, so the sender's retry is processed."""
    try:
        message = verify(os.environ["WEBHOOK_SECRET"], request.headers, request.get_data())
    except SignatureInvalid as refused:
        return Response(str(refused), 401)
    with engine.begin() as connection:
        first = inbox.record_if_new(connection, message.id)
        if first:
            paid = message.json()
            connection.execute(insert(payment).values(order=paid["order"], cents=paid["total_cents"]))
    return Response(status=204, headers=None if first else DUPLICATE)

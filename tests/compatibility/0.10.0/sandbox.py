"""Run jobs in an eager sandbox, and interrupt them at their checkpoints. Print the results as JSON."""

import json

from shop import app, database, export, exported_pages, mail, sent_mail
from sqlalchemy.orm import Session

from redrive import Context
from redrive.testing import Sandbox

results = {"async": [], "transactional": []}


@app.task(name="scan", max_attempts=1)
async def scan(ctx: Context) -> None:
    results["async"].append(ctx.saved)
    if ctx.saved is None:
        await ctx.checkpoint_async({"cursor": "a"})


@app.task(name="copy", max_attempts=1)
def copy(ctx: Context) -> None:
    results["transactional"].append(ctx.saved)
    for row in range(ctx.saved or 0, 2):
        with database.begin() as db:
            ctx.checkpoint(row + 1, connection=db)


with Sandbox(app, eager=True), Session(database) as session:
    mail.using(delay="1h").enqueue("delayed@example.com")
    for end in (session.commit, session.rollback):
        mail.using(connection=session).enqueue(f"{end.__name__}@example.com")
        results[f"sent before {end.__name__}"] = len(sent_mail)
        end()

with Sandbox(app) as sandbox:
    export.using(tenant="acme").enqueue(2)
    scan.enqueue()
    copy.enqueue()
    sandbox.drain(interrupt=True)
print(json.dumps({**results, "pages": exported_pages, "mail": sent_mail}))

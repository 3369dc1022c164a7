"""Use the Flask extension's jobs, command and pages, and a sandbox with its session. Print the results as JSON."""

import json

from flask import Flask, g
from flask_sqlalchemy import SQLAlchemy
from shop import database

from redrive import Redrive
from redrive.contrib.flask import FlaskRedrive
from redrive.domain.actor import Actor, Role
from redrive.testing import Sandbox

jobs = Redrive()
extension = FlaskRedrive(jobs)
results = {"welcomed": []}


@jobs.task(name="welcome")
def welcome(name: str) -> None:
    results["welcomed"].append(g.setdefault("name", name))


web = Flask(__name__)
web.config["SQLALCHEMY_DATABASE_URI"] = database.url
db = SQLAlchemy(web)
extension.init_app(web)
web.register_blueprint(extension.console(resolve_actor=lambda request: Actor("ann", Role.VIEWER, "console")))
web.register_blueprint(extension.portal(name="Shop", resolve_tenant=lambda request: "acme", color_scheme="auto"))

with web.app_context(), Sandbox(jobs) as sandbox:
    for name, end in (("ada", db.session.commit), ("bob", db.session.rollback), ("eve", db.session.commit)):
        welcome.using(key=name, connection=db.session).enqueue(name)
        end()
        sandbox.drain()

with jobs:
    results["pages"] = [web.test_client().get(path).status_code for path in ("/redrive/", "/webhooks/")]
    results["command"] = json.loads(web.test_cli_runner().invoke(args="redrive ledger verify -o json").stdout)
print(json.dumps(results))

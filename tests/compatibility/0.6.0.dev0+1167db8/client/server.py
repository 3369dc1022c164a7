"""Serve the REST API, and a webhook receiver at /hook."""

import os

import uvicorn
from shop import app
from starlette.applications import Starlette
from starlette.responses import Response
from starlette.routing import Mount, Route

from redrive.api import Api

os.environ["SIGNING_SECRET"] = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
routes = [Route("/hook", lambda request: Response(status_code=204), methods=["POST"]), Mount("/", Api(app))]
uvicorn.run(Starlette(routes=routes), host="127.0.0.1", port=int(os.environ["PORT"]), log_level="error")

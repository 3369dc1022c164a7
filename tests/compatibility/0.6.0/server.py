"""Serve the REST API, the customer portal, and a receiver that saves the last webhook in ``request.json``."""

import json
from pathlib import Path

import uvicorn
from shop import PORT, app
from starlette.applications import Starlette
from starlette.responses import Response
from starlette.routing import Mount, Route

from redrive.api import Api
from redrive.portal import Portal


async def receive(request):
    Path("request.json").write_text(json.dumps([dict(request.headers), (await request.body()).decode()]))
    return Response(status_code=request.path_params["status"])


routes = [
    Route("/status/{status:int}", receive, methods=["POST"]),
    Mount("/webhooks", Portal(app, name="Shop", color="#0a7d55")),
    Mount("/", Api(app)),
]
uvicorn.run(Starlette(routes=routes), host="127.0.0.1", port=PORT, log_level="error")

"""Serve the REST API, and a receiver that saves the last webhook's version and body in ``request.json``."""

import json
from pathlib import Path

import uvicorn
from shop import PORT, app
from starlette.applications import Starlette
from starlette.responses import Response
from starlette.routing import Mount, Route

from redrive.api import Api


async def receive(request):
    Path("request.json").write_text(json.dumps([request.headers.get("Redrive-Event-Version"), await request.json()]))
    return Response()


routes = [Route("/hook", receive, methods=["POST"]), Mount("/", Api(app))]
uvicorn.run(Starlette(routes=routes), host="127.0.0.1", port=PORT, log_level="error")

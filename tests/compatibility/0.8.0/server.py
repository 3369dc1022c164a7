"""Serve the REST API, the customer portal, and a receiver that appends each webhook's body to ``requests.jsonl``."""

import uvicorn
from shop import PORT, app
from starlette.applications import Starlette
from starlette.responses import Response
from starlette.routing import Mount, Route

from redrive.api import Api
from redrive.portal import Portal


async def receive(request):
    body = await request.body()
    with open("requests.jsonl", "ab") as file:
        file.write(body + b"\n")
    return Response(status_code=request.path_params["status"])


routes = [
    Route("/status/{status:int}", receive, methods=["POST"]),
    Mount("/webhooks", Portal(app, name="Shop")),
    Mount("/", Api(app)),
]
uvicorn.run(Starlette(routes=routes), host="127.0.0.1", port=PORT, log_level="error")

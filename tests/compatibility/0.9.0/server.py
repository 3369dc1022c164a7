"""Serve the REST API, and a service that reports each job's payload as its outcome. An empty payload succeeds."""

import uvicorn
from shop import PORT, app
from starlette.applications import Starlette
from starlette.responses import JSONResponse
from starlette.routing import Mount, Route

from redrive.api import Api


async def run_job(request):
    outcome = (await request.json())["data"]
    return JSONResponse(outcome, status_code=500 if outcome else 200)


routes = [Route("/jobs", run_job, methods=["POST"]), Mount("/", Api(app))]
uvicorn.run(Starlette(routes=routes), host="127.0.0.1", port=PORT, log_level="error")

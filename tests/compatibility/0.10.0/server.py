"""Serve the REST API, a service that responds with the status in a job's payload, and one that responds with a page."""

import uvicorn
from shop import PORT, app
from starlette.applications import Starlette
from starlette.responses import HTMLResponse, JSONResponse, Response
from starlette.routing import Mount, Route

from redrive.api import Api


async def run_job(request):
    payload = (await request.json())["data"]
    if float(request.headers["Redrive-Timeout"]) != 30:
        return JSONResponse({"outcome": "permanent"}, status_code=500)
    return Response(status_code=payload.get("status", 204))


async def render_page(request):
    return HTMLResponse("<!doctype html><html><body>Rendered</body></html>")


routes = [
    Route("/jobs", run_job, methods=["POST"]),
    Route("/pages", render_page, methods=["POST"]),
    Mount("/", Api(app)),
]
uvicorn.run(Starlette(routes=routes), host="127.0.0.1", port=PORT, log_level="error")

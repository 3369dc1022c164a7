"""Call the REST API and print the responses as one JSON document."""

import json

from shop import app, database
from starlette.testclient import TestClient

from redrive.api import Api

with database.connect() as db:
    token = db.exec_driver_sql("SELECT secret FROM api_token WHERE name = 'admin'").scalar()
client = TestClient(Api(app), "http://127.0.0.1/api/v1", headers={"Authorization": f"Bearer {token}"})
paths = ("deliveries?tenant=other", "redrives?limit=1", "redrives/rules", "schedules", "sweeps", "destinations/missing")
responses = {path: client.get(path) for path in paths}
print(json.dumps({path: [response.status_code, response.json()] for path, response in responses.items()}))

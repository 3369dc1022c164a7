"""The REST API, as an ASGI application. Requires the ``redrive[console]`` extra.

``Api(app)`` serves ``/api/v1`` and authenticates requests with tokens from ``app.tokens``. See ``docs/openapi.json``
for the reference.
"""

from redrive.api.application import Api as Api

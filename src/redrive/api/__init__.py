"""The REST API: what the command line does, over the same use-cases, as an ASGI application::

    Api(app)  # answers below /api/v1, for whoever has a token of app.tokens

``docs/openapi.json`` describes it, and docs/api.md says how to use it. It needs the extra ``redrive[console]``.
"""

from redrive.api.application import Api as Api

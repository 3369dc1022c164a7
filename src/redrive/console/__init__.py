"""The operator console, an ASGI application that runs on its own or mounted in another application::

    api.mount("/redrive", Console(app))

Requires the ``redrive[console]`` extra.
"""

from redrive.console.application import Console as Console

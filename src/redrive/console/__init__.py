"""The operator console: pages over the use-cases, as an ASGI application that stands alone or is mounted in another::

    api.mount("/redrive", Console(app))

It needs the extra ``redrive[console]``.
"""

from redrive.console.application import Console as Console

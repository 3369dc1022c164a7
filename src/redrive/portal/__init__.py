"""The portal in which customers manage their webhooks, an ASGI application that mounts at any path::

    api.mount("/webhooks", Portal(app, name="Shop", resolve_tenant=current_customer))

Requires the ``redrive[console]`` extra.
"""

from redrive.portal.application import Portal as Portal

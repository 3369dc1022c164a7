"""Runs commands over the REST API when the ledger URL is an HTTP URL."""

import os
from collections.abc import Mapping

from redrive.client import Client
from redrive.domain.actor import Actor
from redrive.errors import ConfigError
from redrive.jobs.producer.rejections import RejectionCounter
from redrive.worker.jobs import JobHandler
lazy from redrive.config.settings import Settings


class RemoteApp(Client):
    """An API client that stands in for the application. It has no handlers, which live on the server."""

    def __init__(self, settings: Settings, actor: Actor | None = None) -> None:
        token = os.environ.get("REDRIVE_TOKEN", "").strip()
        if not token:
            hint = "create one on a host with database access: redrive token create --role ROLE"
            raise ConfigError("REDRIVE_TOKEN must be set to an API token", param="token", hint=hint)
        # The proxy in a file for another ledger URL belongs to the workers' network, which this host may not reach.
        uses_proxy = settings.origin("proxy") in ("env REDRIVE_PROXY", settings.origin("ledger"))
        super().__init__(settings.ledger, token, proxy=settings.proxy if uses_proxy else None)
        # Send an explicit choice of the tenant "default", or the server would use the token's own tenant instead.
        if actor is not None and actor.selected_tenant == "default":
            self._http = self._http.acting_as(actor)
        self.max_payload_bytes = settings.max_payload
        self._rejections = RejectionCounter()
        self._handlers: Mapping[str, JobHandler] = {}

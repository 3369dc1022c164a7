"""An HTTP/1.1 client that reports whether a failed request may have reached the server.

::

    sender = Sender()
    template = RequestTemplate(endpoint, b"/hooks", [b"Content-Type"], [], Timeouts())
    result = await sender.send(template.request([b"application/json"], body))

The result is a :class:`~redrive.webhooks.observation.Response` if a complete response head (status line and headers)
arrived, and otherwise a :class:`~redrive.webhooks.observation.TransportFailure`. ``failure.sent`` is False only if
writing the request never started.

``request`` defines the inputs. ``dial`` opens connections using ``resolver``, ``proxy``, ``tls`` and ``handshake``.
``protocol`` runs one exchange, over ``tls_transport`` for HTTPS. ``pool`` allocates connections and reuses them as
``idle_timeouts`` and ``tcp_keepalive`` allow. ``sender`` combines them.
"""

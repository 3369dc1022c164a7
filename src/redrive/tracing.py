"""OpenTelemetry spans for enqueues, attempts and webhook requests.

A delivery's trace ID is its delivery ID, so any worker can continue the trace without stored context. A replay starts a
new trace linked to the original. The enqueuing caller's trace is linked in both directions.

Tracing is off, and OpenTelemetry is not imported, until :func:`enable` is called or the process runs under
``opentelemetry-instrument``. Spans never contain payloads, URL paths, headers or exception messages.

Attributes follow https://opentelemetry.io/docs/specs/semconv/messaging/ (in development).
"""

from collections.abc import Awaitable, Iterable
from contextvars import ContextVar
from typing import Any, Final

lazy from opentelemetry import context, trace
lazy from opentelemetry.context import Context
lazy from opentelemetry.trace import Link, Span, StatusCode, Tracer, TracerProvider

import redrive
from redrive.domain.delivery import AcceptResult, EnqueueResult, Lease
from redrive.domain.identity import replay_id, to_text
from redrive.domain.outcome import SUCCESS, Flag, Outcome
from redrive.errors import ConfigError

HEADER: Final = b"Traceparent"
"""The W3C Trace Context request header, which lets the receiver's spans join the trace."""
_identity: ContextVar[bytes | None] = ContextVar("redrive_trace", default=None)
active: Tracing | None = None
"""This process's tracing instance, or None if tracing is off."""


def enable(tracer_provider: TracerProvider | None = None) -> None:
    """Enable tracing. Call this before starting a worker.

    Args:
        tracer_provider: Provider to use. Defaults to the global provider.

    Raises:
        ConfigError: OpenTelemetry is not installed.
    """
    global active
    try:
        import opentelemetry.trace  # noqa: F401
    except ImportError:
        raise ConfigError("OpenTelemetry is not installed", hint="pip install 'redrive[otel]'") from None
    active = Tracing(tracer_provider)


def disable() -> None:
    """Disable tracing in this process."""
    global active
    active = None


class Instrumentor:
    """Entry point for ``opentelemetry-instrument``."""

    def instrument(self, *, tracer_provider: TracerProvider | None = None, **_: Any) -> None:
        """Enable tracing. See :func:`enable`."""
        enable(tracer_provider)

    def uninstrument(self, **_: Any) -> None:
        """Disable tracing."""
        disable()


class Tracing:
    """Creates the spans of one process."""

    def __init__(self, provider: TracerProvider | None) -> None:
        self._provider = provider
        self._cached_tracer: Tracer | None = None

    @property
    def _tracer(self) -> Tracer:
        """A dedicated tracer with a custom ID generator. Created lazily, since the provider may be set later."""
        if self._cached_tracer is not None:
            return self._cached_tracer
        tracer: Any = trace.get_tracer("redrive", redrive.__version__, self._provider)
        if hasattr(tracer, "id_generator"):  # only SDK tracers have one
            tracer.id_generator = _IdGenerator(tracer.id_generator)
            self._cached_tracer = tracer
        return tracer  # type: ignore[no-any-return]

    def accepted(self, made: Iterable[tuple[str, EnqueueResult]], begun_ns: int) -> None:
        """Emit a ``send`` span for each new delivery, named after its event type or handler."""
        caller_span = trace.get_current_span()
        links = [trace.Link(caller_span.get_span_context())] if caller_span.get_span_context().is_valid else []
        for name, result in made:
            if result.decided is AcceptResult.CREATED:
                attributes = _messaging_attributes("send", result.delivery_id, name)
                send_span = self._emit_root_span(result.delivery_id, f"send {name}", attributes, links, begun_ns)
                caller_span.add_link(send_span.get_span_context())

    def replayed(self, replays: Iterable[tuple[bytes, int] | tuple[bytes, int, str]]) -> None:
        """Emit a span for each replayed (delivery ID, generation, optional handler), linked to its original trace."""
        for replay in replays:
            delivery_id, generation = replay[:2]
            handler = replay[2] if len(replay) == 3 else ""
            original_link = trace.Link(trace.get_current_span(self._root_context(delivery_id)).get_span_context())
            attributes = {**_messaging_attributes("send", delivery_id, handler), "redrive.generation": generation}
            self._emit_root_span(replay_id(delivery_id, generation), "replay", attributes, [original_link])

    async def process(self, lease: Lease, work: Awaitable[Outcome | None]) -> Outcome | None:
        """Await an attempt inside a ``process`` span, which becomes the parent of the handler's spans."""
        root_identity = replay_id(lease.delivery_id, lease.generation) if lease.generation else lease.delivery_id
        attributes = _messaging_attributes("process", lease.delivery_id, lease.handler)
        attributes |= {
            "redrive.tenant": lease.tenant,
            "redrive.destination": lease.destination,
            "redrive.generation": lease.generation,
            "redrive.attempt": lease.attempt,
        }
        span = self._tracer.start_span(
            f"process {lease.handler}",
            self._root_context(root_identity),
            trace.SpanKind.CONSUMER,
            attributes,
        )
        with trace.use_span(span, end_on_exit=True, record_exception=False, set_status_on_exception=False):
            outcome = await work
            _record_outcome(span, outcome)
            return outcome

    def call(self, address: str, port: int) -> RequestSpan:
        """Start the span for an outgoing HTTP request."""
        attributes: dict[str, Any] = {"http.request.method": "POST", "server.address": address, "server.port": port}
        return RequestSpan(self._tracer.start_span("POST", kind=trace.SpanKind.CLIENT, attributes=attributes))

    def _emit_root_span(
        self, identity: bytes, name: str, attributes: dict[str, Any], links: list[Link], started_ns: int | None = None
    ) -> Span:
        """Emit a trace's root span, ending now. Its IDs are derived from ``identity``, a delivery ID or replay ID."""
        token = _identity.set(identity)
        try:
            span = self._tracer.start_span(
                name, context.Context(), trace.SpanKind.PRODUCER, attributes, links, start_time=started_ns
            )
        finally:
            _identity.reset(token)
        span.end()
        return span

    def _root_context(self, identity: bytes) -> Context:
        """Reconstruct the context and sampling decision of a root span, which another process may have created."""
        trace_id, flags = _trace_id_of(identity), trace.TraceFlags(trace.TraceFlags.SAMPLED)
        sampler = getattr(self._tracer, "sampler", None)
        if sampler is not None:
            sampling_result = sampler.should_sample(context.Context(), trace_id, "send", trace.SpanKind.PRODUCER)
            flags = trace.TraceFlags(int(sampling_result.decision.is_sampled()))
        parent = trace.SpanContext(trace_id, _span_id_of(identity), True, flags)
        return trace.set_span_in_context(trace.NonRecordingSpan(parent), context.Context())


class RequestSpan:
    """The tracing span of one outgoing HTTP request."""

    def __init__(self, span: Span) -> None:
        self._span = span
        context = span.get_span_context()
        self.header = b"00-%032x-%016x-%02x" % (context.trace_id, context.span_id, context.trace_flags & 1)
        """The value of the W3C ``Traceparent`` request header, which lets the receiver join the trace."""

    def end(self, outcome: Outcome | None) -> None:
        """End the span with the request's outcome. If it is None, nothing was sent and the span is dropped."""
        if outcome is None:
            return
        if outcome.status is not None:
            self._span.set_attribute("http.response.status_code", outcome.status)
        _record_outcome(self._span, outcome)
        self._span.end()


class _IdGenerator:
    """Wraps the SDK's ID generator to derive the IDs of root spans from delivery and replay IDs."""

    def __init__(self, fallback: Any) -> None:
        self._fallback = fallback

    def __getattr__(self, name: str) -> Any:
        return getattr(self._fallback, name)

    def generate_trace_id(self) -> int:
        """Derive the ID from the delivery or replay whose root span is starting, or else use the SDK's generator."""
        identity = _identity.get()
        return int(self._fallback.generate_trace_id()) if identity is None else _trace_id_of(identity)

    def generate_span_id(self) -> int:
        """Derive the ID from the delivery or replay whose root span is starting, or else use the SDK's generator."""
        identity = _identity.get()
        return int(self._fallback.generate_span_id()) if identity is None else _span_id_of(identity)


def _trace_id_of(identity: bytes) -> int:
    """Use a delivery ID or replay ID as a trace ID, so that any process can continue the trace."""
    return int.from_bytes(identity)


def _span_id_of(identity: bytes) -> int:
    """Derive a root span's ID from a delivery ID or replay ID. Zero is not a valid span ID."""
    return int.from_bytes(identity[:8]) or 1


def _messaging_attributes(operation: str, delivery_id: bytes, destination: str) -> dict[str, Any]:
    return {
        "messaging.system": "redrive",
        "messaging.operation.type": operation,
        "messaging.operation.name": operation,
        "messaging.destination.name": destination,
        "messaging.message.id": to_text("dlv", delivery_id),
    }


def _record_outcome(span: Span, outcome: Outcome | None) -> None:
    """Record an outcome in the span's attributes and status."""
    if outcome is None:
        return
    span.set_attributes({"redrive.outcome": str(outcome.kind), "redrive.category": str(outcome.category)})
    if outcome.kind not in SUCCESS and Flag.SNOOZED not in outcome.flags:
        span.set_attribute("error.type", str(outcome.category))
        span.set_status(StatusCode.ERROR)

"""OpenTelemetry: one trace from what was published to the receiver's request, and another for what came back."""

import sys
from collections.abc import Callable, Iterator
from importlib.metadata import entry_points
from pathlib import Path
from typing import Any

import pytest
from opentelemetry.sdk.trace import ReadableSpan, TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from opentelemetry.sdk.trace.sampling import ParentBased, TraceIdRatioBased
from opentelemetry.trace import SpanKind, StatusCode
from tests.support.cli_rig import LOCAL, SECRET, Receiver, ok, receiver, run

from redrive import Redrive, Retry, tracing
from redrive.domain.identity import from_text
from redrive.errors import ConfigError

Spans = Callable[[], list[ReadableSpan]]


@pytest.fixture
def provider() -> Iterator[TracerProvider]:
    tracer_provider = TracerProvider(shutdown_on_exit=False)
    yield tracer_provider
    tracing.disable()
    tracer_provider.shutdown()


@pytest.fixture
def spans(provider: TracerProvider) -> Spans:
    """The spans that have ended since it was asked last, in the order of their beginning."""
    exporter = InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    tracing.enable(provider)

    def ended() -> list[ReadableSpan]:
        finished_spans = sorted(exporter.get_finished_spans(), key=lambda span: span.start_time or 0)
        exporter.clear()
        return finished_spans

    return ended


@pytest.fixture
def endpoint(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Receiver]:
    """A receiver that a ledger in this folder has as a destination."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOOK_SECRET", SECRET)
    with receiver() as state:
        Path("redrive.toml").write_text(LOCAL.format(port=state.port))
        ok("init")
        where = ("shop", state.url("/hooks"), "--allow-http", "--secret", "env:HOOK_SECRET", "--max-attempts", "1")
        ok("destination", "add", *where)
        yield state


def trace_of(delivery: str) -> int:
    return int.from_bytes(from_text("dlv", delivery))


def attributes_of(span: ReadableSpan) -> dict[str, Any]:
    return dict(span.attributes or {})


@pytest.mark.slow
@pytest.mark.promise("traces-from-publish-to-request")
def test_one_trace_goes_from_the_publish_to_the_receivers_request(
    endpoint: Receiver, spans: Spans, provider: TracerProvider
) -> None:
    with provider.get_tracer("shop").start_as_current_span("checkout") as caller, Redrive() as app:
        (delivery,) = app.publish("order.paid", {"n": 1}, event_id="A-1").deliveries
        app.publish("order.paid", {"n": 1}, event_id="A-1")  # a duplicate is nothing new
    ok("up", "--until-idle")
    checkout, send, process, post = spans()
    assert [span.name for span in (checkout, send, process, post)] == [
        "checkout",
        "send order.paid",
        "process webhook",
        "POST",
    ]
    assert [span.kind for span in (send, process, post)] == [SpanKind.PRODUCER, SpanKind.CONSUMER, SpanKind.CLIENT]
    assert {span.context.trace_id for span in (send, process, post)} == {trace_of(delivery)}
    assert send.parent is None
    assert [attributes_of(span)["messaging.destination.name"] for span in (send, process)] == ["order.paid", "webhook"]
    assert (process.parent.span_id, post.parent.span_id) == (send.context.span_id, process.context.span_id)
    ((_, headers, _),) = endpoint.seen
    assert headers["traceparent"] == f"00-{trace_of(delivery):032x}-{post.context.span_id:016x}-01"
    assert [link.context.trace_id for link in send.links] == [caller.get_span_context().trace_id]
    assert [link.context for link in checkout.links] == [send.context]
    assert attributes_of(process)["messaging.message.id"] == delivery
    assert attributes_of(post)["http.response.status_code"] == 200


@pytest.mark.slow
@pytest.mark.promise("traces-link-replays")
def test_replay_starts_a_new_trace_linked_to_the_first(endpoint: Receiver, spans: Spans) -> None:
    endpoint.answers["/hooks"] = 500
    delivery = ok("publish", "order.paid", "{}", "--event-id", "A-1", "-o", "json").json["deliveries"][0]
    ok("up", "--until-idle")
    first, failed, post = spans()
    assert failed.status.status_code is post.status.status_code is StatusCode.ERROR
    assert attributes_of(post)["error.type"] == "http_5xx"
    endpoint.answers.clear()
    assert run("replay", delivery, "--reason", "mended", "--yes", "--wait", "0s").code in (0, 8)
    ok("up", "--until-idle")
    replay_span, process, post = spans()
    assert replay_span.name == "replay"
    assert attributes_of(replay_span)["messaging.destination.name"] == "webhook"
    assert replay_span.parent is None
    assert [link.context.span_id for link in replay_span.links] == [first.context.span_id]
    assert len({span.context.trace_id for span in (replay_span, process, post)} - {first.context.trace_id}) == 1
    assert process.parent.span_id == replay_span.context.span_id
    assert attributes_of(process)["redrive.generation"] == 1


@pytest.mark.slow
@pytest.mark.promise("traces-from-publish-to-request")
def test_worker_traces_only_the_deliveries_that_were_sampled_at_publish(
    endpoint: Receiver, spans: Spans, provider: TracerProvider
) -> None:
    provider.sampler = ParentBased(TraceIdRatioBased(0.5))
    tracing.enable(provider)
    for number in range(20):
        ok("publish", "order.paid", "{}", "--event-id", str(number))
    sent = {span.context.trace_id for span in spans()}
    assert 0 < len(sent) < 20
    tracing.enable(provider)  # as another process
    ok("up", "--until-idle")
    assert {span.context.trace_id for span in spans()} == sent
    flags = [headers["traceparent"][-2:] for _, headers, _ in endpoint.seen]
    assert (flags.count("01"), len(flags)) == (len(sent), 20)


@pytest.mark.slow
@pytest.mark.promise("traces-from-publish-to-request")
def test_a_handlers_own_spans_are_inside_its_attempt(
    tmp_path: Path, spans: Spans, provider: TracerProvider, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    with Redrive() as app:
        app.init()

        @app.handler("mail")
        def mail(ctx: Any, payload: int) -> None:
            provider.get_tracer("shop").start_span("smtp").end()
            if ctx.attempt == 1:
                raise Retry(after=0)

        app.enqueue("mail", 1, key=1)
        app.run(until_idle=True)
    send, *attempts = spans()
    assert [span.name for span in attempts] == ["process mail", "smtp"] * 2
    assert {span.context.trace_id for span in attempts} == {send.context.trace_id}
    assert [span.parent.span_id for span in attempts[1::2]] == [span.context.span_id for span in attempts[::2]]


@pytest.mark.promise("traces-are-an-extra")
def test_missing_opentelemetry_error_says_what_to_install(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "opentelemetry.trace", None)
    with pytest.raises(ConfigError) as raised:
        tracing.enable()
    assert raised.value.hint == "pip install 'redrive[otel]'"
    assert tracing.active is None


@pytest.mark.promise("traces-are-an-extra")
def test_opentelemetry_instrumentor_entry_point_enables_tracing(provider: TracerProvider) -> None:
    (entry_point,) = entry_points(group="opentelemetry_instrumentor", name="redrive")
    entry_point.load()().instrument(skip_dep_check=True)
    assert tracing.active is not None
    entry_point.load()().uninstrument()
    assert tracing.active is None

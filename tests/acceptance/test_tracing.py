"""OpenTelemetry: one trace from what was published to the receiver's request, and another for what came back."""

from __future__ import annotations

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
from tests.acceptance.cli_rig import LOCAL, SECRET, Receiver, ok, receiver, run

from redrive import Redrive, Retry, tracing
from redrive.domain.identity import from_text
from redrive.errors import ConfigError

Spans = Callable[[], list[ReadableSpan]]


@pytest.fixture
def provider() -> Iterator[TracerProvider]:
    made = TracerProvider(shutdown_on_exit=False)
    yield made
    tracing.disable()
    made.shutdown()


@pytest.fixture
def spans(provider: TracerProvider) -> Spans:
    """The spans that have ended since it was asked last, in the order of their beginning."""
    kept = InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(kept))
    tracing.enable(provider)

    def ended() -> list[ReadableSpan]:
        found = sorted(kept.get_finished_spans(), key=lambda span: span.start_time or 0)
        kept.clear()
        return found

    return ended


@pytest.fixture
def far(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Receiver]:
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


def said(span: ReadableSpan) -> dict[str, Any]:
    return dict(span.attributes or {})


@pytest.mark.promise("traces-from-publish-to-request")
def test_one_trace_goes_from_the_publish_to_the_receivers_request(
    far: Receiver, spans: Spans, provider: TracerProvider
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
    assert [said(span)["messaging.destination.name"] for span in (send, process)] == ["order.paid", "webhook"]
    assert (process.parent.span_id, post.parent.span_id) == (send.context.span_id, process.context.span_id)
    ((_, headers, _),) = far.seen
    assert headers["traceparent"] == f"00-{trace_of(delivery):032x}-{post.context.span_id:016x}-01"
    assert [link.context.trace_id for link in send.links] == [caller.get_span_context().trace_id]
    assert [link.context for link in checkout.links] == [send.context]
    assert said(process)["messaging.message.id"] == delivery
    assert said(post)["http.response.status_code"] == 200


@pytest.mark.promise("traces-link-replays")
def test_what_comes_back_has_a_trace_of_its_own_linked_to_the_first(far: Receiver, spans: Spans) -> None:
    far.answers["/hooks"] = 500
    delivery = ok("publish", "order.paid", "{}", "--event-id", "A-1", "-o", "json").json["deliveries"][0]
    ok("up", "--until-idle")
    first, failed, post = spans()
    assert failed.status.status_code is post.status.status_code is StatusCode.ERROR
    assert said(post)["error.type"] == "http_5xx"
    far.answers.clear()
    assert run("replay", delivery, "--reason", "mended", "--yes", "--wait", "0s").code in (0, 8)
    ok("up", "--until-idle")
    back, process, post = spans()
    assert back.name == "replay"
    assert said(back)["messaging.destination.name"] == "webhook"
    assert back.parent is None
    assert [link.context.span_id for link in back.links] == [first.context.span_id]
    assert len({span.context.trace_id for span in (back, process, post)} - {first.context.trace_id}) == 1
    assert process.parent.span_id == back.context.span_id
    assert said(process)["redrive.generation"] == 1


@pytest.mark.promise("traces-from-publish-to-request")
def test_every_worker_samples_the_same_deliveries(far: Receiver, spans: Spans, provider: TracerProvider) -> None:
    provider.sampler = ParentBased(TraceIdRatioBased(0.5))
    tracing.enable(provider)
    for number in range(20):
        ok("publish", "order.paid", "{}", "--event-id", str(number))
    sent = {span.context.trace_id for span in spans()}
    assert 0 < len(sent) < 20
    tracing.enable(provider)  # as another process
    ok("up", "--until-idle")
    assert {span.context.trace_id for span in spans()} == sent
    flags = [headers["traceparent"][-2:] for _, headers, _ in far.seen]
    assert (flags.count("01"), len(flags)) == (len(sent), 20)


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
def test_without_opentelemetry_it_says_what_to_install(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "opentelemetry.trace", None)
    with pytest.raises(ConfigError) as raised:
        tracing.enable()
    assert raised.value.hint == "pip install 'redrive[otel]'"
    assert tracing.active is None


@pytest.mark.promise("traces-are-an-extra")
def test_opentelemetry_instrument_finds_it(provider: TracerProvider) -> None:
    (found,) = entry_points(group="opentelemetry_instrumentor", name="redrive")
    found.load()().instrument(skip_dep_check=True)
    assert tracing.active is not None
    found.load()().uninstrument()
    assert tracing.active is None

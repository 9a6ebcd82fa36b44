"""The log and the spans."""

import logging
import socket
import threading

import pytest

import coordd
from support import PATIENCE, assert_ends_quietly, needs, until


def test_retries_failovers_and_losses_are_logged(coordd_endpoints, operator, name, caplog):
    caplog.set_level(logging.DEBUG, "coordd")
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        down = f"127.0.0.1:{unused.getsockname()[1]}"
        with coordd.Client([down, coordd_endpoints], cluster="") as client:
            client._runner.link().nodes.discovered = True  # a survey would avoid the first node
            client.lock(name).acquire()
            client.lock(f"{name}/until the close").acquire()
            operator.take_away(client, "lock", name)
    until(lambda: f"{name} was lost" in caplog.text)
    events = [record.coordd for record in caplog.records]
    assert [event["event"] for event in events if event.get("node") == down][:2] == ["failover", "retry"]
    assert [event["object"] for event in events if name in event.get("object", "")] == [f"lock {name}"]


def test_a_stalled_log_delays_nothing(client, operator, name, monkeypatch):
    stalled, proceed, handler = threading.Event(), threading.Event(), logging.Handler()
    handler.emit = lambda _: stalled.set() or proceed.wait()
    monkeypatch.setattr(logging.getLogger("coordd"), "handlers", [handler])
    monkeypatch.setattr(logging.getLogger("coordd"), "propagate", False)
    try:
        for _ in range(2):
            with pytest.raises(coordd.HoldLost), client.lock(name):
                operator.take_away(client, "lock", name)
            assert stalled.wait(PATIENCE)
    finally:
        proceed.set()


def test_the_span_of_a_wait_links_to_that_of_the_holder(start, operator, name):
    needs("opentelemetry")
    program = start("""
        from opentelemetry import trace
        from opentelemetry.sdk.trace import TracerProvider, export
        from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
        provider, exporter = TracerProvider(), InMemorySpanExporter()
        provider.add_span_processor(export.SimpleSpanProcessor(exporter))
        trace.set_tracer_provider(provider)

        async def wait():
            async with aclient.lock(name):
                pass

        waiter = threading.Thread(target=asyncio.run, args=[wait()])
        with client.lock(name) as hold:
            client.queue(name).put("traced")
            waiter.start()
            sys.stdin.read()
        client.queue(name).put("in no trace")
        waiter.join()

        spans = sorted(exporter.get_finished_spans(), key=lambda span: span.start_time)
        held, acquired, send, waiting, waited = spans
        assert [span.name for span in spans] == [f"coord.{verb}" for verb in "hold acquire send hold acquire".split()]
        assert dict(held.attributes) == {
            "coord.kind": "lock", "coord.name": name, "coord.mode": "exclusive", "coord.token": hold.token}
        assert acquired.parent == send.parent == held.context and waited.parent == waiting.context
        assert [link.context.span_id for link in waited.links] == [held.context.span_id]
    """)
    operator.await_waiters("lock", name)
    assert_ends_quietly(program)

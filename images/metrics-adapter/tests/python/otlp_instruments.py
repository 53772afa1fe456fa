"""Sends each type of instrument and one span over OTLP, and prints the samples of the SDK's Prometheus exporter."""

import importlib
import json
import os

from opentelemetry.exporter.prometheus import PrometheusMetricReader
from opentelemetry.metrics import Observation
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import PeriodicExportingMetricReader
from opentelemetry.sdk.metrics.view import ExponentialBucketHistogramAggregation, View
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from prometheus_client import REGISTRY

package = "opentelemetry.exporter.otlp.proto." + os.environ["OTEL_EXPORTER_OTLP_PROTOCOL"].split("/")[0]
exporter = importlib.import_module(package + ".metric_exporter").OTLPMetricExporter()
provider = MeterProvider(
    metric_readers=[PrometheusMetricReader(), PeriodicExportingMetricReader(exporter)],
    views=[View(instrument_name="exponential", aggregation=ExponentialBucketHistogramAggregation())],
)
meter = provider.get_meter("shop.cart", "1.2", "https://example.com/schema", {"team": "sales"})

attributes = {"http.route": '/a "b"', "code": 200, "ratio": 0.5, "cached": True, "size": "größe"}
meter.create_counter("shop.orders", unit="{order}", description="Orders").add(3, attributes)
meter.create_counter("shop.sent", unit="By").add(1024)
meter.create_counter("shop.busy_seconds_total", unit="s").add(1.25)
meter.create_up_down_counter("shop.open-carts").add(-2)
meter.create_gauge("shop.temperature", unit="Cel").set(21.5)
meter.create_gauge("shop.load", unit="1").set(0.75)
meter.create_observable_gauge("shop.speed", [lambda _: [Observation(7)]], unit="m/s")
meter.create_observable_counter("shop.cpu.time", [lambda _: [Observation(9.5, {"state": "user"})]], unit="s")
wait = meter.create_histogram("shop.wait", unit="ms")
exponential = meter.create_histogram("exponential")
for value in (0, 7, 20000):
    wait.record(value, {"queue": "mail"})

print(json.dumps([sample[:3] for family in REGISTRY.collect() for sample in family.samples]))
for value in (0, 7, 20000):
    exponential.record(value)
provider.shutdown()

traces = TracerProvider()
traces.add_span_processor(SimpleSpanProcessor(importlib.import_module(package + ".trace_exporter").OTLPSpanExporter()))
traces.get_tracer("shop").start_span("order").end()

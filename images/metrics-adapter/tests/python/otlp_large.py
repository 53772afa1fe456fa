"""Sends ten requests of 3 MB at once on one gRPC channel. Each counts one order."""

import sys

import grpc
from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2 import ExportMetricsServiceRequest
from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2_grpc import MetricsServiceStub

service = MetricsServiceStub(grpc.insecure_channel(sys.argv[1]))
calls = []
for number in range(10):
    request = ExportMetricsServiceRequest()
    metric = request.resource_metrics.add().scope_metrics.add().metrics.add(name="orders", description="x" * 3_000_000)
    metric.sum.is_monotonic = True
    metric.sum.aggregation_temporality = 1
    metric.sum.data_points.add(as_int=1, time_unix_nano=number + 1)
    calls.append(service.Export.future(request))
for call in calls:
    call.result()

"""A WSGI application that counts each request as an order."""

from opentelemetry import metrics

meter = metrics.get_meter("shop")
orders = meter.create_counter("orders")
order_value = meter.create_histogram("order.value")


def application(_environ, start_response):
    orders.add(1, {"country": "eu"})
    order_value.record(12.5)
    start_response("200 OK", [("Content-Length", "2")])
    return [b"ok"]

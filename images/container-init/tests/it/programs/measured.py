"""Serves each kind of metric with Prometheus' client library, on the port in its first argument."""

import signal
import sys

from prometheus_client import Counter, Enum, Gauge, Histogram, Info, Summary, start_http_server

Counter("shop_orders", "Orders", ["item"]).labels('a "b" } \\ é\n').inc(3)
Gauge("shop_balance", 'Balance in "euros" \\ with\ntwo lines').set(-1.5)
Histogram("shop_order_seconds", "Time for an order").observe(0.3)
Summary("shop_order_bytes", "Size of an order").observe(512)
Info("shop_release", "Release").info({"name": "first"})
Enum("shop_door", "State of the door", states=["open", "closed"])

start_http_server(int(sys.argv[1]), addr="127.0.0.1")
signal.pause()

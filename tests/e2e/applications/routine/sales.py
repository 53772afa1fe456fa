"""Counts each sale twice: with the statsd package, and on the /metrics endpoint of prometheus_client."""

import base64
import sys
import threading
from http.server import ThreadingHTTPServer

import statsd
from journal import HOST, repeat, setting
from prometheus_client import Counter, Gauge, MetricsHandler

pushed = statsd.StatsClient(sys.argv[1] if sys.argv[1:] else "metrics", 8125)
pulled = Counter("pulled_sales", "Sales", ["host"]).labels(HOST)
stock = Gauge("stock", "Items in stock", ["product"])
product_count = 0


class Handler(MetricsHandler):
    def do_GET(self) -> None:
        login = setting("login")
        if login and self.headers["Authorization"] != "Basic " + base64.b64encode(login.encode()).decode():
            self.send_error(401)
        else:
            super().do_GET()


def sell(number: int) -> int:
    global product_count
    while product_count < int(setting("size", "1")):
        product_count += 1
        stock.labels(product_count).set(product_count)
    pushed.incr("pushed_sales")
    pulled.inc()
    return number


threading.Thread(target=ThreadingHTTPServer(("", 8000), Handler).serve_forever, daemon=True).start()
repeat(sell)

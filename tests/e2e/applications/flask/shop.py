"""A shop that uses Redis, statsd and a log file with the defaults of their clients."""

import logging

import flask
import redis
import statsd

logging.basicConfig(filename="/logs/shop.log", level=logging.INFO, format="%(message)s")
metrics = statsd.StatsClient()
database = redis.Redis()
database.setnx("orders", 0)
app = flask.Flask(__name__)


@app.post("/order")
def order() -> str:
    number = database.incr("orders")
    metrics.incr("orders")
    logging.info("order %s", number)
    return str(number)


app.run(host="0.0.0.0", port=8000)

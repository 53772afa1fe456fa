# yaml-language-server: $schema=../../schemas/jmx-rules.schema.json
# Turns the JMX beans of the shop into metrics. The file has the format of jmx_exporter.
hostPort: 127.0.0.1:9010
# The metrics jvm_* and process_* need no rules: see docs/metrics-adapter/reference.md.
includeObjectNames: ["shop:*"]
rules:
  # With attrNameSnakeCase, the attribute `Placed` is matched as `placed`.
  - pattern: shop<type=Orders, region=(.+)><>(placed|refused)
    attrNameSnakeCase: true
    name: shop_orders_$2_total
    type: COUNTER
    help: Orders that were placed or refused.
    labels: {region: "$1"}

  # `Handling` is a composite value. `millis` is one of its fields.
  - pattern: shop<type=Orders, region=(.+)><Handling>millis
    name: shop_handling_seconds_total
    type: COUNTER
    help: Time spent on placed orders, in seconds.
    valueFactor: 0.001
    labels: {region: "$1"}

  # `Levels` is a table. The key of each row can be matched like a property of the bean.
  - pattern: shop<type=Stock, key=(.+)><>Levels
    name: shop_stock
    type: GAUGE
    help: Number of items in stock.
    labels: {good: "$1"}

  # `State` is a string. Metric values are numbers, so the string becomes a label.
  - pattern: "shop<type=Stock><>State: (.+)"
    name: shop_state
    type: GAUGE
    help: Always 1. The label says whether the shop is open.
    value: "1"
    labels: {state: "$1"}

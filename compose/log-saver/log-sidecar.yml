# yaml-language-server: $schema=../../schemas/log-sidecar.schema.json
logs:
  # The patterns also match rotated files. So a file that is rotated while log-sidecar is not
  # running is still found.
  - {stream: access, path: "/logs/access.log*"}
  - {stream: error, path: "/logs/error.log*"}
state: /logs/.log-sidecar
# Commands give up soon while the store is paused. The default is 30 seconds.
store: {url: "s3://logs/web", endpoint: "http://store:8333", timeout: 5s}
# The folders in the store have nothing but log lines, so query engines can read them.
layout: lines
# Saves small objects soon, so that the result can be seen. The defaults are 64 MiB and a minute.
cut: {raw: 64KiB, age: 1s}

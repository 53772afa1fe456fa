# yaml-language-server: $schema=../../schemas/log-sidecar.schema.json
logs:
  # The patterns also match rotated files. So a file that is rotated while log-sidecar is not
  # running is still found.
  - {stream: access, path: "/logs/access.log*"}
  - {stream: error, path: "/logs/error.log*"}
state: /logs/.log-sidecar
# Commands time out quickly while the store is paused. The default is 30 seconds.
store: {url: "s3://logs/web/test/dt={date}", endpoint: "http://store:8333", timeout: 5s}
# Objects contain only log lines, so query engines can read them.
layout: lines
# Uploads small objects quickly, for the demo. The defaults are 64 MiB and a minute.
cut: {raw: 64KiB, age: 1s}

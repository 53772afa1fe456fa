# yaml-language-server: $schema=../../schemas/log-sidecar.schema.json
logs:
  - {stream: access, path: "/logs/access.log*"}
  - {stream: error, path: "/logs/error.log*"}
# Rotated files are deleted as soon as they are saved, so the volume does not fill up.
delete-after: 1s
# Uploads quickly, for the demo. The default of a minute needs fewer requests.
cut: {age: 1s}
layout: lines
date-from: lines
# One directory per day is useful for lifecycle rules and query engines.
store: {url: "s3://logs/web/test/{namespace}/{pod}/dt={date}", endpoint: "http://store:8333"}

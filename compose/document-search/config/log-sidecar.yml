# yaml-language-server: $schema=../../../schemas/log-sidecar.schema.json
logs:
  - {stream: web, path: "/logs/web.log*"}
  - {stream: report, path: "/logs/report.log*"}
# A directory in the volume `archive`. For a bucket, write s3://BUCKET/SERVICE/ENVIRONMENT/dt={date}.
store: {url: "file:///var/lib/log-sidecar/store/search/test/dt={date}"}
layout: lines
# New lines appear in the archive soon. The default is a minute.
cut: {age: 5s}

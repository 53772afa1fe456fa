# yaml-language-server: $schema=../../../../../schemas/log-sidecar.schema.json
logs: [{stream: "{service}", path: "/logs/{service}.log*"}]
store: {url: "file:///var/lib/log-sidecar/store/dt={date}"}
layout: lines

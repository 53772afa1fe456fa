# yaml-language-server: $schema=../../../../../schemas/log-sidecar.schema.json
logs: [{stream: app, path: "/logs/*.log*"}]
store: {url: "file:///var/lib/log-sidecar/store/dt={date}"}
cut: {age: 1s}

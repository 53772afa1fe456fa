logs: [{stream: web, path: "/logs/*.log*"}]
store: {url: "file:///var/lib/log-sidecar/store/dt={date}"}
state: /var/lib/log-sidecar/journal
layout: lines

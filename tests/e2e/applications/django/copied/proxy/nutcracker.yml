cache: {listen: "0.0.0.0:6379", redis: true, passthrough: true, timeout: 2s, servers: ["redis:6379:1"]}

global:
  scrape_interval: 2s
  scrape_timeout: 2s

# container-init serves the metrics of each program on the same port.
scrape_configs:
  - job_name: redis
    static_configs:
      - targets: ["redis:9671"]
  - job_name: web
    static_configs:
      - targets: ["web:9671"]
  - job_name: bank
    static_configs:
      - targets: ["bank:9671"]

global:
  scrape_interval: 2s
  scrape_timeout: 2s
  # Makes Prometheus request the protobuf format, the only one that has native histograms.
  scrape_native_histograms: true

scrape_configs:
  # The applications' metrics, exported by metrics-adapter.
  - job_name: shop
    static_configs:
      - targets: ["shop:9102"]
  - job_name: mailer
    static_configs:
      - targets: ["mailer:9102"]

  # The metrics of metrics-adapter itself.
  - job_name: metrics-adapter
    static_configs:
      - targets: ["shop:9631", "mailer:9631"]

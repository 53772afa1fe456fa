# yaml-language-server: $schema=../../schemas/statsd-mapping.schema.json
# Turns the statsd lines of the mailer into metrics. The file has the format of statsd_exporter.
defaults:
  observer_type: histogram
  histogram_options:
    buckets: [0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5]
    # Native histograms are also exported if Prometheus requests them. Each bucket is 1.1 times as wide
    # as the previous one.
    native_histogram_bucket_factor: 1.1
    native_histogram_max_buckets: 100

mappings:
  # The part of the name that the wildcard matches becomes a label.
  - match: mailer.smtp.*.delivery
    name: mailer_delivery_seconds
    help: Time until the other mail server accepted a mail, in seconds.
    labels:
      region: "$1"

  - match: mailer.debug.*
    name: dropped
    action: drop

  - match: "^mailer\\.(sent|opened|burst)$"
    match_type: regex
    match_metric_type: counter
    name: mailer_${1}_total
    help: Mails that were sent or opened, or sent in a burst.

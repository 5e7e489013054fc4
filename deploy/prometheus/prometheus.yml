# An example configuration. Use one job per cluster; the alert rules expect job names that start with pbft.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files:
  - alerts.yml
scrape_configs:
  - job_name: pbft
    static_configs:
      # The `http` address from each replica's config.toml.
      - targets: ["127.0.0.1:7100", "127.0.0.1:7101", "127.0.0.1:7102", "127.0.0.1:7103"]

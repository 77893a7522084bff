# A Prometheus configuration for the cluster of `tinykv-ctl playground`. Replace the targets with your own.
# Servers with TLS need a `scheme` and a `tls_config` in each job: see docs/src/security.md.
global:
  # An outage raises an alert after 10 s without a heartbeat, one scrape, and one evaluation of the rules.
  scrape_interval: 5s

rule_files: [alerts.yml]

scrape_configs:
  # List the standbys too.
  - job_name: tinykv-scheduler
    static_configs:
      - targets: ["127.0.0.1:2379"]
  - job_name: tinykv-store
    static_configs:
      - targets: ["127.0.0.1:20181", "127.0.0.1:20182", "127.0.0.1:20183"]

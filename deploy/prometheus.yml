# A sample configuration: the alert rules, the nodes' admin listeners, and peers that serve their own metrics.
rule_files:
  - monitoring/alerts.yml

scrape_configs:
  - job_name: espalier-orchestrator
    scrape_interval: 5s
    static_configs:
      - targets: ["127.0.0.1:7302"]

  # espalier-peer serves /metrics at its --listen address.
  - job_name: espalier-peer
    scrape_interval: 5s
    static_configs:
      - targets: ["127.0.0.1:8080"]

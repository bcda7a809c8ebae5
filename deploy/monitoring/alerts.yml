# Alert rules for Prometheus. They expect the job name of ../prometheus.yml.
groups:
  - name: espalier
    rules:
      - alert: EspalierNodeDown
        expr: up{job="espalier-orchestrator"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not answer. Start the node."
      - alert: EspalierNoMajority
        expr: espalier_orchestrator_has_majority == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} reaches no majority. New viewers play from the CDN. Run `espalier status`."
      - alert: EspalierNodeNotReady
        expr: espalier_orchestrator_ready == 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is not ready. Its /ready gives the reason."
      - alert: EspalierNodeUnreachable
        expr: espalier_orchestrator_node_reachable == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot reach node {{ $labels.node }}. Run `espalier status`."
      - alert: EspalierGroupsWithoutLeader
        expr: espalier_orchestrator_leaderless_groups > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} knows no leader of {{ $value }} groups. Run `espalier cluster status --local`."
      - alert: EspalierReplicationLags
        expr: espalier_orchestrator_replication_lag_entries > 1000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.node }} lacks {{ $value }} log entries. Check its disk and its network."
      - alert: EspalierDiskFills
        expr: espalier_orchestrator_disk_available_bytes < 1e9 or espalier_orchestrator_disk_available_bytes / espalier_orchestrator_disk_size_bytes < 0.05
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full. Free some space."
      - alert: EspalierDiskIsSlow
        expr: rate(espalier_orchestrator_disk_commit_seconds_total[5m]) / rate(espalier_orchestrator_disk_commits_total[5m]) > 0.05
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A write at {{ $labels.instance }} takes {{ $value | humanizeDuration }}. Every change of a tree waits for it."
      - alert: EspalierMemoryIsHigh
        expr: process_resident_memory_bytes{job="espalier-orchestrator"} > 4e9
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanize }}B of memory. Add nodes, or adapt this rule to the machine."
      - alert: EspalierClockIsWrong
        expr: abs(espalier_orchestrator_clock_error_seconds) > 10
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.instance }} is wrong by {{ $value }} seconds. Synchronize it."
      - alert: EspalierCertificateExpires
        expr: espalier_orchestrator_certificate_expiry_timestamp_seconds - time() < 21 * 86400
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires within three weeks. Renew it."
      - alert: EspalierOriginIsDead
        expr: espalier_orchestrator_origin_dead == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The origin of {{ $labels.channel }} is dead. `espalier channel get {{ $labels.channel }}` says why."
      - alert: EspalierOffloadFell
        expr: espalier_orchestrator_offload_ratio < espalier_orchestrator_possible_offload_ratio / 2 and espalier_orchestrator_peers >= 10
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.channel }} saves less than half of what is possible. `espalier channel get {{ $labels.channel }}` says why."
      - alert: EspalierBudgetExceeded
        expr: espalier_orchestrator_cdn_budgets_exceeded > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The CDN feeds more streams of {{ $labels.channel }} than its policy allows. Raise the limit, or add relays."
      - alert: EspalierWebhookFails
        expr: max(espalier_orchestrator_failing_webhooks) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} webhooks fail. `espalier webhook list` says why."

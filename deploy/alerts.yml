# Prometheus alerting rules for one TinyKV cluster. They expect the job names of prometheus.yml.
# alerts_test.yml tests them: promtool test rules alerts_test.yml
groups:
  # These rules repeat the scheduler's assessment, which has its own timeout. Most of them need no `for`.
  - name: tinykv-cluster
    interval: 5s
    rules:
      - alert: TinyKVRegionsUnavailable
        expr: tinykv_scheduler_regions_unavailable > 0
        labels: { severity: critical }
        annotations:
          summary: "Regions that cannot serve writes: {{ $value }}. Run tinykv-ctl status."

      - alert: TinyKVRegionsUnderReplicated
        expr: tinykv_scheduler_regions_under_replicated > 0
        labels: { severity: warning }
        annotations:
          summary: "Regions with too few working replicas: {{ $value }}. Run tinykv-ctl status."

      - alert: TinyKVReplicasDisagree
        expr: tinykv_scheduler_regions_inconsistent > 0
        labels: { severity: critical }
        annotations:
          summary: "Regions whose replicas disagree, so that reads may return wrong data: {{ $value }}. Run tinykv-ctl status."

      - alert: TinyKVReplicaHalted
        expr: tinykv_scheduler_peers_halted > 0
        labels: { severity: critical }
        annotations:
          summary: "Replicas whose data failed a consistency check: {{ $value }}. tinykv-ctl status says how to replace them."

      - alert: TinyKVStoreDown
        expr: tinykv_scheduler_store_condition{condition="down"} == 1
        labels: { severity: warning }
        annotations:
          summary: "Store {{ $labels.store }} sends no heartbeats to the scheduler."

      - alert: TinyKVStoreFull
        expr: tinykv_scheduler_store_condition{condition="full"} == 1
        labels: { severity: critical }
        annotations:
          summary: "Store {{ $labels.store }} has reached its disk reserve."

      # The offset keeps this quiet until Prometheus has scraped every scheduler once.
      - alert: TinyKVNoSchedulerLeader
        expr: count(up{job="tinykv-scheduler"} offset 1m) unless count(tinykv_scheduler_leader == 1)
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "No scheduler is the leader. Transactions fail, and the cluster's health is unknown."

      - alert: TinyKVHealthUnknown
        expr: tinykv_scheduler_health{state="unknown"} == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The scheduler is still waiting for stores to register or report."

      - alert: TinyKVSchedulerRejectsStores
        expr: tinykv_scheduler_foreign_stores > 0
        labels: { severity: critical }
        annotations:
          summary: "The scheduler rejects stores of another cluster: {{ $value }}. If it has lost its state, restart it with --rebuild. Run tinykv-ctl status."

      - alert: TinyKVRebuildWaiting
        expr: tinykv_scheduler_rebuilding == 1
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "The scheduler's rebuild waits for stores. Start them, or confirm that they are missing. Run tinykv-ctl status."

      - alert: TinyKVRestoreUnfinished
        expr: tinykv_scheduler_restore_unfinished == 1
        labels: { severity: warning }
        annotations:
          summary: "The cluster holds only part of a backup. If tinykv-ctl restore has stopped, run it again."

      - alert: TinyKVGarbageCollectionHeldBack
        expr: tinykv_scheduler_gc_oldest_hold_age_seconds > 6 * 3600
        labels: { severity: warning }
        annotations:
          summary: "A backup or a transaction holds the GC safe point back. Run tinykv-ctl status."

  - name: tinykv-servers
    interval: 5s
    rules:
      - alert: TinyKVServerUnreachable
        expr: up{job=~"tinykv-(store|scheduler)"} == 0
        for: 15s
        labels: { severity: warning }
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}."

      - alert: TinyKVStoreNotServing
        expr: tinykv_serving == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The store {{ $labels.instance }} runs but does not serve. Its status page says why."

      - alert: TinyKVSchedulerStalled
        expr: tinykv_scheduler_write_seconds >= 5
        labels: { severity: critical }
        annotations:
          summary: "The scheduler {{ $labels.instance }} cannot write its state, so transactions fail. Check its disk or etcd."

      - alert: TinyKVCertificateExpiresSoon
        expr: >-
          tinykv_certificate_expiry_timestamp_seconds - time() >= 0
          and tinykv_certificate_warning_timestamp_seconds < time()
        labels: { severity: warning }
        annotations:
          summary: "A certificate ({{ $labels.certificate }}) of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}. Renew it, and replace its file."

      # Prometheus may be unable to scrape such a server, so the rule uses the last value that it has seen.
      - alert: TinyKVCertificateExpired
        expr: last_over_time(tinykv_certificate_expiry_timestamp_seconds[1d]) < time()
        labels: { severity: critical }
        annotations:
          summary: "A certificate ({{ $labels.certificate }}) of {{ $labels.instance }} has expired, so new clients cannot connect. Renew it, and replace its file."

      - alert: TinyKVDiskNearlyFull
        expr: >-
          tinykv_disk_free_bytes < 2 * tinykv_disk_reserve_bytes
          or tinykv_disk_free_bytes < 0.05 * tinykv_disk_bytes
          or tinykv_scheduler_disk_free_bytes < 128 * 2^20
        labels: { severity: warning }
        annotations:
          summary: "The disk of the server {{ $labels.instance }} is nearly full."

      - alert: TinyKVDiskSlow
        expr: >-
          rate(tinykv_database_sync_seconds_sum{database="raft"}[5m])
          / rate(tinykv_database_sync_seconds_count{database="raft"}[5m]) > 0.1
          or avg_over_time(tinykv_scheduler_write_seconds[5m]) > 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "An fsync on the server {{ $labels.instance }} takes more than 100 ms on average."

      # A follower does not know how far behind it is, so this compares it with the other stores. Using an earlier
      # commit index makes the rule independent of the write rate. The last line exempts new replicas.
      - alert: TinyKVReplicaLagging
        expr: >-
          count by (job, instance) (
            tinykv_raft_applied < on (region) group_left max by (region) (tinykv_raft_commit offset 1m)
            and tinykv_raft_applied offset 1m
          )
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "Replicas on the store {{ $labels.instance }} that are over a minute behind: {{ $value }}."

      # Splits and rebalancing also change leaders, but not repeatedly in the same region.
      - alert: TinyKVFrequentElections
        expr: count(max by (region) (changes(tinykv_raft_term[10m])) > 8)
        labels: { severity: warning }
        annotations:
          summary: "Regions with more than 8 elections in 10 minutes: {{ $value }}."

      - alert: TinyKVRequestsFailing
        expr: sum by (job, instance) (rate(tinykv_request_errors_total{kind="other"}[5m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Requests to the store {{ $labels.instance }} keep failing."

      - alert: TinyKVFileDescriptorsLow
        expr: process_open_fds{job=~"tinykv-(store|scheduler)"} > 0.8 * process_max_fds
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The server {{ $labels.instance }} uses more than 80 % of its file descriptors."

      - alert: TinyKVServerRestarting
        expr: changes(process_start_time_seconds{job=~"tinykv-(store|scheduler)"}[1h]) > 2
        labels: { severity: warning }
        annotations:
          summary: "The server {{ $labels.instance }} has restarted {{ $value }} times in an hour."

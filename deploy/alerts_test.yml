# Unit tests of alerts.yml: promtool test rules alerts_test.yml
# A series has one sample per minute. `a+bxn` starts at a and grows by b, n times. `stale` ends a series.
rule_files: [alerts.yml]
evaluation_interval: 15s

tests:
  - name: a busy cluster with a standby, a new replica and one restart raises nothing
    interval: 1m
    input_series:
      - series: 'up{job="tinykv-scheduler", instance="a"}'
        values: _ 1x20
      - series: 'up{job="tinykv-scheduler", instance="b"}'
        values: 1x20
      - series: 'tinykv_scheduler_leader{job="tinykv-scheduler", instance="a"}'
        values: _ 1x20
      - series: 'tinykv_scheduler_leader{job="tinykv-scheduler", instance="b"}'
        values: 0x20
      - series: 'tinykv_scheduler_regions_unavailable{job="tinykv-scheduler", instance="a"}'
        values: 0x20
      - series: 'tinykv_scheduler_regions_under_replicated{job="tinykv-scheduler", instance="a"}'
        values: 0x20
      - series: 'tinykv_scheduler_store_condition{job="tinykv-scheduler", instance="a", store="1", condition="up"}'
        values: 1x20
      - series: 'tinykv_scheduler_store_condition{job="tinykv-scheduler", instance="a", store="1", condition="down"}'
        values: 0x20
      - series: 'tinykv_raft_commit{job="tinykv-store", instance="s1", region="2"}'
        values: 0+1000000x20
      - series: 'tinykv_raft_applied{job="tinykv-store", instance="s1", region="2"}'
        values: 0+1000000x20
      - series: 'tinykv_raft_applied{job="tinykv-store", instance="s2", region="2"}'
        values: _x5 0 5500000+1000000x14
      - series: 'tinykv_raft_term{job="tinykv-store", instance="s1", region="2"}'
        values: 6 7 8x18
      - series: 'tinykv_request_errors_total{job="tinykv-store", instance="s1", kind="region"}'
        values: 0+100x20
      - series: 'process_start_time_seconds{job="tinykv-store", instance="s1"}'
        values: 100x9 700x10
    promql_expr_test:
      - eval_time: 30s
        expr: ALERTS
        exp_samples: []
      - eval_time: 5m
        expr: ALERTS
        exp_samples: []
      - eval_time: 7m
        expr: ALERTS
        exp_samples: []
      - eval_time: 20m
        expr: ALERTS
        exp_samples: []

  - name: a scheduler loses its state, and its rebuild then waits for a store
    interval: 1m
    input_series:
      - series: 'tinykv_scheduler_foreign_stores{job="tinykv-scheduler", instance="a"}'
        values: 0 3 0x3
      - series: 'tinykv_scheduler_rebuilding{job="tinykv-scheduler", instance="a"}'
        values: 0 0 1 1 0
    promql_expr_test:
      - eval_time: 1m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="TinyKVSchedulerRejectsStores"}', value: 1 }
      - eval_time: 3m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="TinyKVRebuildWaiting"}', value: 1 }
      - eval_time: 4m
        expr: ALERTS
        exp_samples: []

  - name: one store dies, and then another
    interval: 1m
    input_series:
      - series: 'up{job="tinykv-store", instance="s1"}'
        values: 1 0x5
      - series: 'tinykv_scheduler_store_condition{job="tinykv-scheduler", instance="a", store="1", condition="down"}'
        values: 0 1x5
      - series: 'tinykv_scheduler_regions_under_replicated{job="tinykv-scheduler", instance="a"}'
        values: 0 30 30 0x3
      - series: 'tinykv_scheduler_regions_unavailable{job="tinykv-scheduler", instance="a"}'
        values: 0 0 0 30x3
    promql_expr_test:
      - eval_time: 30s
        expr: ALERTS
        exp_samples: []
      - eval_time: 1m
        expr: count by (alertname, instance, store) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="TinyKVStoreDown", instance="a", store="1"}', value: 1 }
          - { labels: '{alertname="TinyKVRegionsUnderReplicated", instance="a"}', value: 1 }
      - eval_time: 3m
        expr: count by (alertname, instance, store) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="TinyKVStoreDown", instance="a", store="1"}', value: 1 }
          - { labels: '{alertname="TinyKVRegionsUnavailable", instance="a"}', value: 1 }
          - { labels: '{alertname="TinyKVServerUnreachable", instance="s1"}', value: 1 }

  - name: the leading scheduler dies, and the standby does not take over
    interval: 1m
    input_series:
      - series: 'up{job="tinykv-scheduler", instance="a"}'
        values: 1 1 0x3
      - series: 'up{job="tinykv-scheduler", instance="b"}'
        values: 1x5
      - series: 'tinykv_scheduler_leader{job="tinykv-scheduler", instance="a"}'
        values: 1 1 stale
      - series: 'tinykv_scheduler_leader{job="tinykv-scheduler", instance="b"}'
        values: 0x5
    promql_expr_test:
      - eval_time: 1m30s
        expr: ALERTS
        exp_samples: []
      - eval_time: 2m30s
        expr: count by (alertname, instance, store) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="TinyKVNoSchedulerLeader"}', value: 1 }
          - { labels: '{alertname="TinyKVServerUnreachable", instance="a"}', value: 1 }

  - name: a cluster waits for stores
    interval: 1m
    input_series:
      - series: 'tinykv_scheduler_health{job="tinykv-scheduler", instance="a", state="unknown"}'
        values: 1x5
      - series: 'tinykv_serving{job="tinykv-store", instance="s1"}'
        values: 0x5
    promql_expr_test:
      - eval_time: 3m
        expr: count by (alertname, instance, store) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="TinyKVHealthUnknown", instance="a"}', value: 1 }
          - { labels: '{alertname="TinyKVStoreNotServing", instance="s1"}', value: 1 }

  - name: a follower stops receiving entries, and has applied all that it knows of
    interval: 1m
    input_series:
      - series: 'tinykv_raft_commit{job="tinykv-store", instance="s1", region="2"}'
        values: 10+5x9
      - series: 'tinykv_raft_applied{job="tinykv-store", instance="s1", region="2"}'
        values: 10+5x9
      - series: 'tinykv_raft_commit{job="tinykv-store", instance="s2", region="2"}'
        values: 10 15x8
      - series: 'tinykv_raft_applied{job="tinykv-store", instance="s2", region="2"}'
        values: 10 15x8
    promql_expr_test:
      - eval_time: 2m
        expr: ALERTS
        exp_samples: []
      - eval_time: 4m
        expr: count by (alertname, instance, store) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="TinyKVReplicaLagging", instance="s2"}', value: 1 }

  - name: a small disk nears its reserve and reaches it, and a large one falls below 5 %
    interval: 1m
    input_series:
      - series: 'tinykv_disk_free_bytes{job="tinykv-store", instance="s1"}'
        values: 300 150 90
      - series: 'tinykv_disk_reserve_bytes{job="tinykv-store", instance="s1"}'
        values: 100x2
      - series: 'tinykv_disk_bytes{job="tinykv-store", instance="s1"}'
        values: 1000x2
      - series: 'tinykv_disk_free_bytes{job="tinykv-store", instance="s2"}'
        values: 9000 4000 4000
      - series: 'tinykv_disk_reserve_bytes{job="tinykv-store", instance="s2"}'
        values: 100x2
      - series: 'tinykv_disk_bytes{job="tinykv-store", instance="s2"}'
        values: 100000x2
      - series: 'tinykv_scheduler_store_condition{job="tinykv-scheduler", instance="a", store="1", condition="full"}'
        values: 0 0 1
    promql_expr_test:
      - eval_time: 30s
        expr: ALERTS
        exp_samples: []
      - eval_time: 2m
        expr: count by (alertname, instance, store) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="TinyKVDiskNearlyFull", instance="s1"}', value: 1 }
          - { labels: '{alertname="TinyKVDiskNearlyFull", instance="s2"}', value: 1 }
          - { labels: '{alertname="TinyKVStoreFull", instance="a", store="1"}', value: 1 }

  - name: a store has a slow disk, failing requests and few descriptors, and keeps restarting
    interval: 1m
    input_series:
      - series: 'tinykv_database_sync_seconds_sum{job="tinykv-store", instance="s1", database="raft"}'
        values: 0+20x15
      - series: 'tinykv_database_sync_seconds_count{job="tinykv-store", instance="s1", database="raft"}'
        values: 0+100x15
      - series: 'tinykv_request_errors_total{job="tinykv-store", instance="s1", kind="other"}'
        values: 0+1x15
      - series: 'process_open_fds{job="tinykv-store", instance="s1"}'
        values: 900x15
      - series: 'process_max_fds{job="tinykv-store", instance="s1"}'
        values: 1024x15
      - series: 'process_start_time_seconds{job="tinykv-store", instance="s1"}'
        values: 0+60x15
      - series: 'tinykv_raft_term{job="tinykv-store", instance="s1", region="2"}'
        values: 6+1x15
    promql_expr_test:
      - eval_time: 15m
        expr: count by (alertname, instance, store) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="TinyKVDiskSlow", instance="s1"}', value: 1 }
          - { labels: '{alertname="TinyKVRequestsFailing", instance="s1"}', value: 1 }
          - { labels: '{alertname="TinyKVFileDescriptorsLow", instance="s1"}', value: 1 }
          - { labels: '{alertname="TinyKVServerRestarting", instance="s1"}', value: 1 }
          - { labels: '{alertname="TinyKVFrequentElections"}', value: 1 }

  - name: replicas are damaged, and the scheduler's disk is nearly full, slow and then stalled
    interval: 1m
    input_series:
      - series: 'tinykv_scheduler_regions_inconsistent{job="tinykv-scheduler", instance="a"}'
        values: 0 1x9
      - series: 'tinykv_scheduler_peers_halted{job="tinykv-scheduler", instance="a"}'
        values: 0 1x9
      - series: 'tinykv_scheduler_disk_free_bytes{job="tinykv-scheduler", instance="a"}'
        values: 1000000000 1000000x9
      - series: 'tinykv_scheduler_write_seconds{job="tinykv-scheduler", instance="a"}'
        values: 0 1x7 60
    promql_expr_test:
      - eval_time: 30s
        expr: ALERTS
        exp_samples: []
      - eval_time: 9m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="TinyKVReplicasDisagree"}', value: 1 }
          - { labels: '{alertname="TinyKVReplicaHalted"}', value: 1 }
          - { labels: '{alertname="TinyKVDiskNearlyFull"}', value: 1 }
          - { labels: '{alertname="TinyKVDiskSlow"}', value: 1 }
          - { labels: '{alertname="TinyKVSchedulerStalled"}', value: 1 }

  - name: a hold on the GC safe point passes six hours
    interval: 1m
    input_series:
      - series: 'tinykv_scheduler_gc_oldest_hold_age_seconds{job="tinykv-scheduler", instance="a"}'
        values: 21500+60x3
    promql_expr_test:
      - eval_time: 1m
        expr: ALERTS
        exp_samples: []
      - eval_time: 2m
        expr: count by (alertname, instance, store) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="TinyKVGarbageCollectionHeldBack", instance="a"}', value: 1 }

  - name: a certificate expires during an interrupted restore, scrapes then fail, and both are repaired
    interval: 1m
    input_series:
      - series: 'tinykv_certificate_expiry_timestamp_seconds{job="tinykv-store", instance="s1", certificate="own"}'
        values: 150x2 stale _x9 31536000x2
      - series: 'tinykv_certificate_expiry_timestamp_seconds{job="tinykv-store", instance="s1", certificate="ca"}'
        values: 2592000x2 stale
      - series: 'tinykv_certificate_warning_timestamp_seconds{job="tinykv-store", instance="s1", certificate="own"}'
        values: 30x2 stale _x9 28944000x2
      - series: 'tinykv_certificate_warning_timestamp_seconds{job="tinykv-store", instance="s1", certificate="ca"}'
        values: 2073600x2 stale
      - series: 'tinykv_scheduler_restore_unfinished{job="tinykv-scheduler", instance="a"}'
        values: 1 1 0x13
    promql_expr_test:
      - eval_time: 1m
        expr: count by (alertname, certificate) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="TinyKVCertificateExpiresSoon", certificate="own"}', value: 1 }
          - { labels: '{alertname="TinyKVRestoreUnfinished"}', value: 1 }
      - eval_time: 12m
        expr: count by (alertname, certificate) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="TinyKVCertificateExpired", certificate="own"}', value: 1 }
      - eval_time: 14m
        expr: ALERTS
        exp_samples: []

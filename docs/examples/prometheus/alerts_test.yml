# Tests of alerts.yml. Run them with: promtool test rules alerts_test.yml
# Each test lists all alerts that fire at the given time. '1x120' is the value 1 for ten minutes.

rule_files:
  - alerts.yml
evaluation_interval: 5s

tests:
  - name: a healthy cluster with one election raises no alert
    interval: 5s
    input_series:
      - {series: 'coterie_health{job="coterie", instance="1", state="healthy"}', values: '1x120'}
      - {series: 'coterie_health{job="coterie", instance="2", state="healthy"}', values: '1x120'}
      - {series: 'coterie_health{job="coterie", instance="3", state="healthy"}', values: '1x120'}
      - {series: 'coterie_raft_voters{job="coterie", instance="1"}', values: '3x120'}
      - {series: 'up{job="coterie", instance="1"}', values: '1x120'}
      - {series: 'coterie_health{job="coterie", instance="1", state="stuck"}', values: '0x120'}
      - {series: 'coterie_raft_has_leader{job="coterie", instance="1"}', values: '1x100 0 1x20'}
      - {series: 'coterie_raft_term{job="coterie", instance="1"}', values: '1x100 2x20'}
      - {series: 'coterie_turn_seconds_bucket{job="coterie", instance="1", le="0.1"}', values: '0+999x120'}
      - {series: 'coterie_turn_seconds_count{job="coterie", instance="1"}', values: '0+1000x120'}
      - {series: 'coterie_kv_memory_bytes{job="coterie", instance="1"}', values: '70x120'}
      - {series: 'coterie_kv_memory_max_bytes{job="coterie", instance="1"}', values: '100x120'}
      - {series: 'coterie_disk_body_bytes_used{job="coterie", instance="1"}', values: '25x120'}
      - {series: 'coterie_disk_body_bytes{job="coterie", instance="1"}', values: '100x120'}
      - {series: 'coterie_kv_timed_out_total{job="coterie", instance="1"}', values: '5x120'}
      - {series: 'coterie_bft_is_on{job="coterie", instance="1"}', values: '1x120'}
      - {series: 'coterie_ledger_free_bytes{job="coterie", instance="1"}', values: '42000000x120'}
      - {series: 'coterie_mesh_failures_total{job="coterie", instance="1", failure="no_route"}', values: '0+1x120'}
    promql_expr_test:
      - expr: &firing group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples: []

  - name: a cluster of one node is not missing any node
    interval: 5s
    input_series:
      - {series: 'coterie_health{job="coterie", instance="1", state="healthy"}', values: '1x120'}
      - {series: 'coterie_raft_voters{job="coterie", instance="1"}', values: '1x120'}
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
        exp_samples: []

  - name: one of three nodes is off
    interval: 5s
    input_series:
      - {series: 'coterie_health{job="coterie", instance="1", state="healthy"}', values: '1x120'}
      - {series: 'coterie_health{job="coterie", instance="2", state="healthy"}', values: '1x120'}
      - {series: 'coterie_raft_voters{job="coterie", instance="1"}', values: '3x120'}
      - {series: 'up{job="coterie", instance="3"}', values: '0x120'}
    promql_expr_test:
      - expr: *firing
        eval_time: 40s
        exp_samples:
          - {labels: '{alertname="CoterieNoFailureTolerated"}', value: 1}
          - {labels: '{alertname="CoterieNodeDown"}', value: 1}

  - name: five nodes can spare a node that is stuck
    interval: 5s
    input_series:
      - {series: 'coterie_health{job="coterie", instance="1", state="healthy"}', values: '1x120'}
      - {series: 'coterie_health{job="coterie", instance="2", state="healthy"}', values: '1x120'}
      - {series: 'coterie_health{job="coterie", instance="3", state="healthy"}', values: '1x120'}
      - {series: 'coterie_health{job="coterie", instance="4", state="healthy"}', values: '1x120'}
      - {series: 'coterie_health{job="coterie", instance="5", state="healthy"}', values: '0x120'}
      - {series: 'coterie_raft_voters{job="coterie", instance="1"}', values: '5x120'}
      - {series: 'coterie_health{job="coterie", instance="5", state="stuck"}', values: '1x120'}
    promql_expr_test:
      - expr: *firing
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="CoterieNodeNeedsHelp"}', value: 1}
          - {labels: '{alertname="CoterieNodeUnhealthy"}', value: 1}

  - name: one isolated node does not mean that there is no leader
    interval: 5s
    input_series:
      - {series: 'coterie_raft_has_leader{job="coterie", instance="1"}', values: '1x120'}
      - {series: 'coterie_raft_has_leader{job="coterie", instance="2"}', values: '0x120'}
    promql_expr_test:
      - expr: *firing
        eval_time: 2m
        exp_samples: []

  - name: the majority is lost
    interval: 5s
    input_series:
      - {series: 'coterie_raft_has_leader{job="coterie", instance="1"}', values: '0x120'}
      - {series: 'coterie_kv_timed_out_total{job="coterie", instance="1"}', values: '0+1x120'}
    promql_expr_test:
      - expr: *firing
        eval_time: 20s
        exp_samples:
          - {labels: '{alertname="CoterieNoLeader"}', value: 1}
          - {labels: '{alertname="CoterieRequestsTimeOut"}', value: 1}

  - name: overload is reported within a minute
    interval: 5s
    input_series:
      - {series: 'coterie_turn_seconds_bucket{job="coterie", instance="1", le="0.1"}', values: '0+90x120'}
      - {series: 'coterie_turn_seconds_count{job="coterie", instance="1"}', values: '0+100x120'}
      - {series: 'coterie_raft_backoff_seconds{job="coterie", instance="1"}', values: '0.5x120'}
      - {series: 'coterie_time_jumps_total{job="coterie", instance="1"}', values: '0+1x120'}
      - {series: 'coterie_raft_term{job="coterie", instance="1"}', values: '1+1x120'}
    promql_expr_test:
      - expr: *firing
        eval_time: 45s
        exp_samples:
          - {labels: '{alertname="CoterieEventLoopSlow"}', value: 1}
          - {labels: '{alertname="CoterieFrequentElections"}', value: 1}
          - {labels: '{alertname="CoterieHostOverloaded"}', value: 1}
          - {labels: '{alertname="CoterieMachineStalls"}', value: 1}

  - name: a clock is wrong
    interval: 5s
    input_series:
      - {series: 'coterie_clocks_skewed{job="coterie", instance="1"}', values: '1x120'}
    promql_expr_test:
      - expr: *firing
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="CoterieClockSkew"}', value: 1}

  - name: the store and the log are reported before they are full
    interval: 5s
    input_series:
      - {series: 'coterie_kv_memory_bytes{job="coterie", instance="1"}', values: '85x120'}
      - {series: 'coterie_kv_memory_max_bytes{job="coterie", instance="1"}', values: '100x120'}
      - {series: 'coterie_disk_body_bytes_used{job="coterie", instance="1"}', values: '85x120'}
      - {series: 'coterie_disk_body_bytes{job="coterie", instance="1"}', values: '100x120'}
    promql_expr_test:
      - expr: *firing
        eval_time: 20s
        exp_samples:
          - {labels: '{alertname="CoterieLogNearlyFull"}', value: 1}
          - {labels: '{alertname="CoterieStoreNearlyFull"}', value: 1}

  - name: memory has run out
    interval: 5s
    input_series:
      - {series: 'coterie_warnings{job="coterie", instance="1"}', values: '1x120'}
      - {series: 'coterie_kv_out_of_memory_total{job="coterie", instance="1"}', values: '0+1x120'}
      - {series: 'coterie_kv_clients_evicted_total{job="coterie", instance="1"}', values: '0+1x120'}
    promql_expr_test:
      - expr: *firing
        eval_time: 20s
        exp_samples:
          - {labels: '{alertname="CoterieClientsEvicted"}', value: 1}
          - {labels: '{alertname="CoterieResourceExhausted"}', value: 1}
          - {labels: '{alertname="CoterieStoreFull"}', value: 1}

  - name: damage is reported although it was repaired
    interval: 5s
    input_series:
      - {series: 'coterie_raft_entries_damaged{job="coterie", instance="1"}', values: '0x120'}
      - {series: 'coterie_disk_damaged_total{job="coterie", instance="1"}', values: '0x5 1x115'}
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
        exp_samples:
          - {labels: '{alertname="CoterieDiskDamaged"}', value: 1}

  - name: a damaged entry has no copy
    interval: 5s
    input_series:
      - {series: 'coterie_raft_entries_damaged{job="coterie", instance="1"}', values: '1x120'}
      - {series: 'coterie_raft_entry_is_nowhere{job="coterie", instance="1"}', values: '1x120'}
    promql_expr_test:
      - expr: *firing
        eval_time: 10s
        exp_samples:
          - {labels: '{alertname="CoterieDiskDamaged"}', value: 1}
          - {labels: '{alertname="CoterieEntryLost"}', value: 1}

  - name: the ledger is in trouble
    interval: 5s
    input_series:
      - {series: 'coterie_bft_is_abstaining{job="coterie", instance="1"}', values: '1x120'}
      - {series: 'coterie_ledger_missing_blocks{job="coterie", instance="1"}', values: '3x130'}
      - {series: 'coterie_ledger_free_bytes{job="coterie", instance="1"}', values: '1000000x120'}
      - {series: 'coterie_ledger_forks_total{job="coterie", instance="1"}', values: '0x60 1x60'}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m10s
        exp_samples:
          - {labels: '{alertname="CoterieLedgerBlocksMissing"}', value: 1}
          - {labels: '{alertname="CoterieLedgerForked"}', value: 1}
          - {labels: '{alertname="CoterieLedgerNearlyFull"}', value: 1}
          - {labels: '{alertname="CoterieLedgerReplicaInactive"}', value: 1}

  - name: applications are in trouble
    interval: 5s
    input_series:
      - {series: 'coterie_mesh_service_is_in_panic{job="coterie", instance="1", service="shop"}', values: '1x120'}
      - {series: 'coterie_mesh_failures_total{job="coterie", instance="1", failure="timeout"}', values: '0+1x120'}
      - {series: 'coterie_schedule_pending_replicas{job="coterie", instance="1"}', values: '1x120'}
      - {series: 'coterie_certificate_remaining_seconds{job="coterie", instance="1"}', values: '86400x120'}
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="CoterieCertificateExpires"}', value: 1}
          - {labels: '{alertname="CoterieMeshRequestsFail"}', value: 1}
          - {labels: '{alertname="CoterieReplicasPending"}', value: 1}
          - {labels: '{alertname="CoterieServiceInPanic"}', value: 1}

  - name: backups have stopped
    interval: 5s
    input_series:
      - {series: 'coterie_backup_age_seconds{job="coterie", instance="1"}', values: '172500+5x120'}
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="CoterieBackupOld"}', value: 1}

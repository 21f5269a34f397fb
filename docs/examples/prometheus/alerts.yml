# Alert rules for Coterie. docs/operate/monitoring.md explains them, and alerts_test.yml tests them.
# Each job of Prometheus counts as one cluster. The thresholds are starting points: adapt them to your load.

groups:
  # The cluster has failed, or has lost nodes.
  - name: coterie-availability
    rules:
      - alert: CoterieNoLeader
        expr: max by (job) (coterie_raft_has_leader) == 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "No node of {{ $labels.job }} knows a leader, so reads and writes fail."
          description: "Start the nodes that are off, and check the network between the nodes."

      - alert: CoterieNoFailureTolerated
        expr: |
          sum by (job) (coterie_health{state="healthy"})
            == floor(max by (job) (coterie_raft_voters) / 2) + 1
            < max by (job) (coterie_raft_voters)
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} stops serving if one more node fails."
          description: "Start or replace the missing nodes. Do not restart a healthy node."

      - alert: CoterieNodeDown
        expr: up{job=~"coterie.*"} == 0
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}."
          description: "Run 'coterie status'. If the node is healthy, check the token and the CA file of Prometheus."

      - alert: CoterieNodeUnhealthy
        expr: coterie_health{state="healthy"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not serve clients."
          description: "Run 'coterie status', which gives the reason."

      - alert: CoterieNodeNeedsHelp
        expr: coterie_health{state=~"stuck|rejected"} == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is {{ $labels.state }}, and will not recover by itself."
          description: "Remove the cause that 'coterie status' gives, or replace the node."

      - alert: CoterieRequestsTimeOut
        expr: increase(coterie_kv_timed_out_total[1m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Clients of {{ $labels.instance }} get CLUSTERDOWN or TIMEOUT."
          description: "Check the health of the nodes and the load of their hosts."

  # Early signs. The cluster still serves, but may soon lose its leader.
  - name: coterie-overload
    rules:
      - alert: CoterieEventLoopSlow
        expr: |
          1 - rate(coterie_turn_seconds_bucket{le="0.1"}[1m])
            / ignoring (le) rate(coterie_turn_seconds_count[1m]) > 0.01
        for: 15s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is too busy to send heartbeats in time."
          description: "Reduce the load, or give the machine more processor time."

      - alert: CoterieHostOverloaded
        expr: coterie_raft_backoff_seconds > 0
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has lengthened its election timeout because of overload."
          description: "Reduce the load of the host."

      - alert: CoterieMachineStalls
        expr: increase(coterie_time_jumps_total[5m]) >= 2
        labels: {severity: warning}
        annotations:
          summary: "The machine of {{ $labels.instance }} has stood still repeatedly."
          description: "Check whether the host suspends the machine, or starves it of processor time."

      - alert: CoterieFrequentElections
        expr: max by (job) (changes(coterie_raft_term[5m])) >= 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} keeps replacing its leader."
          description: "Look for an overloaded host, a slow disk or a bad network."

      - alert: CoterieClockSkew
        expr: max by (job) (coterie_clocks_skewed) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The wall clock of a node of {{ $labels.job }} is 5 s or more from the majority."
          description: "Run 'coterie status', which names the node, and set the clock of its host."

  # Something is full, or will be soon.
  - name: coterie-capacity
    rules:
      - alert: CoterieResourceExhausted
        expr: coterie_warnings > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has run out of a resource, or is about to."
          description: "Run 'coterie status', which names the resource and says what to do."

      - alert: CoterieStoreNearlyFull
        expr: max by (job) (coterie_kv_memory_bytes / coterie_kv_memory_max_bytes) > 0.8
        for: 15s
        labels: {severity: warning}
        annotations:
          summary: "The store of {{ $labels.job }} is more than 80 % full."
          description: "Delete keys or containers, or give the nodes more memory."

      - alert: CoterieStoreFull
        expr: max by (job) (increase(coterie_kv_out_of_memory_total[1m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} refuses writes because its store is full."
          description: "Delete keys or containers, or give the nodes more memory."

      - alert: CoterieLogNearlyFull
        expr: coterie_disk_body_bytes_used / coterie_disk_body_bytes > 0.8
        for: 15s
        labels: {severity: warning}
        annotations:
          summary: "The log on the disk of {{ $labels.instance }} is more than 80 % full."
          description: "Check with 'raft snapshots' in the node's shell that snapshots succeed, or enlarge the disks."

      - alert: CoterieClientsEvicted
        expr: increase(coterie_kv_clients_evicted_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has disconnected clients to free memory."
          description: "Look for clients that do not read their replies."

  # Data on a disk is damaged.
  - name: coterie-disks
    rules:
      - alert: CoterieDiskDamaged
        expr: coterie_raft_entries_damaged > 0 or increase(coterie_disk_damaged_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has found damage on its disk."
          description: "The node repairs what it can, but the disk is failing. Replace it soon."

      - alert: CoterieEntryLost
        expr: coterie_raft_entry_is_nowhere == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} finds no intact copy of a committed log entry."
          description: "Start the nodes that are off. If none of them has a copy, restore a backup."

  # These rules stay silent in a cluster without a ledger.
  - name: coterie-ledger
    rules:
      - alert: CoterieLedgerReplicaInactive
        expr: coterie_bft_is_on == 0 or coterie_bft_is_abstaining == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not contribute to the ledger."
          description: "Run 'bft status' in the node's shell."

      - alert: CoterieLedgerBlocksMissing
        expr: coterie_ledger_missing_blocks > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} lacks blocks of the ledger, and has not been able to fetch them."
          description: "Start the nodes that are off, because one of them may have the blocks."

      - alert: CoterieLedgerForked
        expr: max by (job) (increase(coterie_ledger_forks_total[1h])) > 0
        labels: {severity: critical}
        annotations:
          summary: "A witness has seen another ledger that is signed with the key of a replica."
          description: "Unless the disks were copied or set back to an earlier state, treat the keys as stolen."

      - alert: CoterieLedgerNearlyFull
        expr: coterie_ledger_free_bytes < 8 * 1024 * 1024
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The ledger on {{ $labels.instance }} has less than 8 MiB of space left."
          description: "Archive and prune the ledger, or enlarge the disks."

  # The cluster works, but what runs on it does not.
  - name: coterie-applications
    rules:
      - alert: CoterieServiceInPanic
        expr: max by (job, service) (coterie_mesh_service_is_in_panic) == 1
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "The service {{ $labels.service }} has too few healthy instances."
          description: "Run 'mesh health' in a node's shell."

      - alert: CoterieMeshRequestsFail
        expr: |
          sum by (job, failure) (
            rate(coterie_mesh_failures_total{failure!~"bad_request|no_route|rate_limited|forbidden|client_gone"}[1m])
          ) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The mesh of {{ $labels.job }} keeps failing requests with {{ $labels.failure }}."
          description: "Run 'mesh health' in a node's shell."

      - alert: CoterieReplicasPending
        expr: max by (job) (coterie_schedule_pending_replicas) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Replicas of a container find no node in {{ $labels.job }}."
          description: "Run 'schedule explain NAME' in a node's shell."

      - alert: CoterieCertificateExpires
        expr: min by (job) (coterie_certificate_remaining_seconds) < 14 * 24 * 3600
        labels: {severity: warning}
        annotations:
          summary: "One of your own certificates in {{ $labels.job }} expires within 14 days."
          description: "Renew it with 'coterie certificate set'."

      - alert: CoterieBackupOld
        expr: min by (job) (coterie_backup_age_seconds) > 2 * 24 * 3600
        labels: {severity: warning}
        annotations:
          summary: "The latest backup of {{ $labels.job }} is more than two days old."
          description: "Check the timer that runs 'coterie backup'."

# Alerts. docs/operations/alerts.md says for each of them what to do. Without the Prometheus operator, use the content of `spec` as a file
# of rules.
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: coordinator
  labels:
    app.kubernetes.io/name: coordinator
spec:
  groups:
    - name: coordinator
      rules:
        - alert: CoordinatorMissing
          expr: absent(coordinator_has_leader)
          for: 2m
          labels: {severity: critical}
          annotations:
            summary: No coordinator can be reached.
            runbook: docs/operations/alerts.md#coordinatormissing
        - alert: CoordinatorWithoutLeader
          expr: max by (namespace, job) (coordinator_has_leader) == 0
          for: 30s
          labels: {severity: critical}
          annotations:
            summary: The coordinators have no leader, so nothing can be written.
            runbook: docs/operations/alerts.md#coordinatorwithoutleader
        # One replica must stay down: during a rolling update, some replica nearly always is. PostgreSQL lists a killed instance for
        # five minutes, which does not matter once another one has taken its place.
        - alert: CoordinatorReplicaDown
          expr: >-
            min by (namespace, job, member) (coordinator_member_healthy) == 0
            unless on (namespace, job) (coordinator_database_connections and on (namespace, job)
            max by (namespace, job) (coordinator_healthy_members) >= max by (namespace, job) (coordinator_healthy_members offset 6m))
          for: 2m
          labels: {severity: warning}
          annotations:
            summary: The replica {{ $labels.member }} of the coordinator does not answer.
            runbook: docs/operations/alerts.md#coordinatorreplicadown
        - alert: CoordinatorNoFailureTolerance
          expr: >-
            min by (namespace, job, member) (coordinator_member_healthy) == 0
            and on (namespace, job) (coordinator_failure_tolerance == 0 and coordinator_is_leader == 1
            and sum without (role) (coordinator_members{role="voter"}) >= 3)
            unless on (namespace, job) (coordinator_database_connections and on (namespace, job)
            max by (namespace, job) (coordinator_healthy_members) >= max by (namespace, job) (coordinator_healthy_members offset 6m))
          for: 2m
          labels: {severity: critical}
          annotations:
            summary: Without {{ $labels.member }}, the next failure of a replica stops all writes.
            runbook: docs/operations/alerts.md#coordinatornofailuretolerance
        # Each replica that was restarted may have handed over its leadership once.
        - alert: CoordinatorLeaderChanges
          expr: >-
            round(increase(coordinator_leader_changes_total[10m])) > 3
            unless round(increase(coordinator_leader_changes_total[10m])) - on (namespace, job) group_left ()
            sum by (namespace, job) ((time() - process_start_time_seconds < bool 660) and coordinator_leader_changes_total) <= 3
          labels: {severity: warning}
          annotations:
            summary: The leader changes often.
            runbook: docs/operations/alerts.md#coordinatorleaderchanges
        - alert: CoordinatorLeaderStalls
          expr: increase(coordinator_leader_stalls_total[1h]) > 0
          labels: {severity: warning}
          annotations:
            summary: A leader could not commit for a while.
            runbook: docs/operations/alerts.md#coordinatorleaderstalls
        - alert: CoordinatorDiskFillsUp
          expr: coordinator_disk_available_bytes < 2e9
          for: 5m
          labels: {severity: critical}
          annotations:
            summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B left. Soon, no files can be registered."
            runbook: docs/operations/alerts.md#coordinatordiskfillsup
        - alert: CoordinatorBackupOld
          expr: >-
            time() - max by (namespace, job) (coordinator_backup_last_success_timestamp_seconds)
            > 2 * max by (namespace, job) (coordinator_backup_interval_seconds)
          for: 15m
          labels: {severity: warning}
          annotations:
            summary: The last good backup is older than two intervals.
            runbook: docs/operations/alerts.md#coordinatorbackupold
        - alert: CoordinatorCertificateExpires
          expr: coordinator_tls_expires_timestamp_seconds - time() < 7 * 86400
          for: 1h
          labels: {severity: warning}
          annotations:
            summary: "{{ $labels.file }} of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
            runbook: docs/operations/alerts.md#coordinatorcertificateexpires
        - alert: CoordinatorCertificateUnusable
          expr: coordinator_tls_files_unusable == 1
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: New certificates of {{ $labels.instance }} cannot be used.
            runbook: docs/operations/alerts.md#coordinatorcertificateunusable
        - alert: CoordinatorRepairStopped
          expr: coordinator_repair_braked == 1
          for: 1m
          labels: {severity: critical}
          annotations:
            summary: Many storage nodes are silent, so repair has stopped.
            runbook: docs/operations/alerts.md#coordinatorrepairstopped
        - alert: CoordinatorReplicasDiffer
          expr: coordinator_problems{kind="replicas_differ"} > 0
          for: 1m
          labels: {severity: critical}
          annotations:
            summary: The replicas have different data, and no majority agrees.
            runbook: docs/operations/alerts.md#coordinatorreplicasdiffer
        - alert: CoordinatorFilesUnreadable
          expr: coordinator_chunks_without_source > 0
          for: 10m
          labels: {severity: critical}
          annotations:
            summary: "{{ $value }} chunks are unavailable or lost."
            runbook: docs/operations/alerts.md#coordinatorfilesunreadable
        - alert: CoordinatorNodeDead
          expr: coordinator_problems{kind="nodes_dead"} > 0
          for: 10m
          labels: {severity: warning}
          annotations:
            summary: "{{ $value }} storage nodes send no heartbeats."
            runbook: docs/operations/alerts.md#coordinatornodedead
        - alert: CoordinatorUnderReplicated
          expr: coordinator_problems{kind="under_replicated"} > 0
          for: 30m
          labels: {severity: warning}
          annotations:
            summary: "{{ $value }} chunks have too few copies, and repair has not caught up."
            runbook: docs/operations/alerts.md#coordinatorunderreplicated
        - alert: CoordinatorNeedsOperator
          expr: coordinator_problems{severity="warning", kind!~"nodes_dead|under_replicated|no_surviving_backup"} > 0 or coordinator_problems{kind="database_refuses_writes"} > 0
          for: 15m
          labels: {severity: warning}
          annotations:
            summary: "`coordinator status` reports {{ $labels.kind }}."
            runbook: docs/operations/alerts.md#coordinatorneedsoperator
    - name: store
      rules:
        - alert: StoreDiskFailed
          expr: store_disk_up == 0
          for: 1m
          labels: {severity: critical}
          annotations:
            summary: "{{ $labels.disk }} of the storage node {{ $labels.instance }} cannot be used."
            runbook: docs/operations/alerts.md#storediskfailed
        - alert: StoreChunksDamaged
          expr: increase(store_damaged_chunks_total[1d]) > 0
          labels: {severity: warning}
          annotations:
            summary: The storage node {{ $labels.instance }} has found damaged chunks.
            runbook: docs/operations/alerts.md#storechunksdamaged
        - alert: StoreFillsUp
          expr: store_available_bytes / (store_available_bytes + store_used_bytes) < 0.1
          for: 15m
          labels: {severity: warning}
          annotations:
            summary: The storage node {{ $labels.instance }} is nearly full.
            runbook: docs/operations/alerts.md#storefillsup

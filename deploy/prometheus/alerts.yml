# What a site cannot say itself, since its own alarms need a majority and a leader. One job for each site, whose name begins with "labkeeper".
groups:
  - name: labkeeper
    rules:
      - alert: LabkeeperNodeSilent
        expr: up{job=~"labkeeper.*"} == 0
        # A machine's restart is over by then.
        for: 3m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} does not answer: run `labkeeper doctor` there" }
      - alert: LabkeeperNoQuorum
        # Also where no node is left to say so.
        expr: count by (job) (up{job=~"labkeeper.*"}) unless max by (job) (labkeeper_raft_has_leader) == 1
        for: 30s
        labels: { severity: critical }
        annotations: { summary: "{{ $labels.job }} has no majority: nothing is driven, and nobody is told of alarms" }
      - alert: LabkeeperBackupOld
        # Two that were due have not been made.
        expr: time() - labkeeper_backup_last_success_timestamp_seconds > 48 * 3600
        for: 1h
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} has made no backup for two days: its log says why" }
      - alert: LabkeeperReplicasDiffer
        expr: max by (job) (increase(labkeeper_replica_mismatches_total[1h])) > 0
        labels: { severity: critical }
        annotations: { summary: "nodes of {{ $labels.job }} have different states: see `labkeeper cluster status`" }

# Alert rules for clusters that are scraped as one Prometheus job each. Every alert has a summary and a recommended action.
groups:
  - name: pbft-cluster
    rules:
      - alert: PbftClusterUnavailable
        # A replica whose snapshot has stalled is not ready, but still votes.
        expr: (sum by (job) ((pbft_unready{reason="snapshot_stalled"} == 1 or on (job, instance) pbft_ready) unless on (job, instance) (pbft_silent{reason="learner"} == 1)) < max by (job) (pbft_quorum)) or (sum by (job) (up{job=~"pbft.*"}) == 0)
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }}: only {{ $value }} replicas are ready and voting, fewer than a quorum"
          action: "No requests are being ordered. Restore the missing replicas; each replica's /readyz explains why it is not ready."
      - alert: PbftClusterDegraded
        expr: sum by (job) (pbft_ready unless on (job, instance) (pbft_silent{reason="learner"} == 1)) < max by (job) (pbft_replicas)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }}: only {{ $value }} replicas are ready and voting"
          action: "The cluster tolerates fewer faults than it should. Each replica's /readyz explains why it is not ready."

  # These rules also work with the metrics of a single replica.
  - name: pbft-service
    rules:
      - alert: PbftNoQuorum
        expr: min by (job) (pbft_unready{reason="no_quorum"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }}: no monitored replica reaches a quorum"
          action: "Either they are cut off, or the cluster has stopped. Run pbft doctor with a client's home."
      - alert: PbftAccountFills
        expr: quantile by (job) (0.5, pbft_fullest_account_percent) >= 80
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }}: an account uses {{ $value }}% of its quota or its leases"
          action: "Its clients are refused at the limit. pbft doctor names it. Delete keys, or run pbft account quota."
      - alert: PbftProposalPending
        expr: quantile by (job) (0.5, pbft_pending_proposals) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }}: a proposal waits for the operators"
          action: "Read it with pbft proposal list. If you agree, run pbft proposal approve."
      - alert: PbftEpochsRunOut
        expr: quantile by (job) (0.5, pbft_epoch) >= 900
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }}: the cluster has made {{ $value }} of its 1,000 changes"
          action: "After the last, no replica can be replaced. Plan the move to a successor, with pbft recover."
      - alert: PbftViewsChange
        # The counter leaves out the rotation of primaries.
        expr: max by (job) (increase(pbft_views_entered_total[10m])) > 5
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }}: {{ $value | humanize }} view changes in 10 minutes"
          action: "Primaries are being replaced repeatedly. Check pbft_view_changes_total by reason, and the network between the replicas."
      # The median, so that a replica that lags or lies neither raises nor hides the alert.
      - alert: PbftStoreFills
        expr: 0.8 <= quantile by (job) (0.5, pbft_store_bytes / (pbft_store_quota_bytes > 0)) < 0.95
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }}: the store uses {{ $value | humanizePercentage }} of its quota"
          action: "Delete keys, or raise the quota with pbft change quota."
      - alert: PbftStoreFull
        expr: quantile by (job) (0.5, pbft_store_bytes / (pbft_store_quota_bytes > 0)) >= 0.95
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }}: the store uses {{ $value | humanizePercentage }} of its quota"
          action: "Writes that would exceed the quota are refused. Delete keys, or raise it with pbft change quota; writes then resume."
      - alert: PbftVersionsDiffer
        expr: count by (job) (count by (job, version) (pbft_build_info)) > 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }}: replicas run {{ $value }} versions"
          action: "Finish the upgrade."

  - name: pbft-replica
    rules:
      - alert: PbftReplicaDown
        expr: up{job=~"pbft.*"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          action: "Check its log for the cause and restart it. Exit code 3 means a configuration error, 6 a disk or port error. If its disk was lost, run pbft member restore."
      - alert: PbftReplicaNotReady
        expr: pbft_unready == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is not ready: {{ $labels.reason }}"
          action: "See its /readyz for details."
      - alert: PbftReplicaHalted
        expr: pbft_silent{reason=~"halted|repairing"} == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} stopped voting ({{ $labels.reason }})"
          action: "Read the alarm at its /status. Keep a copy of data/, find the cause, then follow the alarm's instructions."
      - alert: PbftLearner
        expr: pbft_silent{reason="learner"} == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} lost its journal and runs as a non-voting learner"
          action: "The cluster tolerates one fault fewer. Stop the replica, and give it new keys with pbft member restore."
      - alert: PbftSignerSlow
        expr: pbft_signer_slow == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is held up by its signer"
          action: "Check its ssh-agent, the token or HSM behind that, and the link to the HSM."
      - alert: PbftReplicaRestarts
        expr: changes(process_start_time_seconds{job=~"pbft.*"}[15m]) > 2
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} restarted {{ $value }} times in 15 minutes"
          action: "Check its log for the cause."
      - alert: PbftRequestOwed
        expr: pbft_request_watched_seconds > 10
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has waited {{ $value | humanizeDuration }} for a request to be ordered"
          action: "No primary is ordering the request. Check that there is a quorum and an active view (pbft_view_active)."
      - alert: PbftCheckpointsStall
        expr: >-
          (pbft_executed_sequence > pbft_stable_checkpoint_sequence)
          and changes(pbft_stable_checkpoint_sequence[5m]) == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }}: no checkpoint has become stable for 10 minutes"
          action: "Replicas are missing or their states differ. Compare stable checkpoints and state roots with pbft status."
      - alert: PbftAlarm
        expr: increase(pbft_alarms_total[10m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} raised the alarm {{ $labels.alarm }}"
          action: "Its log has the details and the remedy (event=alarm)."

  - name: pbft-others
    rules:
      - alert: PbftEvidence
        expr: pbft_evidence > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has proof that replica {{ $labels.accused }} is faulty: {{ $labels.kind }}"
          action: "Contact that replica's operator. Get the proof with pbft evidence list and pbft evidence export."
      - alert: PbftPeerMisbehaves
        expr: increase(pbft_peer_refused_total[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} received invalid messages from replica {{ $labels.peer }}"
          action: "See pbft_refused_total for the reason. Contact that replica's operator and check that it runs the same version."
      - alert: PbftPeerUnreachable
        expr: pbft_peer_up == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has no connection to replica {{ $labels.peer }}"
          action: "Check that the replica is running. If it is, check the firewalls and the replicas list in config.toml at both ends."
      - alert: PbftKeyUsedTwice
        expr: increase(pbft_refused_total{from="connection", reason="key_used_twice"}[5m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} sees two processes with one replica's key"
          action: "Run pbft doctor to find the replica, and stop its copy. Lines with event=key_used_twice give both addresses."
      - alert: PbftClocksDiffer
        expr: pbft_proposed_time_ahead_seconds > pbft_clock_drift_limit_seconds / 2
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: batches are {{ $value | humanizeDuration }} ahead of its clock"
          action: "Its clock is behind, or the primary's is ahead. Beyond the drift limit it delays its votes. Check NTP on both machines."
      - alert: PbftStrangers
        expr: sum by (job, instance) (rate(pbft_refused_total{from="connection", reason=~"unknown_key|handshake_failed|other_cluster"}[5m])) > 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} refuses {{ $value | humanize }} connections per second"
          action: "Hosts without a key for this cluster are connecting. Set PBFT_LOG=info,pbft_network=debug to log their addresses, and block them in the firewall."

  - name: pbft-load
    rules:
      - alert: PbftOrderingSlow
        # A higher percentile would measure the requests that meet a rotation of the primary.
        expr: histogram_quantile(0.9, rate(pbft_ordering_delay_seconds_bucket[5m])) > pbft_view_timeout_seconds / 8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: the 90th percentile of the wait for the primary is {{ $value | humanizeDuration }}"
          action: "The cluster is overloaded, or a replica delays requests in its turns as the primary. Compare the replicas' pbft_stage_cpu_seconds_total."
      - alert: PbftClientsBusy
        expr: sum by (job, instance) (rate(pbft_refused_total{from="client", reason="Busy"}[5m])) > 1 unless on (job, instance) pbft_journal_full == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} rejects {{ $value | humanize }} requests per second as Busy"
          action: "The load exceeds the cluster's capacity. Find the bottleneck with pbft_queue_length and pbft_held."
      - alert: PbftRequestsForged
        expr: sum by (job, instance) (rate(pbft_refused_total{from="client", reason="BadSignature"}[5m])) > 0.1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} refuses requests with bad signatures"
          action: "A client is broken or impersonates another. The log shows the sender's transport key (event=refused); pbft client list shows its owner."
      - alert: PbftConnectionsFull
        expr: pbft_client_connections > 0.9 * pbft_client_connections_limit
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} client connections, near its limit"
          action: "Raise limits.client_connections, or make clients reuse their connections."
      - alert: PbftQueueFull
        expr: pbft_queue_length > 0.9 * pbft_queue_limit
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: the queue {{ $labels.queue }} is nearly full"
          action: "The queue's consumer is the bottleneck: core, executor (the service) or journal (the disk)."

  - name: pbft-host
    rules:
      - alert: PbftDiskFull
        expr: pbft_journal_full == 1 or pbft_snapshots_full == 1 or pbft_state_transfer_full == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }}: its disk is full"
          action: "Free up space without deleting anything in data/. The replica resumes automatically."
      - alert: PbftDiskFills
        expr: pbft_disk_free_bytes < 0.1 * pbft_disk_size_bytes and pbft_disk_free_bytes < 10 * 1024^3
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: {{ $value | humanize1024 }}B are left on its disk"
          action: "Free up space: a replica with a full disk does not vote."
      - alert: PbftStateDamaged
        expr: increase(pbft_chunks_damaged_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} found a damaged or missing file of its state"
          action: "The replica repairs itself from the others. Check its disk; the log event damaged_chunk names the file."
      - alert: PbftDiskSlow
        # In a quiet cluster, the one slow write that starts a new segment would otherwise be the 99th percentile.
        expr: >-
          histogram_quantile(0.99, rate(pbft_journal_group_duration_seconds_bucket[5m])) > 0.1
          and increase(pbft_journal_group_duration_seconds_bucket{le="+Inf"}[5m])
            - ignoring (le) increase(pbft_journal_group_duration_seconds_bucket{le="0.1"}[5m]) > 5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: the 99th percentile of journal write time is {{ $value | humanizeDuration }}"
          action: "Every vote waits for the disk. Check what else is using it."
      - alert: PbftFilesRunOut
        expr: process_open_fds{job=~"pbft.*"} > 0.9 * process_max_fds
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} files and sockets open, near its limit"
          action: "Raise LimitNOFILE."
      - alert: PbftLogFlood
        expr: increase(pbft_log_lines_left_out_total[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} dropped {{ $value | humanize }} log lines"
          action: "Lines with event=lines_left_out identify them. The log's reader may have stalled, or a peer or client may be provoking them."
  # node_exporter serves these metrics from the file that `pbft backup run` writes.
  - name: pbft-backup
    rules:
      - alert: PbftBackupFailed
        expr: pbft_backup_failed == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: the last backup of {{ $labels.backup }} failed or was not current"
          action: "Read the log of the unit pbft-backup@{{ $labels.backup }}."
      - alert: PbftBackupStale
        # The last day's highest value, so that a file that disappears raises the alert too.
        expr: time() - max_over_time(pbft_backup_last_success_timestamp_seconds[1d]) > 3 * 3600
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }}: {{ $labels.backup }} has no backup from the last 3 hours"
          action: "Check that pbft-backup@{{ $labels.backup }}.timer is active, and read the unit's log."

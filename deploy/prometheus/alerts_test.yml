# Checks that each situation raises exactly the expected alerts. Run with: promtool test rules alerts_test.yml
rule_files:
  - alerts.yml
evaluation_interval: 1m
tests:
  - name: a healthy cluster under load raises no alert
    interval: 1m
    input_series:
      - { series: 'up{job="pbft",instance="r0"}', values: '1x60' }
      - { series: 'pbft_ready{job="pbft",instance="r0"}', values: '1x60' }
      - { series: 'pbft_ready{job="pbft",instance="r1"}', values: '1x60' }
      - { series: 'pbft_ready{job="pbft",instance="r2"}', values: '1x60' }
      - { series: 'pbft_ready{job="pbft",instance="r3"}', values: '1x60' }
      - { series: 'pbft_quorum{job="pbft",instance="r0"}', values: '3x60' }
      - { series: 'pbft_replicas{job="pbft",instance="r0"}', values: '4x60' }
      - { series: 'pbft_unready{job="pbft",instance="r0",reason="behind"}', values: '0x60' }
      - { series: 'pbft_silent{job="pbft",instance="r0",reason="halted"}', values: '0x60' }
      - { series: 'pbft_views_entered_total{job="pbft",instance="r0"}', values: '1x60' }
      - { series: 'pbft_request_watched_seconds{job="pbft",instance="r0"}', values: '0.01x60' }
      - { series: 'pbft_executed_sequence{job="pbft",instance="r0"}', values: '10+100x60' }
      - { series: 'pbft_stable_checkpoint_sequence{job="pbft",instance="r0"}', values: '0+100x60' }
      - { series: 'pbft_alarms_total{job="pbft",instance="r0",alarm="diverged"}', values: '0x60' }
      - { series: 'pbft_peer_up{job="pbft",instance="r0",peer="1"}', values: '1x60' }
      - { series: 'pbft_peer_refused_total{job="pbft",instance="r0",peer="1"}', values: '3x60' }
      - { series: 'pbft_disk_free_bytes{job="pbft",instance="r0"}', values: '50x60' }
      - { series: 'pbft_disk_size_bytes{job="pbft",instance="r0"}', values: '100x60' }
      - { series: 'pbft_journal_full{job="pbft",instance="r0"}', values: '0x60' }
      - { series: 'pbft_snapshots_full{job="pbft",instance="r0"}', values: '0x60' }
      - { series: 'pbft_queue_length{job="pbft",instance="r0",queue="core_clients"}', values: '10x60' }
      - { series: 'pbft_queue_limit{job="pbft",instance="r0",queue="core_clients"}', values: '4096x60' }
      - { series: 'pbft_proposed_time_ahead_seconds{job="pbft",instance="r0"}', values: '-0.01x60' }
      - { series: 'pbft_clock_drift_limit_seconds{job="pbft",instance="r0"}', values: '5x60' }
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 59m
        exp_samples: []
  - name: a lost replica degrades the cluster and is reported
    interval: 1m
    input_series:
      - { series: 'up{job="pbft",instance="r0"}', values: '1x60' }
      - { series: 'up{job="pbft",instance="r3"}', values: '0x60' }
      - { series: 'pbft_ready{job="pbft",instance="r0"}', values: '1x60' }
      - { series: 'pbft_ready{job="pbft",instance="r1"}', values: '1x60' }
      - { series: 'pbft_ready{job="pbft",instance="r2"}', values: '1x60' }
      - { series: 'pbft_quorum{job="pbft",instance="r0"}', values: '3x60' }
      - { series: 'pbft_replicas{job="pbft",instance="r0"}', values: '4x60' }
      - { series: 'pbft_peer_up{job="pbft",instance="r0",peer="3"}', values: '0x60' }
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 59m
        exp_samples:
          - { labels: '{alertname="PbftReplicaDown"}', value: 1 }
          - { labels: '{alertname="PbftClusterDegraded"}', value: 1 }
          - { labels: '{alertname="PbftPeerUnreachable"}', value: 1 }
  - name: less than a quorum is an outage
    interval: 1m
    input_series:
      - { series: 'pbft_ready{job="pbft",instance="r0"}', values: '0x60' }
      - { series: 'pbft_ready{job="pbft",instance="r1"}', values: '0x60' }
      - { series: 'pbft_quorum{job="pbft",instance="r0"}', values: '3x60' }
      - { series: 'pbft_replicas{job="pbft",instance="r0"}', values: '4x60' }
      - { series: 'pbft_unready{job="pbft",instance="r0",reason="no_quorum"}', values: '1x60' }
      - { series: 'pbft_request_watched_seconds{job="pbft",instance="r0"}', values: '10+60x60' }
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 59m
        exp_samples:
          - { labels: '{alertname="PbftClusterUnavailable"}', value: 1 }
          - { labels: '{alertname="PbftNoQuorum"}', value: 1 }
          - { labels: '{alertname="PbftClusterDegraded"}', value: 1 }
          - { labels: '{alertname="PbftReplicaNotReady"}', value: 1 }
          - { labels: '{alertname="PbftRequestOwed"}', value: 1 }
  - name: no replica can be scraped
    interval: 1m
    input_series:
      - { series: 'up{job="pbft",instance="r0"}', values: '0x60' }
      - { series: 'up{job="pbft",instance="r1"}', values: '0x60' }
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 59m
        exp_samples:
          - { labels: '{alertname="PbftClusterUnavailable"}', value: 1 }
          - { labels: '{alertname="PbftReplicaDown"}', value: 2 }
  - name: a halted replica and its alarm
    interval: 1m
    input_series:
      - { series: 'pbft_silent{job="pbft",instance="r0",reason="halted"}', values: '1x60' }
      - { series: 'pbft_alarms_total{job="pbft",instance="r0",alarm="diverged"}', values: '0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 1 1 1 1 1 1' }
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 59m
        exp_samples:
          - { labels: '{alertname="PbftReplicaHalted"}', value: 1 }
          - { labels: '{alertname="PbftAlarm"}', value: 1 }
  - name: a replica remains a learner for over an hour
    interval: 1m
    input_series:
      - { series: 'pbft_silent{job="pbft",instance="r0",reason="learner"}', values: '1x120' }
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 110m
        exp_samples:
          - { labels: '{alertname="PbftLearner"}', value: 1 }
  - name: a learner does not make up for a lost replica
    interval: 1m
    input_series:
      - { series: 'pbft_ready{job="pbft",instance="r0"}', values: '1x60' }
      - { series: 'pbft_ready{job="pbft",instance="r1"}', values: '1x60' }
      - { series: 'pbft_ready{job="pbft",instance="r2"}', values: '1x60' }
      - { series: 'pbft_quorum{job="pbft",instance="r1"}', values: '3x60' }
      - { series: 'pbft_replicas{job="pbft",instance="r1"}', values: '4x60' }
      - { series: 'pbft_silent{job="pbft",instance="r0",reason="learner"}', values: '1x60' }
      - { series: 'pbft_silent{job="pbft",instance="r1",reason="learner"}', values: '0x60' }
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 50m
        exp_samples:
          - { labels: '{alertname="PbftClusterUnavailable"}', value: 1 }
          - { labels: '{alertname="PbftClusterDegraded"}', value: 1 }
  - name: evidence and invalid messages from a peer
    interval: 1m
    input_series:
      - { series: 'pbft_evidence{job="pbft",instance="r0",accused="2",kind="two_commits"}', values: '1x60' }
      - { series: 'pbft_peer_refused_total{job="pbft",instance="r0",peer="2"}', values: '0+1x60' }
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 59m
        exp_samples:
          - { labels: '{alertname="PbftEvidence"}', value: 1 }
          - { labels: '{alertname="PbftPeerMisbehaves"}', value: 1 }
  - name: rotation, which delays a few requests, is no trouble
    interval: 1m
    input_series:
      - { series: 'pbft_view{job="pbft",instance="r0"}', values: '0+10x60' }
      - { series: 'pbft_rotations_total{job="pbft",instance="r0"}', values: '0+10x60' }
      - { series: 'pbft_views_entered_total{job="pbft",instance="r0"}', values: '0x60' }
      - { series: 'pbft_ordering_delay_seconds_bucket{job="pbft",instance="r0",le="0.05"}', values: '0+970x60' }
      - { series: 'pbft_ordering_delay_seconds_bucket{job="pbft",instance="r0",le="0.2"}', values: '0+1000x60' }
      - { series: 'pbft_ordering_delay_seconds_bucket{job="pbft",instance="r0",le="+Inf"}', values: '0+1000x60' }
      - { series: 'pbft_view_timeout_seconds{job="pbft",instance="r0"}', values: '0.5x60' }
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 59m
        exp_samples: []
  - name: frequent view changes, restarts and mixed versions
    interval: 1m
    input_series:
      - { series: 'pbft_views_entered_total{job="pbft",instance="r0"}', values: '0+1x120' }
      - { series: 'process_start_time_seconds{job="pbft",instance="r0"}', values: '0+60x120' }
      - { series: 'pbft_build_info{job="pbft",instance="r0",version="0.1.0"}', values: '1x120' }
      - { series: 'pbft_build_info{job="pbft",instance="r1",version="0.2.0"}', values: '1x120' }
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 110m
        exp_samples:
          - { labels: '{alertname="PbftViewsChange"}', value: 1 }
          - { labels: '{alertname="PbftReplicaRestarts"}', value: 1 }
          - { labels: '{alertname="PbftVersionsDiffer"}', value: 1 }
  - name: checkpoints that do not become stable
    interval: 1m
    input_series:
      - { series: 'pbft_executed_sequence{job="pbft",instance="r0"}', values: '256x60' }
      - { series: 'pbft_stable_checkpoint_sequence{job="pbft",instance="r0"}', values: '0x60' }
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 59m
        exp_samples:
          - { labels: '{alertname="PbftCheckpointsStall"}', value: 1 }
  - name: clock skew, and connections with unknown or duplicated keys
    interval: 1m
    input_series:
      - { series: 'pbft_proposed_time_ahead_seconds{job="pbft",instance="r0"}', values: '3x60' }
      - { series: 'pbft_clock_drift_limit_seconds{job="pbft",instance="r0"}', values: '5x60' }
      - { series: 'pbft_refused_total{job="pbft",instance="r0",from="connection",reason="unknown_key"}', values: '0+600x60' }
      - { series: 'pbft_refused_total{job="pbft",instance="r0",from="connection",reason="key_used_twice"}', values: '0+30x60' }
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 59m
        exp_samples:
          - { labels: '{alertname="PbftClocksDiffer"}', value: 1 }
          - { labels: '{alertname="PbftStrangers"}', value: 1 }
          - { labels: '{alertname="PbftKeyUsedTwice"}', value: 1 }
  - name: overload
    interval: 1m
    input_series:
      - { series: 'pbft_ordering_delay_seconds_bucket{job="pbft",instance="r0",le="0.05"}', values: '0+10x60' }
      - { series: 'pbft_ordering_delay_seconds_bucket{job="pbft",instance="r0",le="0.1"}', values: '0+1000x60' }
      - { series: 'pbft_ordering_delay_seconds_bucket{job="pbft",instance="r0",le="+Inf"}', values: '0+1000x60' }
      - { series: 'pbft_view_timeout_seconds{job="pbft",instance="r0"}', values: '0.5x60' }
      - { series: 'pbft_refused_total{job="pbft",instance="r0",from="client",reason="Busy"}', values: '0+600x60' }
      - { series: 'pbft_refused_total{job="pbft",instance="r0",from="client",reason="BadSignature"}', values: '0+60x60' }
      - { series: 'pbft_client_connections{job="pbft",instance="r0"}', values: '1000x60' }
      - { series: 'pbft_client_connections_limit{job="pbft",instance="r0"}', values: '1024x60' }
      - { series: 'pbft_queue_length{job="pbft",instance="r0",queue="journal"}', values: '512x60' }
      - { series: 'pbft_queue_limit{job="pbft",instance="r0",queue="journal"}', values: '512x60' }
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 59m
        exp_samples:
          - { labels: '{alertname="PbftOrderingSlow"}', value: 1 }
          - { labels: '{alertname="PbftClientsBusy"}', value: 1 }
          - { labels: '{alertname="PbftRequestsForged"}', value: 1 }
          - { labels: '{alertname="PbftConnectionsFull"}', value: 1 }
          - { labels: '{alertname="PbftQueueFull"}', value: 1 }
  - name: a host runs out of resources
    interval: 1m
    input_series:
      - { series: 'pbft_journal_full{job="pbft",instance="r0"}', values: '1x60' }
      - { series: 'pbft_snapshots_full{job="pbft",instance="r0"}', values: '0x60' }
      - { series: 'pbft_disk_free_bytes{job="pbft",instance="r0"}', values: '5x60' }
      - { series: 'pbft_disk_size_bytes{job="pbft",instance="r0"}', values: '100x60' }
      - { series: 'pbft_journal_group_duration_seconds_bucket{job="pbft",instance="r0",le="0.1"}', values: '0+10x60' }
      - { series: 'pbft_journal_group_duration_seconds_bucket{job="pbft",instance="r0",le="0.2"}', values: '0+1000x60' }
      - { series: 'pbft_journal_group_duration_seconds_bucket{job="pbft",instance="r0",le="+Inf"}', values: '0+1000x60' }
      - { series: 'pbft_chunks_damaged_total{job="pbft",instance="r0"}', values: '0x30 1x29' }
      - { series: 'process_open_fds{job="pbft",instance="r0"}', values: '1000x60' }
      - { series: 'process_max_fds{job="pbft",instance="r0"}', values: '1024x60' }
      - { series: 'pbft_log_lines_left_out_total{job="pbft",instance="r0"}', values: '0+10x60' }
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 59m
        exp_samples:
          - { labels: '{alertname="PbftDiskFull"}', value: 1 }
          - { labels: '{alertname="PbftDiskFills"}', value: 1 }
          - { labels: '{alertname="PbftStateDamaged"}', value: 1 }
          - { labels: '{alertname="PbftDiskSlow"}', value: 1 }
          - { labels: '{alertname="PbftFilesRunOut"}', value: 1 }
          - { labels: '{alertname="PbftLogFlood"}', value: 1 }
  - name: an occasional slow write in a quiet cluster is no alert
    interval: 1m
    input_series:
      - { series: 'pbft_journal_group_duration_seconds_bucket{job="pbft",instance="r0",le="0.1"}', values: '0+10x60' }
      - { series: 'pbft_journal_group_duration_seconds_bucket{job="pbft",instance="r0",le="0.2"}', values: '0+10.5x60' }
      - { series: 'pbft_journal_group_duration_seconds_bucket{job="pbft",instance="r0",le="+Inf"}', values: '0+10.5x60' }
    promql_expr_test:
      - { expr: 'ALERTS', eval_time: 59m, exp_samples: [] }
  - name: a store at 80% of its quota is a warning
    interval: 1m
    input_series:
      - { series: 'pbft_store_bytes{job="pbft",instance="r0"}', values: '80x60' }
      - { series: 'pbft_store_quota_bytes{job="pbft",instance="r0"}', values: '100x60' }
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 59m
        exp_samples:
          - { labels: '{alertname="PbftStoreFills"}', value: 1 }
  - name: a store at 95% of its quota is critical
    interval: 1m
    input_series:
      - { series: 'pbft_store_bytes{job="pbft",instance="r0"}', values: '95x60' }
      - { series: 'pbft_store_quota_bytes{job="pbft",instance="r0"}', values: '100x60' }
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 59m
        exp_samples:
          - { labels: '{alertname="PbftStoreFull"}', value: 1 }
  - name: one replica cannot make the store look full
    interval: 1m
    input_series:
      - { series: 'pbft_store_bytes{job="pbft",instance="r0"}', values: '79x60' }
      - { series: 'pbft_store_quota_bytes{job="pbft",instance="r0"}', values: '100x60' }
      - { series: 'pbft_store_bytes{job="pbft",instance="r1"}', values: '79x60' }
      - { series: 'pbft_store_quota_bytes{job="pbft",instance="r1"}', values: '100x60' }
      - { series: 'pbft_store_bytes{job="pbft",instance="r2"}', values: '100x60' }
      - { series: 'pbft_store_quota_bytes{job="pbft",instance="r2"}', values: '100x60' }
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 59m
        exp_samples: []
  - name: a service without a quota raises no alert
    interval: 1m
    input_series:
      - { series: 'pbft_store_bytes{job="pbft",instance="r0"}', values: '0x60' }
      - { series: 'pbft_store_quota_bytes{job="pbft",instance="r0"}', values: '0x60' }
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 59m
        exp_samples: []
  - name: a backup that fails, stops or disappears raises an alert
    interval: 1m
    input_series:
      - { series: 'pbft_backup_failed{backup="good"}', values: '0x200' }
      - { series: 'pbft_backup_last_success_timestamp_seconds{backup="good"}', values: '0+60x200' }
      - { series: 'pbft_backup_failed{backup="failing"}', values: '0x170 1x30' }
      - { series: 'pbft_backup_last_success_timestamp_seconds{backup="stopped"}', values: '60x200' }
      - { series: 'pbft_backup_last_success_timestamp_seconds{backup="gone"}', values: '60x5' }
    promql_expr_test:
      - expr: 'count by (alertname, backup) (ALERTS{alertstate="firing"})'
        eval_time: 200m
        exp_samples:
          - { labels: '{alertname="PbftBackupFailed",backup="failing"}', value: 1 }
          - { labels: '{alertname="PbftBackupStale",backup="stopped"}', value: 1 }
          - { labels: '{alertname="PbftBackupStale",backup="gone"}', value: 1 }
  - name: the metrics of one replica show why clients are refused
    interval: 1m
    input_series:
      - { series: 'pbft_unready{job="pbft",instance="r0",reason="no_quorum"}', values: '1x20' }
      - { series: 'pbft_fullest_account_percent{job="pbft",instance="r0"}', values: '80x20' }
      - { series: 'pbft_epoch{job="pbft",instance="r0"}', values: '900x20' }
      - { series: 'pbft_pending_proposals{job="pbft",instance="r0"}', values: '1x20' }
      - { series: 'pbft_journal_full{job="pbft",instance="r0"}', values: '1x20' }
      - { series: 'pbft_refused_total{job="pbft",instance="r0",from="client",reason="Busy"}', values: '0+600x20' }
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 19m
        exp_samples:
          - { labels: '{alertname="PbftNoQuorum"}', value: 1 }
          - { labels: '{alertname="PbftReplicaNotReady"}', value: 1 }
          - { labels: '{alertname="PbftAccountFills"}', value: 1 }
          - { labels: '{alertname="PbftEpochsRunOut"}', value: 1 }
          - { labels: '{alertname="PbftProposalPending"}', value: 1 }
          - { labels: '{alertname="PbftDiskFull"}', value: 1 }
  - name: a replica with a stalled snapshot still counts towards the quorum
    interval: 1m
    input_series:
      - { series: 'pbft_ready{job="pbft",instance="r0"}', values: '0x20' }
      - { series: 'pbft_unready{job="pbft",instance="r0",reason="snapshot_stalled"}', values: '1x20' }
      - { series: 'pbft_ready{job="pbft",instance="r1"}', values: '1x20' }
      - { series: 'pbft_ready{job="pbft",instance="r2"}', values: '1x20' }
      - { series: 'pbft_quorum{job="pbft",instance="r0"}', values: '3x20' }
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 19m
        exp_samples:
          - { labels: '{alertname="PbftReplicaNotReady"}', value: 1 }
  - name: a slow signer is named
    interval: 1m
    input_series:
      - { series: 'pbft_signer_slow{job="pbft",instance="r0"}', values: '1x20' }
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 19m
        exp_samples:
          - { labels: '{alertname="PbftSignerSlow"}', value: 1 }

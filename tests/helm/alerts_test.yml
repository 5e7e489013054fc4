# Checks the chart's own alerts. `run` supplies rules.json and the name of the release.
rule_files: [rules.json]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - { series: 'kube_cronjob_created{namespace="pbft",cronjob="RELEASE-good-backup"}', values: '0x200' }
      - { series: 'kube_cronjob_status_active{namespace="pbft",cronjob="RELEASE-good-backup"}', values: '0x200' }
      - { series: 'kube_cronjob_status_last_schedule_time{namespace="pbft",cronjob="RELEASE-good-backup"}', values: '0+60x200' }
      - { series: 'kube_cronjob_created{namespace="pbft",cronjob="RELEASE-failing-backup"}', values: '0x200' }
      - { series: 'kube_cronjob_status_active{namespace="pbft",cronjob="RELEASE-failing-backup"}', values: '0x200' }
      - { series: 'kube_cronjob_status_last_schedule_time{namespace="pbft",cronjob="RELEASE-failing-backup"}', values: '0+60x200' }
      - { series: 'kube_cronjob_status_last_successful_time{namespace="pbft",cronjob="RELEASE-good-backup"}', values: '5+60x200' }
    promql_expr_test:
      - expr: 'count by (alertname, cronjob) (ALERTS{alertstate="firing",cronjob!=""})'
        eval_time: 190m
        exp_samples:
          - { labels: '{alertname="PbftBackupFailed",cronjob="RELEASE-failing-backup"}', value: 1 }
          - { labels: '{alertname="PbftBackupStale",cronjob="RELEASE-failing-backup"}', value: 1 }
  - interval: 1m
    input_series:
      - { series: 'up{job="pbft-pbft-RELEASE",instance="delta"}', values: '1x20 stale' }
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing",instance="delta"})'
        eval_time: 20m
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing",instance="delta"})'
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="PbftReplicaDown"}', value: 1 }

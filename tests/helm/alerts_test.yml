# Checks the chart's own rules. `run` supplies rules.json, the name of the release and the dashboard's query for the backup's age.
rule_files: [rules.json]
evaluation_interval: 1m
tests:
  - name: a backup succeeds, while a CronJob with a similar name fails
    interval: 1m
    input_series:
      - { series: 'kube_cronjob_created{namespace="pbft",cronjob="RELEASE-delta-backup"}', values: '60x200' }
      - { series: 'kube_cronjob_status_active{namespace="pbft",cronjob="RELEASE-delta-backup"}', values: '0x200' }
      - { series: 'kube_cronjob_status_last_schedule_time{namespace="pbft",cronjob="RELEASE-delta-backup"}', values: '0x179 10800x20' }
      - { series: 'kube_cronjob_status_last_successful_time{namespace="pbft",cronjob="RELEASE-delta-backup"}', values: '5x179 10805x20' }
      - { series: 'kube_cronjob_created{namespace="pbft",cronjob="RELEASE-database-backup"}', values: '60x200' }
      - { series: 'kube_cronjob_status_active{namespace="pbft",cronjob="RELEASE-database-backup"}', values: '0x200' }
      - { series: 'kube_cronjob_status_last_schedule_time{namespace="pbft",cronjob="RELEASE-database-backup"}', values: '0+60x200' }
    promql_expr_test:
      - expr: 'count by (alertname, cronjob) (ALERTS{alertstate="firing",cronjob!=""})'
        eval_time: 190m
        exp_samples: []
      - { expr: 'BACKUP_AGE', eval_time: 190m, exp_samples: [{ labels: '{}', value: 595 }] }
  - name: a backup has stopped succeeding
    interval: 1m
    input_series:
      - { series: 'kube_cronjob_created{namespace="pbft",cronjob="RELEASE-delta-backup"}', values: '60x200' }
      - { series: 'kube_cronjob_status_active{namespace="pbft",cronjob="RELEASE-delta-backup"}', values: '0x200' }
      - { series: 'kube_cronjob_status_last_schedule_time{namespace="pbft",cronjob="RELEASE-delta-backup"}', values: '0+60x200' }
      - { series: 'kube_cronjob_status_last_successful_time{namespace="pbft",cronjob="RELEASE-delta-backup"}', values: '300x200' }
      # Another organisation's recent backup must not hide it.
      - { series: 'kube_cronjob_status_last_successful_time{namespace="pbft",cronjob="RELEASE-alpha-backup"}', values: '5+60x200' }
    promql_expr_test:
      - expr: 'count by (alertname, cronjob) (ALERTS{alertstate="firing",cronjob!=""})'
        eval_time: 190m
        exp_samples:
          - { labels: '{alertname="PbftBackupFailed",cronjob="RELEASE-delta-backup"}', value: 1 }
          - { labels: '{alertname="PbftBackupStale",cronjob="RELEASE-delta-backup"}', value: 1 }
      - { expr: 'BACKUP_AGE', eval_time: 190m, exp_samples: [{ labels: '{}', value: 11100 }] }
  - name: a backup has never succeeded
    interval: 1m
    input_series:
      - { series: 'kube_cronjob_created{namespace="pbft",cronjob="RELEASE-delta-backup"}', values: '60x200' }
      - { series: 'kube_cronjob_status_active{namespace="pbft",cronjob="RELEASE-delta-backup"}', values: '0x200' }
      - { series: 'kube_cronjob_status_last_schedule_time{namespace="pbft",cronjob="RELEASE-delta-backup"}', values: '0+60x200' }
    promql_expr_test:
      - expr: 'count by (alertname, cronjob) (ALERTS{alertstate="firing",cronjob!=""})'
        eval_time: 190m
        exp_samples:
          - { labels: '{alertname="PbftBackupFailed",cronjob="RELEASE-delta-backup"}', value: 1 }
          - { labels: '{alertname="PbftBackupStale",cronjob="RELEASE-delta-backup"}', value: 1 }
      - { expr: 'BACKUP_AGE', eval_time: 190m, exp_samples: [{ labels: '{}', value: 11400 }] }
  - name: a replica's pod disappears
    interval: 1m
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

{{- if .Values.monitoring.enabled }}
{{- $job := printf "pbft-%s-%s" .Release.Namespace .Release.Name }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}
  labels: {{ toJson .Values.monitoring.labels }}
spec:
  selector:
    matchLabels: {{ include "pbft.labels" (list $ "replica") }}
  podMetricsEndpoints:
    - port: http
      relabelings:
        # The rules and the dashboard expect one job for each cluster, whose name begins with pbft.
        - { targetLabel: job, replacement: {{ $job }} }
        - { targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_label_pbft_organisation] }
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ .Release.Name }}
  labels: {{ toJson .Values.monitoring.labels }}
spec:
  groups:
    {{- range (.Files.Get "files/alerts.yml" | fromYaml).groups }}
    {{- $rules := list }}
    {{- range .rules }}
    {{- /* The rules that count ready replicas need the metrics of all of them. */}}
    {{- if or (ge (len $.Values.organisations) 4) (not (hasPrefix "PbftCluster" .alert)) }}{{ $rules = append $rules . }}{{ end }}
    {{- end }}
    - {{ toJson (dict "name" .name "rules" $rules) }}
    {{- end }}
    # A pod that is missing or unscheduled is no target, so it has no `up` series that could be 0.
    - name: pbft-pods
      rules:
        {{- range .Values.organisations }}
        - alert: PbftReplicaDown
          expr: {{ printf "absent(up{job=%q, instance=%q})" $job (toString .) | quote }}
          for: 5m
          labels: { severity: warning }
          annotations:
            summary: "{{ . }} has no running pod"
            action: "Run kubectl describe pod {{ $.Release.Name }}-{{ . }}-0, and check its node and its volume."
        {{- end }}
    {{- if .Values.backup.repository }}
    {{- $jobs := printf "{namespace=%q, cronjob=~\"%s-(%s)-backup\"}" .Release.Namespace .Release.Name (join "|" .Values.organisations) }}
    {{- $success := printf "(kube_cronjob_status_last_successful_time%s or kube_cronjob_created%s)" $jobs $jobs }}
    - name: pbft-backup-jobs
      rules:
        # For the dashboard. Like the metric of `pbft backup run`, it is 0 until the first success.
        - record: cronjob:pbft_backup_last_success_timestamp_seconds
          expr: {{ printf "kube_cronjob_status_last_successful_time%s or 0 * kube_cronjob_created%s" $jobs $jobs | quote }}
        - alert: PbftBackupFailed
          expr: {{ printf "kube_cronjob_status_last_schedule_time > %s and kube_cronjob_status_active == 0" $success | quote }}
          for: 5m
          labels: { severity: warning }
          annotations:
            summary: "{{ `{{ $labels.cronjob }}` }}: the last backup failed"
            action: "Read the log of the job's pod."
        - alert: PbftBackupStale
          expr: {{ printf "time() - %s > %v * 3600" $success .Values.backup.maxAgeHours | quote }}
          labels: { severity: critical }
          annotations:
            summary: "{{ `{{ $labels.cronjob }}` }}: there is no recent backup"
            action: "Check that the job's pods are scheduled, and read their logs."
    {{- end }}
{{- end }}

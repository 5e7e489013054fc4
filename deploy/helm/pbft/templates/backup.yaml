{{- $backup := .Values.backup }}
{{- if $backup.repository }}
{{- if not (or $backup.env.PBFT_BACKUP_RECIPIENTS (eq (toString $backup.env.PBFT_BACKUP_UNENCRYPTED) "true")) }}
{{- fail "set backup.env.PBFT_BACKUP_RECIPIENTS to a public key from age-keygen, or backup.env.PBFT_BACKUP_UNENCRYPTED=true" }}
{{- end }}
{{- range .Values.organisations }}
{{- $name := printf "%s-%v" $.Release.Name . }}
{{- $labels := include "pbft.labels" (list $ "backup" .) }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-backup
  labels: {{ $labels }}
spec:
  schedule: {{ quote $backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 1
      # A run that hangs would keep the next from starting. An interrupted upload resumes.
      activeDeadlineSeconds: 21600
      template:
        metadata:
          labels: {{ $labels }}
        spec:
          {{- include "pbft.pod" $ | nindent 10 }}
          serviceAccountName: {{ $backup.serviceAccountName | default $.Values.serviceAccountName | include "pbft.serviceAccount" }}
          restartPolicy: Never
          # Only the replica's node can mount its volume.
          affinity:
            podAffinity:
              requiredDuringSchedulingIgnoredDuringExecution:
                - topologyKey: kubernetes.io/hostname
                  labelSelector:
                    matchLabels: {{ include "pbft.labels" (list $ "replica" .) }}
          containers:
            - name: backup
              {{- include "pbft.container" (list $ "pbft") | nindent 14 }}
              args: [backup, run, "{{ trimSuffix "/" $backup.repository }}/{{ . }}", "--http={{ $name }}-http:7180"]
              env: {{- include "pbft.env" $backup.env | indent 16 }}
                {{- if $backup.caSecret }}
                - { name: SSL_CERT_FILE, value: /ca/ca.crt }
                {{- end }}
              {{- with $backup.credentialsSecret }}
              envFrom:
                - secretRef: { name: {{ quote . }} }
              {{- end }}
              resources: {{ toJson $backup.resources }}
              volumeMounts:
                - { name: home, mountPath: /home }
                {{- if $backup.caSecret }}
                - { name: ca, mountPath: /ca, readOnly: true }
                {{- end }}
                {{- if $.Values.replica.initialStateClaim }}
                - { name: initial-state, mountPath: /home/initial-state, subPath: initial-state, readOnly: true }
                {{- end }}
          volumes:
            - name: home
              persistentVolumeClaim: { claimName: home-{{ $name }}-0 }
            {{- with $backup.caSecret }}
            - name: ca
              secret: { secretName: {{ quote . }}, items: [{ key: ca.crt, path: ca.crt }] }
            {{- end }}
            {{- with $.Values.replica.initialStateClaim }}
            - name: initial-state
              persistentVolumeClaim: { claimName: {{ quote . }} }
            {{- end }}
{{- end }}
{{- end }}

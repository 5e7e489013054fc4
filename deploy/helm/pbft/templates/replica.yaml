{{- if not .Values.organisations }}{{ fail "set organisations, or use the script deploy/helm/install" }}{{ end }}
{{- $replica := .Values.replica }}
{{- $env := deepCopy ($replica.env | default dict) }}
{{- if $replica.tcpPort }}{{ $_ := set $env "PBFT_CONFIG_TCP__LISTEN" "0.0.0.0:7443" }}{{ end }}
{{- if $replica.clientTcpPort }}{{ $_ := set $env "PBFT_CONFIG_TCP__LISTEN_CLIENTS" "0.0.0.0:7444" }}{{ end }}
{{- with $replica.program.command }}
{{- $_ := required "replica.program.command needs images.pbftd: an image that holds pbftd and the program" $.Values.images.pbftd }}
{{- $_ := set $env "PBFT_CONFIG_SERVICE__COMMAND" . }}
{{- $_ := set $env "PBFT_CONFIG_SERVICE__DIRECTORY" $replica.program.directory }}
{{- end }}
{{- $agent := $replica.sshAgent | default dict }}
{{- $socket := "" }}
{{- if or $agent.container $agent.volume }}
{{- $socket = printf "/ssh-agent/%s" ($agent.socket | default "agent.sock") }}
{{- $_ := set $env "SSH_AUTH_SOCK" $socket }}
{{- end }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
spec:
  maxUnavailable: {{ $replica.maxUnavailable }}
  {{- if $replica.maxUnavailable }}
  # Readiness depends on the other organisations, whose outage must not block a drain.
  unhealthyPodEvictionPolicy: AlwaysAllow
  {{- end }}
  selector:
    matchLabels: {{ include "pbft.labels" (list $ "replica") }}
{{- range .Values.organisations }}
{{- $name := printf "%s-%v" $.Release.Name . }}
{{- $labels := include "pbft.labels" (list $ "replica" .) }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
spec:
  # One key, one journal. A second pod would get no journal, and so would not start.
  replicas: 1
  serviceName: {{ $name }}-http
  # A pod that is not ready must still be updated.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{ $labels }}
  volumeClaimTemplates: {{- include "pbft.claim" (list $ $replica.storage) | nindent 4 }}
  template:
    metadata:
      labels: {{ $labels }}
    spec:
      {{- include "pbft.pod" $ | nindent 6 }}
      serviceAccountName: {{ include "pbft.serviceAccount" $.Values.serviceAccountName }}
      # On SIGTERM, a primary hands over to the next replica.
      terminationGracePeriodSeconds: 60
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{ include "pbft.labels" (list $ "replica") }}
      initContainers:
        {{- with $agent.container }}
        - {{ include "pbft.agent" (list . $socket) }}
        {{- end }}
        {{- include "pbft.prepare" (list $ $socket) | nindent 8 }}
      containers:
        - name: replica
          {{- include "pbft.container" (list $ "pbftd") | nindent 10 }}
          args: [start, "--http=0.0.0.0:7180"]
          env: {{- include "pbft.env" $env | indent 12 }}
          resources: {{ toJson $replica.resources }}
          ports:
            - { name: http, containerPort: 7180 }
          startupProbe:
            httpGet: { path: /healthz, port: 7180 }
            periodSeconds: 2
            failureThreshold: 900
          # Readiness depends on the other replicas, so it must not cause a restart.
          livenessProbe:
            httpGet: { path: /healthz, port: 7180 }
            timeoutSeconds: 5
            failureThreshold: 6
          # The disruption budget counts ready pods, so a learner must not be one.
          readinessProbe:
            httpGet: { path: "/readyz?voting", port: 7180 }
            timeoutSeconds: 5
          volumeMounts:
            {{- include "pbft.homeMounts" $ | nindent 12 }}
            {{- if $socket }}
            - { name: ssh-agent, mountPath: /ssh-agent }
            {{- end }}
            {{- if $replica.initialStateClaim }}
            - { name: initial-state, mountPath: /home/initial-state, subPath: initial-state, readOnly: true }
            {{- end }}
      volumes:
        - name: keys
          secret: { secretName: {{ $name }}-replica, defaultMode: 0400 }
        {{- if $socket }}
        - {{ toJson (merge (dict "name" "ssh-agent") ($agent.volume | default (dict "emptyDir" (dict)))) }}
        {{- range $agent.containerVolumes }}
        - {{ toJson . }}
        {{- end }}
        {{- end }}
        {{- with $replica.initialStateClaim }}
        - name: initial-state
          persistentVolumeClaim: { claimName: {{ quote . }} }
        {{- end }}
{{- end }}

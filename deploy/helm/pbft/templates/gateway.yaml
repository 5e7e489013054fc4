{{- $gateway := .Values.gateway }}
{{- if $gateway.enabled }}
{{- if not (or $gateway.tlsSecret $gateway.allowUnauthenticated) }}
{{- fail "set gateway.tlsSecret, gateway.allowUnauthenticated=true or gateway.enabled=false" }}
{{- end }}
{{- /* Values for chart 0.1.2 name only pbftd and pbft, and their registry may lack pbft-gateway. */}}
{{- $program := ternary "pbft" "pbft-gateway" (empty (or .Values.images.registry .Values.images.gateway)) }}
{{- /* The gateway finds a limit on memory itself, but cannot see a request. */}}
{{- $resources := $gateway.resources | default dict }}
{{- $hasBound := or ($resources.limits).memory ($gateway.env).PBFT_GATEWAY_MAX_MEMORY }}
{{- $followsRequest := and ($resources.requests).memory (not $hasBound) }}
{{- range .Values.organisations }}
{{- $name := printf "%s-%v-gateway" $.Release.Name . }}
{{- $labels := include "pbft.labels" (list $ "gateway" .) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
spec:
  {{- include "pbft.families" $ | nindent 2 }}
  selector: {{ $labels }}
  ports:
    - { name: etcd, port: 2379 }
---
# The volume keeps the hand-offs that the gateway has followed, and its secret for passwords.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
spec:
  replicas: 1
  serviceName: {{ $name }}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{ $labels }}
  volumeClaimTemplates: {{- include "pbft.claim" (list $ "1Gi") | nindent 4 }}
  template:
    metadata:
      labels: {{ $labels }}
    spec:
      {{- include "pbft.pod" $ | nindent 6 }}
      serviceAccountName: {{ include "pbft.serviceAccount" $.Values.serviceAccountName }}
      initContainers: {{- include "pbft.prepare" (list $ "") | nindent 8 }}
      containers:
        - name: gateway
          {{- include "pbft.container" (list $ $program) | nindent 10 }}
          args:
            {{- if eq $program "pbft" }}
            - gateway
            {{- end }}
            - --listen=0.0.0.0:2379
            - --advertise-client-urls=http{{ if $gateway.tlsSecret }}s{{ end }}://{{ $name }}.{{ $.Release.Namespace }}.svc:2379
            {{- if $gateway.tlsSecret }}
            - --cert-file=/tls/tls.crt
            - --key-file=/tls/tls.key
            - --trusted-ca-file=/tls/ca.crt
            {{- else }}
            - --allow-unauthenticated
            {{- end }}
          {{- $defaults := dict "PBFT_LOG_FORMAT" "json" "PBFT_SECRET_FILE" "/home/gateway.secret" "TMPDIR" "/tmp" }}
          env: {{- include "pbft.env" (mergeOverwrite $defaults $gateway.env) | indent 12 }}
            {{- if $followsRequest }}
            - name: PBFT_GATEWAY_MAX_MEMORY
              valueFrom:
                resourceFieldRef: { resource: requests.memory }
            {{- end }}
          resources: {{ toJson $gateway.resources }}
          ports:
            - { name: etcd, containerPort: 2379 }
          # The kubelet has no client certificate.
          livenessProbe:
            tcpSocket: { port: 2379 }
            failureThreshold: 6
          readinessProbe:
            tcpSocket: { port: 2379 }
          volumeMounts:
            {{- include "pbft.homeMounts" $ | nindent 12 }}
            - { name: temporary, mountPath: /tmp }
            {{- if $gateway.tlsSecret }}
            - { name: tls, mountPath: /tls, readOnly: true }
            {{- end }}
      volumes:
        - {{ toJson (merge (dict "name" "temporary") ($gateway.temporaryVolume | default (dict "emptyDir" (dict)))) }}
        - name: keys
          secret: { secretName: {{ $.Release.Name }}-{{ . }}-client, defaultMode: 0400 }
        {{- with $gateway.tlsSecret }}
        - name: tls
          secret: { secretName: {{ quote . }}, defaultMode: 0400 }
        {{- end }}
{{- end }}
{{- end }}

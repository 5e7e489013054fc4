{{- $replica := .Values.replica }}
{{- $udp := list (dict "name" "replicas" "protocol" "UDP" "port" (int $replica.port)) }}
{{- with $replica.clientPort }}{{ $udp = append $udp (dict "name" "clients" "protocol" "UDP" "port" (int .)) }}{{ end }}
{{- $udpNumbers := list (int $replica.port) (int $replica.clientPort) }}
{{- $tcp := list }}
{{- with $replica.tcpPort }}
{{- $tcp = append $tcp (dict "name" "replicas-tcp" "protocol" "TCP" "port" (int .) "targetPort" 7443) }}
{{- end }}
{{- with $replica.clientTcpPort }}
{{- $tcp = append $tcp (dict "name" "clients-tcp" "protocol" "TCP" "port" (int .) "targetPort" 7444) }}
{{- end }}
{{- range .Values.organisations }}
{{- $name := printf "%s-%v" $.Release.Name . }}
{{- $labels := include "pbft.labels" (list $ "replica" .) }}

{{- /* A client-side patch tells a service's ports apart by their numbers alone. It cannot add a second port with the same number,
and removing either removes both. So no service gets such a pair, and one that has a pair already must keep it. */}}
{{- $installed := list }}
{{- $pairs := list }}
{{- range ((lookup "v1" "Service" $.Release.Namespace $name).spec).ports }}
{{- if has (int .port) $installed }}{{ $pairs = append $pairs (int .port) }}{{ end }}
{{- $installed = append $installed (int .port) }}
{{- end }}
{{- range $pairs }}
{{- if not (and (has . $udpNumbers) (has . (list (int $replica.tcpPort) (int $replica.clientTcpPort)))) }}
{{- fail (printf "the service %s has port %d for both UDP and TCP, and an upgrade could lose both: keep replica.tcpPort and the other ports as they are, or first run kubectl delete service %s" $name . $name) }}
{{- end }}
{{- end }}
{{- $main := $udp }}
{{- $separate := list }}
{{- range $tcp }}
{{- if and (has .port $udpNumbers) (not (has .port $pairs)) }}
{{- $separate = append $separate . }}
{{- else }}
{{- $main = append $main . }}
{{- end }}
{{- end }}

{{- $services := list (dict "name" $name "ports" $main "annotations" $replica.service.annotations) }}
{{- if $separate }}
{{- $services = append $services (dict "name" (printf "%s-tcp" $name) "ports" $separate "annotations" $replica.service.tcpAnnotations) }}
{{- end }}
{{- range $services }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .name }}
  labels: {{ $labels }}
  annotations: {{ toJson .annotations }}
spec:
  type: {{ $replica.service.type }}
  {{- include "pbft.families" $ | nindent 2 }}
  # A replica becomes ready only after its peers have reached it.
  publishNotReadyAddresses: true
  selector: {{ $labels }}
  ports:
    {{- range .ports }}
    - {{ toJson . }}
    {{- end }}
{{- end }}
---
# The HTTP endpoints have no authentication, so they stay out of the public service.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-http
  labels: {{ $labels }}
spec:
  clusterIP: None
  {{- include "pbft.families" $ | nindent 2 }}
  publishNotReadyAddresses: true
  selector: {{ $labels }}
  ports:
    - { name: http, port: 7180 }
{{- end }}

{{/* The labels of a component. The argument is a list of the root, the component and optionally the organisation. */}}
{{- define "pbft.labels" -}}
{{- $labels := dict "app.kubernetes.io/name" "pbft" "app.kubernetes.io/instance" (first .).Release.Name "app.kubernetes.io/component" (index . 1) }}
{{- if eq (len .) 3 }}{{ $_ := set $labels "pbft-organisation" (last . | toString) }}{{ end }}
{{- toJson $labels }}
{{- end }}

{{/* The settings that all pods share. */}}
{{- define "pbft.pod" -}}
automountServiceAccountToken: false
# The variables for services would begin with PBFT_, as our own do.
enableServiceLinks: false
imagePullSecrets: {{ toJson .Values.images.pullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
{{- end }}

{{/* The settings that all containers share. The argument is a list of the root and the program. */}}
{{- define "pbft.container" -}}
{{- $images := (first .).Values.images }}
{{- $image := get $images (trimPrefix "pbft-" (last .)) }}
{{- if not $image }}
{{- $registry := required "set images.registry to the registry that holds the images of deploy/build" $images.registry }}
{{- $image = printf "%s/%s:%v" (trimSuffix "/" $registry) (last .) ($images.tag | default (first .).Chart.AppVersion) }}
{{- end -}}
image: {{ quote $image }}
terminationMessagePolicy: FallbackToLogsOnError
{{ include "pbft.restricted" . }}
{{- end }}

{{- define "pbft.restricted" -}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{/* The IP families of a service. */}}
{{- define "pbft.families" -}}
ipFamilyPolicy: {{ .Values.ipFamilyPolicy | default "PreferDualStack" }}
{{- with .Values.ipFamilies }}
ipFamilies: {{ toJson . }}
{{- end }}
{{- end }}

{{- define "pbft.homeMounts" -}}
- { name: home, mountPath: /home }
- { name: keys, mountPath: /home/keys, readOnly: true }
{{- end }}

{{/* The init container that makes a home of the volume and the Secret. It fails while a replica has no journal (R16).
The argument is a list of the root and the socket of an SSH agent, which may be empty. */}}
{{- define "pbft.prepare" -}}
- name: prepare
  {{- include "pbft.container" (list (first .) "pbft") | nindent 2 }}
  args: [volume, prepare]
  resources:
    requests: { cpu: 100m, memory: 64Mi }
  volumeMounts: {{- include "pbft.homeMounts" . | nindent 4 }}
  {{- with last . }}
    - { name: ssh-agent, mountPath: /ssh-agent }
  # Checking the grant takes a signature.
  env: {{- include "pbft.env" (dict "SSH_AUTH_SOCK" .) | indent 4 }}
  {{- end }}
{{- end }}

{{/* The container of an SSH agent. As a sidecar, it starts before the replica and stops after it. The argument is a list of the
container in the values and the agent's socket. */}}
{{- define "pbft.agent" -}}
{{- $container := include "pbft.restricted" . | fromYaml }}
{{- /* The probe passes once the agent holds a key. */}}
{{- $probe := dict "exec" (dict "command" (list "ssh-add" "-l")) "periodSeconds" 2 "timeoutSeconds" 5 "failureThreshold" 150 }}
{{- $_ := mergeOverwrite $container (deepCopy (first .)) (dict "name" "ssh-agent" "restartPolicy" "Always") }}
{{- $_ := required "replica.sshAgent.container needs an image" $container.image }}
{{- $_ := set $container "startupProbe" ($container.startupProbe | default $probe) }}
{{- $_ := set $container "env" (prepend ($container.env | default list) (dict "name" "SSH_AUTH_SOCK" "value" (last .))) }}
{{- $mount := dict "name" "ssh-agent" "mountPath" "/ssh-agent" }}
{{- $_ := set $container "volumeMounts" (prepend ($container.volumeMounts | default list) $mount) }}
{{- toJson $container }}
{{- end }}

{{/* The claim of a home, which outlives the release. The argument is a list of the root and the size. */}}
{{- define "pbft.claim" -}}
- metadata: { name: home }
  spec:
    accessModes: [ReadWriteOnce]
    resources:
      requests: { storage: {{ last . | quote }} }
    {{- with (first .).Values.storageClass }}
    storageClassName: {{ quote . }}
    {{- end }}
{{- end }}

{{/* A map as a list of variables. JSON keeps a large number from getting an exponent. */}}
{{- define "pbft.env" -}}
{{- range $name, $value := . }}
- { name: {{ quote $name }}, value: {{ ternary $value (toJson $value) (kindIs "string" $value) | quote }} }
{{- end }}
{{- end }}

{{/* A pod's service account. On an upgrade, Kubernetes would keep the previous account in place of an empty name. */}}
{{- define "pbft.serviceAccount" -}}
{{ . | default "default" | quote }}
{{- end }}

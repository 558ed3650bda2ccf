{{- define "nbos.name" -}}
{{- .Release.Name | trunc 40 | trimSuffix "-" -}}
{{- end -}}

{{- define "nbos.selector" -}}
app.kubernetes.io/name: nbos
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{- define "nbos.labels" -}}
{{ include "nbos.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end -}}

{{- define "nbos.keys" -}}
{{- .Values.secrets.keys | default (printf "%s-keys" (include "nbos.name" .)) -}}
{{- end -}}

{{- define "nbos.workspace" -}}
{{- .Values.workspace.existingClaim | default (printf "%s-workspace" (include "nbos.name" .)) -}}
{{- end -}}

{{- define "nbos.priority" -}}
{{- .Values.priority.className | default (printf "%s-%s" .Release.Namespace (include "nbos.name" .)) -}}
{{- end -}}

{{- /* Of every pod: what each container may do is said beside it. */ -}}
{{- define "nbos.pod" -}}
priorityClassName: {{ include "nbos.priority" . }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . }}
  {{- end }}
{{- end }}
{{- end -}}

{{- define "nbos.user" -}}
runAsNonRoot: true
runAsUser: 1000
runAsGroup: 1000
fsGroup: 1000
fsGroupChangePolicy: OnRootMismatch
seccompProfile: {type: RuntimeDefault}
{{- end -}}

{{- define "nbos.confined" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: {drop: [ALL]}
{{- end -}}

{{- /* Agents find each of two gateways by the name of its pod. */ -}}
{{- define "nbos.join" -}}
{{- $name := include "nbos.name" . -}}
{{- if .Values.gateway.voters -}}
tcp://{{ $name }}-gateway-0.{{ $name }}-links:7400,tcp://{{ $name }}-gateway-1.{{ $name }}-links:7400
{{- else -}}
tcp://{{ $name }}-links:7400
{{- end -}}
{{- end -}}

{{- /* The ids of hosts on these nodes, as `nbos agent` makes them of NBOS_NODE. */ -}}
{{- define "nbos.voters" -}}
{{- $ids := list -}}
{{- range .Values.gateway.voters -}}
{{- $id := regexReplaceAll "[^A-Za-z0-9_-]" . "-" -}}
{{- if gt (len $id) 32 }}{{ $id = printf "%s-%s" (trunc 23 $id) (trunc 8 (sha256sum .)) }}{{ end -}}
{{- $ids = append $ids $id -}}
{{- end -}}
{{- join "," $ids -}}
{{- end -}}

{{- /* The flag for the site file, unless `args` name a file of their own. */ -}}
{{- define "nbos.config" -}}
{{- if not (contains "--config" (join " " .args)) -}}
- --config=/etc/nbos-site/site.json
{{- else if .site -}}
{{- fail "`site` and --config in gateway.args or agents.args exclude each other: remove one" -}}
{{- end -}}
{{- end -}}

{{- if .Values.monitoring.enabled }}
{{- $name := include "nbos.name" . }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels:
    {{- include "nbos.labels" . | nindent 4 }}
    {{- with .Values.monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  # Rules and dashboards know the job as "nbos".
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      {{- include "nbos.selector" . | nindent 6 }}
      app.kubernetes.io/component: gateway
  endpoints:
    - port: http
      path: /metrics
      authorization:
        credentials: {name: {{ include "nbos.keys" . }}, key: token}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels:
    {{- include "nbos.labels" . | nindent 4 }}
    {{- with .Values.monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
{{- /* The gateway of another release must not hide that this one is down. */}}
{{- $own := printf "up{job=\"nbos\", namespace=%q, service=%q}" .Release.Namespace $name }}
{{ .Files.Get "rules.yml" | replace "up{job=\"nbos\"}" $own | indent 2 }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboards
  labels:
    {{- include "nbos.labels" . | nindent 4 }}
    grafana_dashboard: "1"
data:
  {{- range $path, $_ := .Files.Glob "dashboards/*.json" }}
  nbos-{{ base $path }}: {{ $.Files.Get $path | quote }}
  {{- end }}
{{- end }}

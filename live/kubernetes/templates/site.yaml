{{- include "nbos.checkSite" . -}}
{{- /* Also when it is empty: a gateway remembers environments and data sets until a file omits them. */ -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "nbos.name" . }}-site
  labels: {{- include "nbos.labels" . | nindent 4 }}
data:
  site.json: {{ .Values.site | default dict | toJson | quote }}

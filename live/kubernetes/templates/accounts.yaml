{{- /* They have no rights in the cluster, but a cloud can give them some for the store. */ -}}
{{- range $part := list "agents" "gateway" }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "nbos.name" $ }}-{{ $part }}
  labels: {{- include "nbos.labels" $ | nindent 4 }}
  {{- with $.Values.serviceAccount.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
---
{{- end }}

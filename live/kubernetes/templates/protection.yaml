{{- $name := include "nbos.name" . }}
{{- if not .Values.priority.className }}
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: {{ include "nbos.priority" . }}
  labels: {{- include "nbos.labels" . | nindent 4 }}
value: {{ int .Values.priority.value }}
description: Gateway and agents of NotebookOS, which many notebooks depend on
---
{{- end }}
{{- $nodes := 0 }}
{{- range .Values.agents.pools }}{{ $nodes = add $nodes (int .nodes) }}{{ end }}
# One agent at a time is evicted. Budgets that cover a DaemonSet can only say how many pods stay.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}-agents
  labels: {{- include "nbos.labels" . | nindent 4 }}
spec:
  minAvailable: {{ max (int .Values.agents.minAvailable) (sub $nodes 1) }}
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "nbos.selector" . | nindent 6 }}
      app.kubernetes.io/component: agent
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}-gateway
  labels: {{- include "nbos.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "nbos.selector" . | nindent 6 }}
      app.kubernetes.io/component: gateway
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: http}]
      {{- with .Values.networkPolicy.clients }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
    - ports: [{port: links}]
      from:
        - podSelector:
            matchLabels:
              {{- include "nbos.selector" . | nindent 14 }}
              app.kubernetes.io/component: agent
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}-agents
  labels: {{- include "nbos.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "nbos.selector" . | nindent 6 }}
      app.kubernetes.io/component: agent
  policyTypes: [Ingress, Egress]
  ingress:
    - ports: [{port: peers}]
      from:
        - podSelector:
            matchLabels:
              {{- include "nbos.selector" . | nindent 14 }}
              app.kubernetes.io/component: agent
  # Cells may reach the network, but not the address at which clouds give out rights of the node.
  egress:
    - to:
        - ipBlock: {cidr: 0.0.0.0/0, except: [169.254.169.254/32]}
        - ipBlock: {cidr: "::/0", except: ["fd00:ec2::254/128"]}
        # For Cilium and GKE Dataplane V2, no block of addresses includes a pod.
        - namespaceSelector: {}
    # The resolver may be the node, or with GKE's Cloud DNS the address that is excepted above.
    - ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]
    {{- with .Values.networkPolicy.egress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}

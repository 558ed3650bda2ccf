{{- $name := include "nbos.name" . }}
{{- $voters := .Values.gateway.voters }}
{{- $gpus := 0 }}
{{- range .Values.agents.pools }}{{ $gpus = max $gpus (int .gpus) }}{{ end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}-gateway
  labels: {{- include "nbos.labels" . | nindent 4 }}
spec:
  # Kernels go on while there is none. Without voters two would be two systems.
  replicas: {{ if $voters }}2{{ else }}1{{ end }}
  {{- if $voters }}
  # One that starts has heard agents before the other one goes.
  minReadySeconds: 10
  {{- end }}
  serviceName: {{ $name }}-links
  selector:
    matchLabels:
      {{- include "nbos.selector" . | nindent 6 }}
      app.kubernetes.io/component: gateway
  template:
    metadata:
      labels:
        {{- include "nbos.labels" . | nindent 8 }}
        app.kubernetes.io/component: gateway
    spec:
      {{- include "nbos.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}-gateway
      {{- if $voters }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "nbos.selector" . | nindent 20 }}
                    app.kubernetes.io/component: gateway
      {{- else }}
      # Only of two gateways does one need the cluster: it labels its pod when it serves.
      automountServiceAccountToken: false
      {{- end }}
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext: {{- include "nbos.user" . | nindent 8 }}
      containers:
        - name: gateway
          image: {{ .Values.image.program }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - gateway
            - --quiet
            - --data=/data/nbos
            {{ include "nbos.config" (dict "args" .Values.gateway.args "site" .Values.site) }}
            - --keys=/run/secrets/nbos/gateway.keys
            {{- $all := ternary "[::]" "0.0.0.0" .Values.gateway.ipv6 }}
            - --listen={{ $all }}:7400
            - --host={{ $all }}
            - --port=8888
            # The ingress has the certificate.
            - --behind-proxy
            # A proxy that reuses a connection which the gateway is closing answers 502. Load balancers
            # keep idle connections for up to ten minutes.
            - --set=keepAliveMs={{ dig "keepAliveMs" 620000 (.Values.site | default dict) | toJson | trimAll "\"" }}
            - --workspace=/srv/notebooks
            - --store={{ include "nbos.store" . }}
            - --hosts={{ .Values.gateway.hosts }}
            - --gpus-per-host={{ $gpus }}
            {{- if $voters }}
            - --voters={{ include "nbos.voters" . }}
            {{- end }}
            {{- if .Values.secrets.openid }}
            - --openid=/run/secrets/openid/openid.json
            {{- end }}
            {{- /* A gateway remembers these, so values that no longer name one must switch it off. */}}
            {{- $named := printf "%s %s" (join " " .Values.gateway.args) (ternary "--openid" "" (not (empty .Values.secrets.openid))) }}
            {{- range list "--openid" "--jupyterhub" "--url" }}
            {{- if not (contains . $named) }}
            - {{ . }}={{ dig "gateway" (trimPrefix "--" .) "none" ($.Values.site | default dict) }}
            {{- end }}
            {{- end }}
            {{- range .Values.gateway.args }}
            - {{ . | quote }}
            {{- end }}
          env:
            - {name: NBOS_TOKEN_FILE, value: /run/secrets/nbos/token}
            - {name: NBOS_LOG_TO, value: stdout}
            - {name: XDG_STATE_HOME, value: /data/state}
            {{- if $voters }}
            - name: NBOS_POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            {{- end }}
          {{- with .Values.secrets.store }}
          envFrom:
            - secretRef: {name: {{ . }}}
          {{- end }}
          ports:
            - {name: http, containerPort: 8888}
            - {name: links, containerPort: 7400}
          readinessProbe:
            {{- if $voters }}
            # One that waits for the other to fail is ready, too.
            tcpSocket: {port: http}
            {{- else }}
            # Ready means that enough agents have told what they have.
            httpGet: {path: /healthz, port: http}
            {{- end }}
            periodSeconds: 5
          livenessProbe:
            tcpSocket: {port: http}
            initialDelaySeconds: 60
            periodSeconds: 20
            timeoutSeconds: 10
          resources: {{- toYaml .Values.gateway.resources | nindent 12 }}
          securityContext: {{- include "nbos.confined" . | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: workspace, mountPath: /srv/notebooks}
            - {name: keys, mountPath: /run/secrets/nbos, readOnly: true}
            {{- if .Values.secrets.openid }}
            - {name: openid, mountPath: /run/secrets/openid, readOnly: true}
            {{- end }}
            - {name: tmp, mountPath: /tmp}
            - {name: site, mountPath: /etc/nbos-site, readOnly: true}
            {{- with .Values.gateway.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      {{- with .Values.gateway.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.gateway.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      volumes:
        - name: workspace
          persistentVolumeClaim: {claimName: {{ include "nbos.workspace" . }}}
        - name: keys
          secret:
            secretName: {{ include "nbos.keys" . }}
            items:
              - {key: gateway.keys, path: gateway.keys}
              - {key: token, path: token}
        {{- with .Values.secrets.openid }}
        - name: openid
          secret: {secretName: {{ . }}}
        {{- end }}
        - name: tmp
          emptyDir: {}
        - name: site
          configMap: {name: {{ $name }}-site}
        {{- with .Values.gateway.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.gateway.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.gateway.storage.size }}}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels:
    {{- include "nbos.labels" . | nindent 4 }}
    app.kubernetes.io/component: gateway
spec:
  selector:
    {{- include "nbos.selector" . | nindent 4 }}
    app.kubernetes.io/component: gateway
    {{- if $voters }}
    nbos-leads: "yes"
    {{- end }}
  ports:
    - {name: http, port: 80, targetPort: http}
---
# Agents must reach a gateway that is not ready: it becomes ready by what they tell.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-links
  labels: {{- include "nbos.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "nbos.selector" . | nindent 4 }}
    app.kubernetes.io/component: gateway
  ports:
    - {name: links, port: 7400, targetPort: links}
{{- if not .Values.workspace.existingClaim }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ include "nbos.workspace" . }}
  labels: {{- include "nbos.labels" . | nindent 4 }}
  # Notebooks stay when the release is removed.
  annotations: {helm.sh/resource-policy: keep}
spec:
  accessModes: [ReadWriteMany]
  {{- with .Values.workspace.className }}
  storageClassName: {{ . }}
  {{- end }}
  resources:
    requests: {storage: {{ .Values.workspace.size }}}
{{- end }}

{{- $ := . }}
{{- $name := include "nbos.name" . }}
{{- $contained := eq .Values.kernels "containers" }}
{{- $path := .Values.agents.storage.path }}
{{- $handOver := max 0 (sub (int .Values.agents.gracePeriodSeconds) 15) }}
{{- /* After the handover, an agent has three minutes to save variables and end its kernels. */}}
{{- $stop := add $handOver 180 }}
{{- range $pool := .Values.agents.pools }}
{{- $hasGpus := gt (int $pool.gpus) 0 }}
{{- $claims := and $hasGpus $pool.deviceClass }}
{{- $hostPID := and $contained $hasGpus $.Values.agents.hostPID }}
{{- $enforces := and $hostPID $.Values.agents.enforceLeases }}
{{- $login := and $contained (or $.Values.image.kernelPullSecret (first $.Values.image.pullSecrets)) }}
{{- if $claims }}
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata:
  name: {{ $name }}-gpus-{{ $pool.name }}
  labels: {{- include "nbos.labels" $ | nindent 4 }}
spec:
  spec:
    devices:
      requests:
        - name: gpus
          exactly: {deviceClassName: {{ $pool.deviceClass }}, allocationMode: ExactCount, count: {{ int $pool.gpus }}}
---
{{- end }}
apiVersion: apps/v1
kind: {{ if $pool.nodes }}Deployment{{ else }}DaemonSet{{ end }}
metadata:
  name: {{ $name }}-agents-{{ $pool.name }}
  labels: {{- include "nbos.labels" $ | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "nbos.selector" $ | nindent 6 }}
      app.kubernetes.io/component: agent
      nbos-pool: {{ $pool.name }}
  {{- if $pool.nodes }}
  replicas: {{ int $pool.nodes }}
  strategy:
    rollingUpdate: {maxUnavailable: 1, maxSurge: 0}
  progressDeadlineSeconds: {{ add 600 $stop }}
  {{- else }}
  updateStrategy:
    rollingUpdate: {maxUnavailable: 1}
  {{- end }}
  # The replicas of one node are in step again before those of the next go.
  minReadySeconds: 30
  template:
    metadata:
      labels:
        {{- include "nbos.labels" $ | nindent 8 }}
        app.kubernetes.io/component: agent
        nbos-pool: {{ $pool.name }}
      {{- if and $contained $hasGpus $.Values.agents.cdiAnnotation }}
      annotations:
        nvidia.cdi.k8s.io/container.engine: management.nvidia.com/gpu=all
      {{- end }}
    spec:
      {{- include "nbos.pod" $ | nindent 6 }}
      serviceAccountName: {{ $name }}-agents
      {{- if $pool.nodes }}
      # An agent is named after its node, and has its state there.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "nbos.selector" $ | nindent 18 }}
                  app.kubernetes.io/component: agent
      {{- end }}
      {{- if $hostPID }}
      # The driver names the processes on a card by their ids on the node.
      hostPID: true
      {{- else if $contained }}
      # The process ids that the engine reports must mean the same to the agent.
      shareProcessNamespace: true
      {{- end }}
      {{- if $claims }}
      resourceClaims:
        - {name: gpus, resourceClaimTemplateName: {{ $name }}-gpus-{{ $pool.name }}}
      {{- end }}
      {{- with $.Values.agents.runtimeClassName }}
      runtimeClassName: {{ . }}
      {{- end }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ $stop }}
      {{- if $contained }}
      securityContext: {seccompProfile: {type: RuntimeDefault}}
      # A sidecar ends after the agent, whose kernels need it until they are handed over.
      initContainers:
        - name: engine
          image: {{ $.Values.image.engine }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          restartPolicy: Always
          # Without --icc=false, users' kernels reach each other on the network `bridge`. The flag
          # needs br_netfilter on the node, so only sites with a network get it.
          args: [{{ if contains "network" (toJson (list (get ($.Values.site | default dict) "docker") $.Values.agents.args)) }}--icc=false, {{ end }}--host=unix:///var/lib/notebookos/docker.sock, --data-root=/var/lib/notebookos/engine]
          env:
            - {name: NVIDIA_VISIBLE_DEVICES, value: {{ if and $hasGpus (not $claims) }}all{{ else }}void{{ end }}}
            - {name: NVIDIA_DRIVER_CAPABILITIES, value: "compute,utility"}
          # It starts containers and binds GPUs of the node to them.
          securityContext: {privileged: true}
          resources:
            {{- $ofKernels := deepCopy $.Values.agents.kernelResources }}
            {{- if $claims }}
            {{- $_ := set $ofKernels "claims" (list (dict "name" "gpus")) }}
            {{- end }}
            {{- toYaml $ofKernels | nindent 12 }}
          startupProbe:
            exec:
              command:
                - sh
                - -c
                - |
                  {{- if $hasGpus }}
                  command -v nvidia-smi >/dev/null || {
                    echo "the engine has no NVIDIA driver: set agents.runtimeClassName or agents.cdiAnnotation"
                    exit 1
                  }
                  {{- end }}
                  docker --host=unix:///var/lib/notebookos/docker.sock version
            periodSeconds: 2
            # On a busy node, Docker's client takes longer than the default of one second.
            timeoutSeconds: 10
            failureThreshold: 60
          volumeMounts:
            # The engine mounts folders by their path, so that both have them under the same one.
            - {name: data, mountPath: /var/lib/notebookos}
            - {name: workspace, mountPath: /srv/notebooks}
            {{- with $.Values.agents.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      {{- else }}
      securityContext: {{- include "nbos.user" $ | nindent 8 }}
      {{- end }}
      containers:
        - name: agent
          image: {{ if $contained }}{{ $.Values.image.program }}{{ else }}{{ $.Values.image.processes }}{{ end }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          args:
            - agent
            - --quiet
            - --join={{ include "nbos.join" $ }}
            - --listen=[$(POD_IP)]:7401
            - --keys=/run/secrets/nbos/agents.keys
            - --data=/var/lib/notebookos/agent
            {{ include "nbos.config" (dict "args" $.Values.agents.args "site" $.Values.site) }}
            - --workspace=/srv/notebooks
            - --store={{ include "nbos.store" $ }}
            {{- if $contained }}
            - --docker=unix:///var/lib/notebookos/docker.sock
            - --image={{ $.Values.image.kernel }}
            - --container-user=1000:1000
            {{- else }}
            # Kernels are processes of this pod, and nothing else of the node is.
            - --trust-network
            {{- end }}
            - --set=handOverMs={{ mul $handOver 1000 }}
            {{- range $.Values.agents.args }}
            - {{ . | quote }}
            {{- end }}
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            # Its id, so that a new pod of the node goes on with what the last one had.
            - name: NBOS_NODE
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - {name: NBOS_LOG_TO, value: stdout}
            # Sockets of kernels.
            - {name: XDG_RUNTIME_DIR, value: /var/lib/notebookos}
            - {name: HOME, value: /tmp}
            {{- if $login }}
            - {name: DOCKER_CONFIG, value: /run/secrets/registry}
            {{- end }}
          {{- with $.Values.secrets.store }}
          envFrom:
            - secretRef: {name: {{ . }}}
          {{- end }}
          ports:
            - {name: peers, containerPort: 7401}
          readinessProbe:
            tcpSocket: {port: peers}
            periodSeconds: 5
          resources:
            {{- $resources := deepCopy $.Values.agents.resources }}
            {{- if $claims }}
            {{- $_ := set $resources "claims" (list (dict "name" "gpus")) }}
            {{- else if $hasGpus }}
            {{- $limits := merge (dict "nvidia.com/gpu" (int $pool.gpus)) ($resources.limits | default dict) }}
            {{- $_ := set $resources "limits" $limits }}
            {{- end }}
            {{- toYaml $resources | nindent 12 }}
          {{- if $enforces }}
          # It opens and closes GPUs in the cgroups of kernels. Through the engine it has these rights anyway.
          securityContext: {privileged: true, readOnlyRootFilesystem: true}
          {{- else if $contained }}
          # Root, since containers of other users write below its folders; SYS_NICE lets it come before
          # the work of kernels on a busy node.
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL], add: [SYS_NICE, CHOWN, DAC_OVERRIDE, FOWNER, KILL]}
          {{- else }}
          securityContext: {{- include "nbos.confined" $ | nindent 12 }}
          {{- end }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/notebookos}
            - {name: workspace, mountPath: /srv/notebooks}
            - {name: keys, mountPath: /run/secrets/nbos, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            - {name: site, mountPath: /etc/nbos-site, readOnly: true}
            {{- with $.Values.agents.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
            {{- if $login }}
            - {name: registry, mountPath: /run/secrets/registry, readOnly: true}
            {{- end }}
            {{- if $enforces }}
            - {name: cgroups, mountPath: /sys/fs/cgroup}
            - {name: bpf, mountPath: /sys/fs/bpf}
            {{- end }}
            {{- if not $contained }}
            - {name: shm, mountPath: /dev/shm}
            {{- end }}
      {{- with $pool.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $.Values.agents.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      volumes:
        - name: data
          {{- if and $contained $path }}
          hostPath: {path: {{ $path }}, type: DirectoryOrCreate}
          {{- else }}
          emptyDir: {}
          {{- end }}
        - name: workspace
          persistentVolumeClaim: {claimName: {{ include "nbos.workspace" $ }}}
        - name: keys
          secret:
            secretName: {{ include "nbos.keys" $ }}
            items:
              - {key: agents.keys, path: agents.keys}
        - name: tmp
          emptyDir: {}
        - name: site
          configMap: {name: {{ $name }}-site}
        {{- with $.Values.agents.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- if $login }}
        - name: registry
          secret:
            secretName: {{ $login }}
            # As for the node, a pull secret that is missing does not keep the pod from starting.
            optional: true
            items:
              - {key: .dockerconfigjson, path: config.json}
        {{- end }}
        {{- if $enforces }}
        - name: cgroups
          hostPath: {path: /sys/fs/cgroup, type: Directory}
        - name: bpf
          hostPath: {path: /sys/fs/bpf, type: Directory}
        {{- end }}
        {{- if not $contained }}
        # The runtime's 64 MB are too little for PyTorch's data loaders.
        - name: shm
          emptyDir: {medium: Memory, sizeLimit: {{ $.Values.agents.sharedMemory }}}
        {{- end }}
---
{{- end }}

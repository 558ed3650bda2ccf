# What can be set, with its default. values.schema.json refuses names and types that are not here.

image:
  # The program; live/swarm/Dockerfile makes it.
  program: notebookos/nbos:1
  # What kernels run in. Agents pull it, if its name begins with a registry. `nbos image build` makes
  # notebookos/kernel:2 with Python 3.15, for a new site, and notebookos/kernel:1 with Python 3.11.
  kernel: notebookos/kernel:1
  # The Docker engine beside each agent, which starts kernels; engine/Dockerfile makes it.
  engine: notebookos/engine:1
  # Program and Python in one, for `kernels: processes`; processes/Dockerfile makes it.
  processes: notebookos/processes:1
  pullPolicy: IfNotPresent
  # Names of secrets with which nodes read a private registry.
  pullSecrets: []
  # The secret of type kubernetes.io/dockerconfigjson with which agents pull kernel images; "" for the
  # first of pullSecrets. The rights of the node do not apply to these pulls.
  kernelPullSecret: ""

# containers: each kernel in a container of its own. This needs a privileged sidecar on GPU nodes.
# processes: kernels are processes of the agent's pod, without any privilege. They can reach each
# other's files, so that one installation is for one team: a second user needs site.gateway.trustUsers.
kernels: containers

# The site file (docs/reference/site-file.md): environments, data sets and options. Helm refuses a
# setting that the chart decides. The gateway follows changes; agents read it when they start.
site: {}

# Secrets of yours take the place of those that the installation makes.
secrets:
  # With gateway.keys and agents.keys (`nbos keys --out FOLDER`), and token: the first administrator's.
  keys: ""
  # Environment variables for the store of state, such as AWS_ACCESS_KEY_ID.
  store: ""
  # With openid.json, which names the provider with which people sign in: see docs/login.md.
  openid: ""

# For the accounts of gateway and agents, RELEASE-gateway and RELEASE-agents. They can give rights on the
# store without a secret, such as {eks.amazonaws.com/role-arn: "arn:aws:iam::123456789012:role/nbos"}.
serviceAccount:
  annotations: {}

gateway:
  # The most agents at a time.
  hosts: 16
  # Names of 3 or 5 nodes with agents. They start a second gateway, which takes over within seconds, and
  # decide which of the two serves: more than half of them must be there.
  voters: []
  # Listen on both families of addresses. Needed where pods have IPv6 addresses only, or first.
  ipv6: false
  # More words for `nbos gateway`, such as --policy=notebookos or --set=hibernateAfterMin=10.
  args: []
  # More volumes of the pod and their mounts, as Kubernetes writes them.
  extraVolumes: []
  extraVolumeMounts: []
  storage: {size: 10Gi, className: ""}
  resources:
    requests: {cpu: 500m, memory: 1Gi}
    limits: {memory: 2Gi}
  nodeSelector: {}
  tolerations: []

agents:
  # One pool for each kind of node. `gpus` are all GPUs that such a node has: Kubernetes then
  # gives none of them to others. 0 is for nodes without any. On a cluster that hands GPUs out by DRA
  # (Kubernetes 1.34), add `deviceClass: gpu.nvidia.com`.
  # Add `nodes`, the number of such nodes, so that `kubectl drain` hands kernels over. Without it the pool
  # is a DaemonSet, which finds all nodes by itself, and which a drain skips.
  pools:
    - name: gpu
      gpus: 8
      nodeSelector: {nvidia.com/gpu.present: "true"}
  # More words for `nbos agent`, such as --memory-mb=16000.
  args: []
  # More volumes of the pod, such as data sets, and their mounts in both the agent and its engine.
  extraVolumes: []
  extraVolumeMounts: []
  # A stopping agent has this time, less 15 s, to finish cells and to hand its kernels over. The
  # agent then interrupts the remaining cells, and has up to 180 s more to save their variables.
  gracePeriodSeconds: 180
  # Evictions leave at least so many agents, and all but one of the pools' `nodes`.
  minAvailable: 1
  # Where agents keep the state of kernels. `path` is a folder of the node, which survives its pod.
  # With "" the state lasts as long as the pod, and the replicas on other nodes have it.
  # `kernels: processes` always works like that.
  storage: {path: /var/lib/notebookos}
  # Of the agent. With `kernels: processes`, they include all kernels of the node.
  resources:
    requests: {cpu: "1", memory: 2Gi}
    limits: {}
  # With `kernels: containers`: of the engine and all kernels of the node. Request most of the node, or
  # Kubernetes gives it to other pods too. Reaching a memory limit here can end all kernels of the node.
  # Agents cannot see that limit, so with one also give the gateway --set=hibernateAfterMin=60.
  kernelResources:
    requests: {cpu: "1", memory: 2Gi}
    limits: {}
  # With `kernels: processes`: the size of /dev/shm, whose content counts as memory of the pod.
  sharedMemory: 8Gi
  # Of containers with NVIDIA's driver, where that is not the default, as with GPU Operator 25.10: nvidia.
  runtimeClassName: ""
  # Asks for the driver by annotation, where GPU Operator runs with its NRI plugin and has no runtime class.
  cdiAnnotation: false
  # Lets agents of `kernels: containers` see which kernel uses which GPU. Without it and with a driver
  # before 595, a kernel that uses a GPU without a lease is not noticed.
  hostPID: true
  # With hostPID: agents are privileged, and deny each kernel the GPUs that it has no lease for. Without
  # it, they only end a kernel that they find on such a GPU.
  enforceLeases: true
  tolerations:
    - {key: nvidia.com/gpu, operator: Exists}

# Notebooks and files: the same on gateway and agents, so the class must offer ReadWriteMany.
workspace:
  existingClaim: ""
  size: 100Gi
  className: ""

# Where state outlives all agents: "none", or a URL such as s3://bucket/nbos.
store: none

ingress:
  enabled: false
  className: ""
  host: notebooks.example.com
  # A secret of type kubernetes.io/tls; cert-manager can make it, asked by an annotation.
  tlsSecret: notebooks-tls
  annotations: {}

networkPolicy:
  enabled: true
  # Who may reach the gateway's HTTP port; empty: everybody in the cluster.
  clients: []
  # More egress rules for agents and their kernels. These reach everything but the cloud's metadata
  # address and, on Cilium, the nodes.
  egress: []

# The class of gateway and agents: they go after all else when a node is short.
priority:
  # Of yours; "" makes one with this value.
  className: ""
  value: 1000000

# Needs the Prometheus operator; Grafana finds the dashboards by their label.
monitoring:
  enabled: false
  labels: {}

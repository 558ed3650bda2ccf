# NotebookOS on a Docker Swarm: one gateway, and an agent on each node that runs kernels.
#
# It needs a Swarm (docker swarm init, docker swarm join), and the command nbos on one machine.
#
#   docker build -f live/swarm/Dockerfile -t notebookos/nbos:1 .   # in a checkout: on each node,
#   export NBOS_KERNEL_IMAGE=notebookos/kernel:2                   # or for a registry of yours
#   docker build --build-arg PYTHON=3.15 -t $NBOS_KERNEL_IMAGE live/image
#   export NBOS_SECRETS=$HOME/nbos-secrets                         # never in a checkout
#   nbos keys --data "$NBOS_SECRETS" --out "$NBOS_SECRETS"         # gateway.keys, agents.keys
#   openssl rand -hex 24 > "$NBOS_SECRETS"/token                   # of the first administrator
#   cp YOUR.crt "$NBOS_SECRETS"/tls.crt; cp YOUR.key "$NBOS_SECRETS"/tls.key
#   mkdir -p /var/lib/notebookos                                   # on each node
#   install -d -o 1000 -g 1000 /srv/notebooks                      # on each node
#   export NBOS_GPUS=8                                             # the most GPUs of a node
#   export NBOS_PLACE="node.hostname == $(hostname)"               # the node of the gateway
#   docker stack deploy -c live/swarm/stack.yaml nbos
#
# The gateway's volume is local to its node, so give the same NBOS_PLACE at every deployment. Without
# it the gateway runs on any manager, and on another one it has no users, tokens or archived kernels.
# Give the same NBOS_KERNEL_IMAGE too: without it, kernels use notebookos/kernel:1, with Python 3.11.
#
# /srv/notebooks must be the same files on all nodes, such as an NFS mount. Kernels and the gateway
# run as user 1000:1000, so that each can change what the other has saved there.
#
# The state store is a Redis on the gateway's node, which holds up to NBOS_REDIS_MEMORY (8gb) of saved
# variables. For more, mount one shared directory on all nodes before the first deployment:
#   export NBOS_STORE=file:/var/lib/notebookos/store NBOS_REDIS=0
#
# Kernels reach what their node reaches, but not each other. NBOS_NETWORK=none gives them no network.
#
# GPUs: a node needs NVIDIA's driver and container toolkit, and its engine must start containers by
# them, since a stack cannot ask for GPUs:
#   nvidia-ctk runtime configure --runtime=docker --set-as-default && systemctl restart docker
# The agent then finds the GPUs of its node; `nbos hosts` lists them. A stack cannot let it see the
# processes of its node either. So it lends whole GPUs, and nothing stops a kernel that uses a GPU
# which others hold.
#
# A second gateway on another node takes over when the first is lost. Three or five nodes decide
# which of them serves. docs/deploying.md says more, also how clients find the one that serves.
#   export NBOS_VOTERS=node1,node2,node3 NBOS_SECOND=1 NBOS_SECOND_PLACE="node.hostname == node2"
#   export NBOS_JOIN=tcp://gateway:7400,tcp://second:7400
version: "3.8"

services:
  gateway: &gateway
    image: "${NBOS_IMAGE:-notebookos/nbos:1}"
    # That of kernels: see --container-user below.
    user: "1000:1000"
    command:
      - gateway
      - --quiet
      - --data=/data
      - --keys=/run/secrets/gateway.keys
      - --listen=0.0.0.0:7400
      - --host=0.0.0.0
      - --port=8888
      - --tls-cert=/run/secrets/tls.crt
      - --tls-key=/run/secrets/tls.key
      - --workspace=/srv/notebooks
      - --hosts=${NBOS_HOSTS:-16}
      - --gpus-per-host=${NBOS_GPUS:-0}
      - --voters=${NBOS_VOTERS:-none}
    environment:
      NBOS_TOKEN_FILE: /run/secrets/token
      # That user may have no home in the image.
      XDG_STATE_HOME: /data/state
    networks: [links]
    ports:
      - {target: 8888, published: 8888, protocol: tcp, mode: host}
    volumes:
      - gateway:/data
      - /srv/notebooks:/srv/notebooks
    secrets: [gateway.keys, token, tls.crt, tls.key]
    deploy: &one
      replicas: 1
      # Its name is its address: an address in between would end links that are at rest.
      endpoint_mode: dnsrr
      placement:
        constraints: ["${NBOS_PLACE:-node.role == manager}"]
      # Never two at a time on one data directory.
      update_config: {order: stop-first}

  # On another node, since both publish the same port of theirs.
  second:
    <<: *gateway
    deploy:
      <<: *one
      replicas: ${NBOS_SECOND:-0}
      placement:
        constraints: ["${NBOS_SECOND_PLACE:-node.role == manager}"]

  agent:
    image: "${NBOS_IMAGE:-notebookos/nbos:1}"
    hostname: "{{.Node.Hostname}}"
    command:
      - agent
      - --quiet
      - --join=${NBOS_JOIN:-tcp://gateway:7400}
      - --keys=/run/secrets/agents.keys
      - --data=/var/lib/notebookos
      - --docker=unix:///var/run/docker.sock
      - --image=${NBOS_KERNEL_IMAGE:-notebookos/kernel:1}
      - --container-user=1000:1000
      - --network=${NBOS_NETWORK:-nbos}
      - --store=${NBOS_STORE:-redis://store:6379/0/nbos}
      - --workspace=/srv/notebooks
      # An update waits 20 s for cells and jobs. Then it interrupts the cells and saves their
      # variables. It cannot wait much longer: after a minute, Swarm goes on to the next node.
      - --set=handOverMs=20000
    environment:
      # By these NVIDIA's toolkit lets a container run nvidia-smi; other nodes ignore them.
      NVIDIA_VISIBLE_DEVICES: all
      NVIDIA_DRIVER_CAPABILITIES: utility
      # Where sockets of kernels are. The engine mounts folders by their path on the node, so that
      # the agent must have them under the same path.
      XDG_RUNTIME_DIR: /var/lib/notebookos
    networks: [links, store]
    volumes:
      - /var/run/docker.sock:/var/run/docker.sock
      - /var/lib/notebookos:/var/lib/notebookos
      - /srv/notebooks:/srv/notebooks
    secrets: [agents.keys]
    # Longer than any handOverMs. The agent limits its own stop, to that and three more minutes.
    # The new agent starts once the old agent has released its data.
    stop_grace_period: 600h
    # What lets it come before the work of kernels on a busy node.
    cap_add: [SYS_NICE]
    deploy:
      mode: global
      # The replicas of one node are in step again before those of the next go.
      update_config: {parallelism: 1, delay: 30s, order: stop-first}

  store:
    image: redis:7.4-bookworm
    command:
      - redis-server
      - --dir /data
      - --appendonly yes
      - --maxmemory ${NBOS_REDIS_MEMORY:-8gb}
      - --maxmemory-policy noeviction
      # It has no password: only agents are on its network, and they detect changed values.
      - --protected-mode no
    networks: [store]
    volumes: [store:/data]
    deploy:
      <<: *one
      replicas: ${NBOS_REDIS:-1}

networks:
  links:
    driver: overlay
  store:
    driver: overlay
    internal: true

volumes:
  gateway:
  store:

secrets:
  gateway.keys: {file: "${NBOS_SECRETS}/gateway.keys"}
  agents.keys: {file: "${NBOS_SECRETS}/agents.keys"}
  token: {file: "${NBOS_SECRETS}/token"}
  tls.crt: {file: "${NBOS_SECRETS}/tls.crt"}
  tls.key: {file: "${NBOS_SECRETS}/tls.key"}

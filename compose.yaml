# NotebookOS on one Linux machine. docs/compose.md explains GPUs, monitoring and other users.
#
#   docker compose up -d --build
#   docker compose logs gateway      # prints the sign-in link
#
# The agent uses Docker's socket, which amounts to root on this machine.
name: nbos

include: [live/compose/monitoring.yaml]

x-program: &program
  image: notebookos/nbos:compose
  # Both images are built here. A registry's image of the same name would be a stranger's.
  pull_policy: never
  security_opt: ["no-new-privileges:true"]
  logging: {driver: local}

x-host-flags:
  - &config --config=/config/site.json
  - &keys --keys=/run/secrets/h1.keys
  - &data --data=${NBOS_DIR:-/srv/nbos}/private/agent
  - &workspace --workspace=${NBOS_DIR:-/srv/nbos}/notebooks

x-host: &host
  <<: *program
  network_mode: host
  # Docker and the GPU driver name a kernel's processes by their ids on the machine.
  pid: host
  environment: &host-environment
    XDG_RUNTIME_DIR: /run/nbos-compose
  volumes:
    - /var/run/docker.sock:/var/run/docker.sock
    - ./live/compose/nbos:/usr/local/sbin/nbos:ro
    - ${NBOS_DIR:-/srv/nbos}/private/config:/config:ro
    - ${NBOS_DIR:-/srv/nbos}/private/secrets/agent:/run/secrets:ro
    - ${NBOS_DIR:-/srv/nbos}/private/store:/store
    # Docker mounts parts of these into kernels, so they need the same paths as on the machine.
    - ${NBOS_DIR:-/srv/nbos}/private/agent:${NBOS_DIR:-/srv/nbos}/private/agent
    - ${NBOS_DIR:-/srv/nbos}/notebooks:${NBOS_DIR:-/srv/nbos}/notebooks
    - /run/nbos-compose:/run/nbos-compose

services:
  # Creates the directories, keys and site file that are missing, and exits.
  setup:
    <<: *program
    build: {context: ., dockerfile: live/swarm/Dockerfile}
    entrypoint: [node, /setup.mjs]
    network_mode: none
    environment:
      NBOS_DIR: ${NBOS_DIR:-/srv/nbos}
      NBOS_PORT: ${NBOS_PORT:-8888}
      ALERT_WEBHOOK: ${ALERT_WEBHOOK:-}
    volumes:
      - ./live/compose/setup.mjs:/setup.mjs:ro
      - ${NBOS_DIR:-/srv/nbos}:/site

  # Only builds the image. The agent starts the kernels' containers.
  kernel-image:
    image: notebookos/kernel:compose
    pull_policy: never
    build:
      context: live/image
      args: {PACKAGES: "${NBOS_PACKAGES:-}"}
    command: ["true"]
    network_mode: none

  gateway:
    <<: *program
    depends_on:
      setup: {condition: service_completed_successfully}
    restart: unless-stopped
    # The user of kernels, so that each can change the files that the other has saved.
    user: "1000:1000"
    cap_drop: [ALL]
    init: true
    # The site file decides where it listens. A published port would bypass the machine's firewall,
    # and the gateway could not refuse to serve plain HTTP beyond loopback.
    network_mode: host
    command:
      - gateway
      - *config
      - --data=/data/nbos
      - --keys=/run/secrets/gateway.keys
      - --port=${NBOS_PORT:-8888}
      - *workspace
      - --one-time-link
    environment:
      NBOS_TOKEN_FILE: /run/secrets/token
      XDG_DATA_HOME: /data
      XDG_STATE_HOME: /state
    tmpfs: ["/state:uid=1000,mode=700"]
    # Makes `up` fail if the gateway cannot start. The gateway writes this file once it listens.
    # A request would not do, since another program may be the one that has the port.
    healthcheck:
      test: grep -qr url /state/nbos/running
      interval: 3s
      start_period: 2m
    volumes:
      - ./live/compose/nbos:/usr/local/sbin/nbos:ro
      - ${NBOS_DIR:-/srv/nbos}/private/config:/config:ro
      - ${NBOS_DIR:-/srv/nbos}/private/secrets/gateway:/run/secrets:ro
      - ${NBOS_DIR:-/srv/nbos}/private/gateway:/data/nbos
      - ${NBOS_DIR:-/srv/nbos}/notebooks:${NBOS_DIR:-/srv/nbos}/notebooks

  agent:
    <<: *host
    depends_on:
      gateway: {condition: service_healthy}
      kernel-image: {condition: service_completed_successfully}
    restart: unless-stopped
    # Lets it keep sending heartbeats while kernels use all CPUs.
    cap_add: [SYS_NICE]
    command: [agent, *config, *keys, *data, *workspace]
    # Time to interrupt running cells, and to save the variables of all notebooks.
    stop_grace_period: 3m

  # docker compose run --rm doctor: checks this machine with the agent's settings and permissions.
  doctor:
    <<: *host
    profiles: [doctor]
    entrypoint: [nbos, doctor, *config, *keys, *data, *workspace]
    environment:
      <<: *host-environment
      # With --gpu, it starts kernels in a temporary directory, which Docker must find too.
      TMPDIR: /run/nbos-compose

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
    # The agent passes the time zone on to kernels.
    TZ:
  volumes:
    - &socket /var/run/docker.sock:/var/run/docker.sock
    - &command ./live/compose/nbos:/usr/local/sbin/nbos:ro
    - &site ${NBOS_DIR:-/srv/nbos}/private/config:/config:ro
    - &secrets ${NBOS_DIR:-/srv/nbos}/private/secrets/agent:/run/secrets:ro
    - &store ${NBOS_DIR:-/srv/nbos}/private/store:/store
    # Docker mounts parts of these into kernels, so they need the same paths as on the machine.
    - &state ${NBOS_DIR:-/srv/nbos}/private/agent:${NBOS_DIR:-/srv/nbos}/private/agent
    - &notebooks ${NBOS_DIR:-/srv/nbos}/notebooks:${NBOS_DIR:-/srv/nbos}/notebooks
    - &sockets /run/nbos-compose:/run/nbos-compose

services:
  # Creates the directories, keys and site file that are missing, and exits.
  setup:
    <<: *program
    build: {context: ., dockerfile: live/swarm/Dockerfile}
    entrypoint: [node, /compose/setup.mjs]
    network_mode: none
    environment:
      NBOS_DIR: ${NBOS_DIR:-/srv/nbos}
      NBOS_PORT: ${NBOS_PORT:-8888}
      NBOS_KERNEL_PYTHON: ${NBOS_KERNEL_PYTHON:-}
      ALERT_WEBHOOK: ${ALERT_WEBHOOK:-}
    volumes:
      - ./live/compose:/compose:ro
      - ${NBOS_DIR:-/srv/nbos}:/site

  # Only builds the image. The agent starts the kernels' containers.
  kernel-image:
    image: notebookos/kernel:compose-${NBOS_KERNEL_PYTHON:-3.15}
    pull_policy: never
    build:
      context: live/image
      args:
        PYTHON: ${NBOS_KERNEL_PYTHON:-3.15}
        PACKAGES: ${NBOS_PACKAGES:-}
        DEBIAN_PACKAGES: ${NBOS_DEBIAN_PACKAGES:-}
    command: ["true"]
    network_mode: none

  gateway:
    <<: *program
    depends_on:
      setup: {condition: service_completed_successfully}
    restart: unless-stopped
    entrypoint: [/usr/local/sbin/start-gateway]
    cap_drop: [ALL]
    # The entry point needs SETUID and SETGID to become user 1000, and init needs KILL to forward
    # signals to that user. The gateway keeps only NET_BIND_SERVICE, and only for a port below 1024.
    cap_add: [SETUID, SETGID, KILL, NET_BIND_SERVICE]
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
      NBOS_PORT: ${NBOS_PORT:-8888}
      NBOS_TOKEN_FILE: /run/secrets/token
      HOME: /state
      TZ:
      XDG_DATA_HOME: /data
      XDG_STATE_HOME: /state
    tmpfs: ["/state:uid=1000,mode=700"]
    # Makes `up` fail if the gateway cannot start. The gateway writes this file once it listens.
    # A request would not do, since another program may be the one that has the port.
    healthcheck:
      test: as-gateway grep -qr url /state/nbos/running
      interval: 3s
      start_period: 2m
    volumes:
      - ${NBOS_DIR:-/srv/nbos}/private/scripts:/usr/local/sbin:ro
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
    # Longer than any handOverMs. The agent limits its own stop, to that and three more minutes.
    stop_grace_period: 600h

  # docker compose run --rm doctor: checks this machine with the agent's settings and permissions.
  doctor:
    <<: *host
    profiles: [doctor]
    entrypoint: [nbos, doctor, *config, *keys, *data, *workspace]
    environment:
      <<: *host-environment
      # With --gpu, it starts kernels in a temporary directory, which Docker must find too.
      TMPDIR: /run/nbos-compose
    # Makes --report FILE write next to compose.yaml, where the report outlives the container.
    working_dir: /checkout
    volumes: [*socket, *command, *site, *secrets, *store, *state, *notebooks, *sockets, ".:/checkout"]

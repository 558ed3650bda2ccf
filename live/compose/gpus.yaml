# Lends the machine's NVIDIA GPUs. It needs NVIDIA's driver and container toolkit.
#
#   echo COMPOSE_FILE=compose.yaml:live/compose/gpus.yaml >> .env
services:
  agent: &gpus
    deploy:
      resources:
        reservations:
          devices: [{driver: nvidia, count: all, capabilities: [gpu, compute, utility]}]
    devices: ["/dev/kmsg:/dev/kmsg:r"]
    cap_add:
      # Reads /dev/kmsg, where the driver reports a GPU's faults.
      - SYSLOG
      # Finds a kernel's web apps, which keep running while the kernel is paused.
      - SYS_PTRACE
      # With these and all settings below, the agent denies kernels the GPUs that they were not lent.
      - SYS_ADMIN
      - NET_ADMIN
    security_opt: ["apparmor=unconfined"]
    cgroup: host
    volumes:
      - /sys/fs/cgroup:/sys/fs/cgroup
      - /sys/fs/bpf:/sys/fs/bpf
  doctor: *gpus

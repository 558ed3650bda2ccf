# Lends the machine's NVIDIA GPUs. It needs NVIDIA's driver and container toolkit.
# docs/compose.md says how to add this file to COMPOSE_FILE.
services:
  agent: &gpus
    deploy:
      resources:
        reservations:
          devices: [{driver: nvidia, count: all, capabilities: [gpu, compute, utility]}]
    # NVIDIA's hook adds GPUs without telling Docker, so `systemctl daemon-reload` would revoke
    # access to them. The number of GPUs and some major device numbers vary, so this rule allows all
    # character devices. The agent can already open those devices through Docker's socket.
    device_cgroup_rules: ["c *:* rw"]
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
      # Lets the agent name the owners of other programs that use the GPUs.
      - /etc/passwd:/etc/passwd:ro
  doctor: *gpus

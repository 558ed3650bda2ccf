# Alerts for operators of NotebookOS. `runbook` says what to do.
groups:
  - name: nbos
    rules:
      - alert: NbosGatewayDown
        # A standby answers 503, and a pod that is gone is no target any more.
        expr: absent(up{job="nbos"} == 1)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No gateway is serving. Running cells continue, but users cannot see their output.
          runbook: >-
            Look at the end of DATA/logs/gateway.ndjson and start `nbos gateway` again: it finds its
            kernels through their hosts. If it runs, check the token that Prometheus sends. Of two
            gateways none serves while most voters are down.

      - alert: NbosStandbyGatewayDown
        # Prometheus cannot tell a standby's 503 from no answer, so the hosts probe it.
        expr: max(nbos_host_reaches_standby) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: No host reaches the standby gateway. If the serving gateway fails, none takes over.
          runbook: >-
            Start `nbos gateway` on the machine that does not serve. If it runs, check that hosts can
            connect to its `--listen` port, and that their `--join` names it correctly.

      - alert: NbosNoHosts
        # A site that rents all its machines wants none while it is idle.
        expr: nbos_hosts_up == 0 unless nbos_hosts_wanted == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: No host is in service, so no cell can run.
          runbook: >-
            `nbos hosts` lists the known hosts. Start their agents, undo a drain with
            `nbos hosts enable HOST`, or add hosts with `nbos invite`.

      - alert: NbosHostLost
        expr: nbos_host_lost == 1
        labels: {severity: warning}
        annotations:
          summary: Host {{ $labels.host }} stopped sending heartbeats. Its notebooks continue on other hosts.
          runbook: >-
            Is the machine up, and does its agent run? Start the agent with its old data directory, and
            its replicas catch up. If the machine is gone for good: `nbos hosts remove {{ $labels.host }}`.

      - alert: NbosHostAbsent
        expr: nbos_host_absent == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Host {{ $labels.host }} has not connected since the gateway started.
          runbook: >-
            Is the machine up, and does its agent run? After a power cut, check its mounts.
            If the machine is gone for good: `nbos hosts remove {{ $labels.host }}`.

      - alert: NbosRentedMachineNotReleased
        expr: nbos_rented_machines{state="releasing"} > 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "Rented machines that cannot be deleted, and are still billed: {{ $value }}."
          runbook: >-
            `nbos hosts` shows the error of the renting program, such as expired credentials. The
            gateway keeps trying. Meanwhile, delete the machines in your cloud's console.

      - alert: NbosGpuDriverUnreadable
        expr: nbos_host_driver_unreadable > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Host {{ $labels.host }} cannot read its GPU driver, so no notebook there gives way."
          runbook: >-
            `nbos hosts` shows the driver's error. After a driver update, empty the host with
            `nbos hosts drain {{ $labels.host }}` and reboot it. If `nvidia-smi` works on the host itself, restart the agent.

      - alert: NbosGpuOutOfUse
        expr: nbos_host_gpus_unfit > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "GPUs of host {{ $labels.host }} that failed or that another program uses: {{ $value }}."
          runbook: >-
            `nbos hosts` says why. Stop the other program, or empty the host with
            `nbos hosts drain {{ $labels.host }}` and reset the GPU (`nvidia-smi -r`) or the machine.

      - alert: NbosHostFailing
        expr: nbos_host_failing == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Kernels and jobs do not start on host {{ $labels.host }}.
          runbook: >-
            `nbos hosts` shows the last error. Check the host's disk and Docker engine with
            `nbos doctor`. The alert ends when a kernel has started there.

      - alert: NbosSiteDiskNearlyFull
        expr: nbos_disk_free_bytes < 1e9
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of the {{ $labels.disk }} has {{ $value | humanize1024 }}B free."
          runbook: >-
            Nobody can save a notebook in a full workspace, and jobs wait while the gateway's disk is
            full. Find large directories with `du`, and remove leftovers with `nbos gc`.

      - alert: NbosDiskNearlyFull
        expr: nbos_host_disk_free_bytes >= 0 and nbos_host_disk_free_bytes < 5e9
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Host {{ $labels.host }} has {{ $value | humanize1024 }}B free for logs and files."
          runbook: >-
            A full disk stops the replicas on this host. Make room, or take the host out of service
            with `nbos hosts drain {{ $labels.host }}`, which moves them.

      - alert: NbosDiskFillsUp
        expr: >-
          predict_linear(nbos_host_disk_free_bytes[6h], 3 * 86400) < 0
          and nbos_host_disk_free_bytes >= 5e9
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: At this pace the disk of host {{ $labels.host }} is full within three days.
          runbook: >-
            `du -sh DATA/hosts/*` on the host shows whether kernels' state grows. `nbos status` names
            the notebooks. Give the host a larger disk, or ask their owners to delete what they keep.

      - alert: NbosKernelWithoutMajority
        expr: nbos_kernels_without_majority > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Kernels that cannot run cells, because most of their replicas are down: {{ $value }}."
          runbook: >-
            `nbos status` marks them `lost-quorum` and names the hosts. Bring one of those hosts back;
            if they are gone for good, `nbos recover KERNEL --from REPLICA` continues from what is left.

      - alert: NbosStateNotSaved
        expr: nbos_kernels_saving{state="not-saved"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Kernels whose variables cannot be recorded: {{ $value }}."
          runbook: >-
            `nbos status` gives the reason, and `nbos doctor` tests recording on a host. These kernels
            lose their variables with their process, so they neither move nor hibernate.

      - alert: NbosVerificationFailed
        expr: nbos_kernels_saving{state="failed"} > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Kernels with a variable that no other process can load correctly: {{ $value }}."
          runbook: >-
            `nbos status` names the variables. These kernels keep their hosts from being drained. If
            many fail, compare the hosts' packages. `nbos sleep --force KERNEL` gives the variables up.

      - alert: NbosStoreLostState
        expr: increase(nbos_host_store_losses[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "The store has lost state that {{ $labels.host }} had saved."
          runbook: >-
            Agents save their kernels again, but an archived kernel has no other copy. Find out why
            the store lost objects, such as a Redis without persistence, and restore its backup.

      - alert: NbosStoreBehind
        expr: nbos_store_lag_seconds > 600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The store has been behind for {{ $value | humanizeDuration }}: that work is on hosts only."
          runbook: >-
            Check that the store is reachable and has free space. `nbos doctor --store ADDRESS` tries it from a
            host. Take no host out of service until this alert has ended.

      - alert: NbosCellsWaitLong
        expr: nbos_cells_longest_wait_seconds > 600
        labels: {severity: warning}
        annotations:
          summary: "A cell has waited for GPUs for {{ $value | humanizeDuration }}."
          runbook: >-
            `nbos hosts` shows whether all hosts are in use: enable those that are drained, or add some.
            `nbos status` shows who holds GPUs. If this recurs, see the dashboard "GPUs and people".

      - alert: NbosLoopLate
        expr: nbos_host_loop_late_seconds > 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The agent's event loop on host {{ $labels.host }} lags by {{ $value | humanizeDuration }}."
          runbook: >-
            The machine is short of CPU time, or is swapping. Look for kernels that use all cores,
            and limit kernels with `--cpus` and `--memory-mb` of `nbos agent`.

      - alert: NbosGatewayBusy
        expr: rate(process_cpu_seconds_total{job="nbos"}[5m]) > 0.9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The gateway uses a whole CPU core, and responds slowly.
          runbook: >-
            The health dashboard shows whether requests, messages or cells have grown. Look in
            DATA/logs/gateway.ndjson for a client that keeps repeating requests.

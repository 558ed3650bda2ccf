# `promtool test rules` of live/monitoring/rules.yml: when each alert comes, and when it does not.
rule_files: [../../../live/monitoring/rules.yml]
evaluation_interval: 1m

tests:
  - name: a system in order has no alerts
    interval: 1m
    input_series:
      - {series: 'up{job="nbos"}', values: '1x600'}
      - {series: 'nbos_hosts_up', values: '2x600'}
      - {series: 'nbos_host_reaches_standby{host="h1"}', values: '1x600'}
      - {series: 'nbos_host_reaches_standby{host="h2"}', values: '0x600'}
      - {series: 'nbos_host_lost{host="h1"}', values: '0x600'}
      - {series: 'nbos_host_gpus_unfit{host="h1"}', values: '0x600'}
      - {series: 'nbos_host_driver_unreadable{host="h1"}', values: '0x600'}
      - {series: 'nbos_host_disk_free_bytes{host="h1"}', values: '9e11x600'}
      - {series: 'nbos_host_loop_late_seconds{host="h1"}', values: '0.02x600'}
      - {series: 'nbos_kernels_without_majority', values: '0x600'}
      - {series: 'nbos_store_lag_seconds', values: '5x600'}
      - {series: 'nbos_kernels_saving{state="verifying"}', values: '3x600'}
      - {series: 'nbos_cells_longest_wait_seconds', values: '30x600'}
      - {series: 'process_cpu_seconds_total{job="nbos"}', values: '0+6x600'}
    promql_expr_test:
      - {expr: 'count(ALERTS) or vector(0)', eval_time: 10h, exp_samples: [{labels: '{}', value: 0}]}

  - name: each alert comes, once its condition has lasted
    interval: 1m
    input_series:
      - {series: 'up{job="nbos"}', values: '0x20'}
      - {series: 'nbos_hosts_up', values: '0x20'}
      - {series: 'nbos_host_reaches_standby{host="h2"}', values: '1 0x20'}
      - {series: 'nbos_host_lost{host="h1"}', values: '0 1x20'}
      - {series: 'nbos_host_lost{host="h2"}', values: '0x20'}
      - {series: 'nbos_host_gpus_unfit{host="h2"}', values: '1x20'}
      - {series: 'nbos_host_driver_unreadable{host="h2"}', values: '1x20'}
      - {series: 'nbos_host_disk_free_bytes{host="h1"}', values: '4e9x20'}
      - {series: 'nbos_host_failing{host="h1"}', values: '0x20'}
      - {series: 'nbos_host_failing{host="h2"}', values: '1x20'}
      - {series: 'nbos_disk_free_bytes{disk="gateway"}', values: '9e9x20'}
      - {series: 'nbos_disk_free_bytes{disk="workspace"}', values: '0x20'}
      # Not known.
      - {series: 'nbos_host_disk_free_bytes{host="h2"}', values: '-1x20'}
      - {series: 'nbos_host_loop_late_seconds{host="h2"}', values: '3x20'}
      - {series: 'nbos_kernels_without_majority', values: '2x20'}
      - {series: 'nbos_store_lag_seconds', values: '660+60x20'}
      - {series: 'nbos_cells_longest_wait_seconds', values: '0+60x20'}
      - {series: 'nbos_host_store_losses{host="h1"}', values: '0x5 1x15'}
      - {series: 'process_cpu_seconds_total{job="nbos"}', values: '0+58x20'}
    alert_rule_test:
      - {alertname: NbosHostLost, eval_time: 0m, exp_alerts: []}
      - {alertname: NbosGpuOutOfUse, eval_time: 4m, exp_alerts: []}
      - {alertname: NbosCellsWaitLong, eval_time: 10m, exp_alerts: []}
    promql_expr_test:
      - expr: 'sort_desc(count by (alertname, host, severity) (ALERTS{alertstate="firing"}))'
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="NbosGatewayDown", severity="critical"}', value: 1}
          - {labels: '{alertname="NbosStandbyGatewayDown", severity="warning"}', value: 1}
          - {labels: '{alertname="NbosNoHosts", severity="critical"}', value: 1}
          - {labels: '{alertname="NbosHostLost", host="h1", severity="warning"}', value: 1}
          - {labels: '{alertname="NbosGpuDriverUnreadable", host="h2", severity="critical"}', value: 1}
          - {labels: '{alertname="NbosGpuOutOfUse", host="h2", severity="warning"}', value: 1}
          - {labels: '{alertname="NbosDiskNearlyFull", host="h1", severity="critical"}', value: 1}
          - {labels: '{alertname="NbosHostFailing", host="h2", severity="warning"}', value: 1}
          - {labels: '{alertname="NbosSiteDiskNearlyFull", severity="critical"}', value: 1}
          - {labels: '{alertname="NbosKernelWithoutMajority", severity="critical"}', value: 1}
          - {labels: '{alertname="NbosStoreLostState", host="h1", severity="critical"}', value: 1}
          - {labels: '{alertname="NbosStoreBehind", severity="warning"}', value: 1}
          - {labels: '{alertname="NbosCellsWaitLong", severity="warning"}', value: 1}
          - {labels: '{alertname="NbosLoopLate", host="h2", severity="warning"}', value: 1}
          - {labels: '{alertname="NbosGatewayBusy", severity="warning"}', value: 1}

  - name: unrecorded variables are reported at once, failed verification after an hour
    interval: 1m
    input_series:
      - {series: 'nbos_kernels_saving{state="not-saved"}', values: '1x70'}
      - {series: 'nbos_kernels_saving{state="failed"}', values: '1x70'}
    promql_expr_test:
      - expr: &saving 'count by (alertname) (ALERTS{state=~"not-saved|failed", alertstate="firing"})'
        eval_time: 2m
        exp_samples: [{labels: '{alertname="NbosStateNotSaved"}', value: 1}]
      - expr: *saving
        eval_time: 65m
        exp_samples:
          - {labels: '{alertname="NbosStateNotSaved"}', value: 1}
          - {labels: '{alertname="NbosVerificationFailed"}', value: 1}

  - name: an absent host and a machine that cannot be deleted are told of, and an idle night is not
    interval: 1m
    input_series:
      - {series: 'up{job="nbos"}', values: '1x60'}
      - {series: 'nbos_hosts_up', values: '0x60'}
      - {series: 'nbos_hosts_wanted', values: '0x30 1x30'}
      - {series: 'nbos_host_absent{host="h2"}', values: '0x30 1x30'}
      - {series: 'nbos_rented_machines{state="releasing"}', values: '1x2 0x27 1x30'}
    promql_expr_test:
      - {expr: &firing 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 29m}
      - expr: *firing
        eval_time: 55m
        exp_samples:
          - {labels: '{alertname="NbosNoHosts"}', value: 1}
          - {labels: '{alertname="NbosHostAbsent"}', value: 1}
          - {labels: '{alertname="NbosRentedMachineNotReleased"}', value: 1}

  - name: a standby is no outage, but two of them are, and so is a pod that is gone
    interval: 1m
    input_series:
      - {series: 'up{job="nbos", instance="a"}', values: '1x9 0x9 0x9 stale'}
      - {series: 'up{job="nbos", instance="b"}', values: '0x9 0x9 1x9 stale'}
    promql_expr_test:
      - {expr: &down 'count(ALERTS{alertname="NbosGatewayDown", alertstate="firing"})', eval_time: 9m}
      - {expr: *down, eval_time: 15m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: *down, eval_time: 25m}
      - {expr: *down, eval_time: 45m, exp_samples: [{labels: '{}', value: 1}]}

  - name: a disk that fills up is told of days before
    interval: 1m
    input_series:
      # 100 GB, 2 GB an hour less: full after two days.
      - {series: 'nbos_host_disk_free_bytes{host="h1"}', values: '100e9-33333333x600'}
    alert_rule_test:
      - alertname: NbosDiskFillsUp
        eval_time: 8h
        exp_alerts:
          - exp_labels: {severity: warning, host: h1}
            exp_annotations:
              summary: At this pace the disk of host h1 is full within three days.
              runbook: >-
                `du -sh DATA/hosts/*` on the host shows whether kernels' state grows. `nbos status` names
                the notebooks. Give the host a larger disk, or ask their owners to delete what they keep.

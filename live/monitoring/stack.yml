# The same beside NotebookOS on a Docker Swarm, that is beside ../swarm/stack.yaml with the name nbos:
#
#   printf %s "$GRAFANA_PASSWORD" | docker secret create grafana_password -   # of Grafana's "admin"
#   printf %s "$ALERT_WEBHOOK" | docker secret create alert_webhook -         # where alerts go
#   docker stack deploy -c live/monitoring/stack.yml nbos-monitoring
#
# Then open https://A_NODE:3000. Token and certificate are those of NotebookOS.
version: "3.8"

x-service: &service
  networks: [monitoring]
  deploy:
    # Volumes are local to a node. NBOS_PLACE is the gateway's: see ../swarm/stack.yaml.
    placement: {constraints: ["${NBOS_PLACE:-node.role == manager}"]}
    update_config: {order: stop-first}

services:
  prometheus:
    <<: *service
    image: prom/prometheus:v3.15.1
    command:
      - --config.file=/etc/prometheus/prometheus.yml
      - --storage.tsdb.path=/prometheus
      - --storage.tsdb.retention.time=90d
    networks: [monitoring, links]
    volumes: [prometheus:/prometheus]
    configs:
      - {source: prometheus, target: /etc/prometheus/prometheus.yml}
      - {source: rules, target: /etc/prometheus/rules.yml}
      - {source: targets, target: /etc/prometheus/targets.yml}
    secrets: [nbos_token]

  alertmanager:
    <<: *service
    image: prom/alertmanager:v0.35.1
    command:
      - --config.file=/etc/alertmanager/alertmanager.yml
      - --storage.path=/alertmanager
      - --cluster.listen-address=
    volumes: [alertmanager:/alertmanager]
    configs: [{source: alertmanager, target: /etc/alertmanager/alertmanager.yml}]
    secrets: [alert_webhook]

  loki:
    <<: *service
    image: grafana/loki:3.7.8
    command: [-config.file=/etc/loki/loki.yml]
    volumes: [loki:/loki]
    configs: [{source: loki, target: /etc/loki/loki.yml}]

  collector:
    image: otel/opentelemetry-collector-contrib:0.165.0
    command: [--config=/etc/otelcol/collector.yml]
    # Logs are readable by their owner only.
    user: "0:0"
    networks: [monitoring]
    volumes:
      - /var/lib/notebookos/logs:/var/log/nbos:ro
      # The gateway's data: empty on all nodes but its own.
      - gateway:/var/log/nbos-gateway:ro
      - collector:/var/lib/otelcol
    configs: [{source: collector, target: /etc/otelcol/collector.yml}]
    deploy: {mode: global}

  grafana:
    <<: *service
    image: grafana/grafana:12.1.0
    environment:
      GF_SERVER_PROTOCOL: https
      GF_SERVER_CERT_FILE: /run/secrets/tls.crt
      GF_SERVER_CERT_KEY: /run/secrets/tls.key
      GF_SECURITY_ADMIN_PASSWORD__FILE: /run/secrets/grafana_password
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
    ports: [{target: 3000, published: 3000, protocol: tcp, mode: host}]
    volumes: [grafana:/var/lib/grafana]
    configs:
      - {source: datasources, target: /etc/grafana/provisioning/datasources/nbos.yml}
      - {source: dashboards, target: /etc/grafana/provisioning/dashboards/nbos.yml}
      - {source: cluster, target: /var/lib/dashboards/cluster.json}
      - {source: health, target: /var/lib/dashboards/health.json}
    secrets: [grafana_password, tls.crt, tls.key]

networks:
  monitoring: {driver: overlay}
  links: {external: true, name: nbos_links}

volumes:
  prometheus:
  alertmanager:
  loki:
  collector:
  grafana:
  gateway: {external: true, name: nbos_gateway}

configs:
  prometheus: {file: prometheus.yml}
  rules: {file: rules.yml}
  targets: {file: targets.yml}
  alertmanager: {file: alertmanager.yml}
  loki: {file: logs/loki.yml}
  collector: {file: logs/collector.yml}
  datasources: {file: grafana/datasources.yml}
  dashboards: {file: grafana/dashboards.yml}
  cluster: {file: dashboards/cluster.json}
  health: {file: dashboards/health.json}

secrets:
  nbos_token: {external: true, name: nbos_token}
  tls.crt: {external: true, name: nbos_tls.crt}
  tls.key: {external: true, name: nbos_tls.key}
  grafana_password: {external: true}
  alert_webhook: {external: true}

# Prometheus, alerts, Grafana and logs on the gateway's machine, with Docker:
#
#   export NBOS_PORT=8443 NBOS_SCHEME=https NBOS_DATA=/var/lib/nbos   # for `nbos up`, only its port
#   export NBOS_TOKEN=…             # from `nbos token add admin --admin --label prometheus`
#   export GRAFANA_PASSWORD=…       # of Grafana's user "admin"
#   export ALERT_WEBHOOK=https://…  # where alerts go
#   docker compose -f live/monitoring/compose.yml up -d
#
# Then open http://127.0.0.1:3000. Only this machine can reach it. Everything uses the network of the
# machine, as `nbos up` listens there only. Joined hosts need nothing: the gateway has their metrics and logs.
name: nbos-monitoring

x-service: &service
  network_mode: host
  restart: unless-stopped
  # The names by which our files call each other, here and in a Swarm.
  extra_hosts:
    - gateway:127.0.0.1
    - prometheus:127.0.0.1
    - alertmanager:127.0.0.1
    - loki:127.0.0.1

services:
  prometheus:
    <<: *service
    image: prom/prometheus:v3.15.1
    command:
      - --config.file=/etc/prometheus/prometheus.yml
      - --storage.tsdb.path=/prometheus
      - --storage.tsdb.retention.time=90d
      - --web.listen-address=127.0.0.1:9090
    volumes:
      - ./prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ./rules.yml:/etc/prometheus/rules.yml:ro
      - prometheus:/prometheus
    configs: [{source: targets, target: /etc/prometheus/targets.yml}]
    secrets: [nbos_token]

  alertmanager:
    <<: *service
    image: prom/alertmanager:v0.35.1
    command:
      - --config.file=/etc/alertmanager/alertmanager.yml
      - --storage.path=/alertmanager
      - --web.listen-address=127.0.0.1:9093
      - --cluster.listen-address=
    volumes:
      - ./alertmanager.yml:/etc/alertmanager/alertmanager.yml:ro
      - alertmanager:/alertmanager
    secrets: [alert_webhook]

  loki:
    <<: *service
    image: grafana/loki:3.7.8
    command:
      - -config.file=/etc/loki/loki.yml
      - -server.http-listen-address=127.0.0.1
      - -server.grpc-listen-address=127.0.0.1
    volumes:
      - ./logs/loki.yml:/etc/loki/loki.yml:ro
      - loki:/loki

  collector:
    <<: *service
    image: otel/opentelemetry-collector-contrib:0.165.0
    command: [--config=/etc/otelcol/collector.yml]
    # Logs are readable by their owner only.
    user: "0:0"
    volumes:
      - ./logs/collector.yml:/etc/otelcol/collector.yml:ro
      - ${NBOS_DATA:-~/.local/share/nbos}/logs:/var/log/nbos:ro
      - collector:/var/lib/otelcol

  grafana:
    <<: *service
    image: grafana/grafana:12.1.0
    environment:
      GF_SERVER_HTTP_ADDR: 127.0.0.1
      GF_SECURITY_ADMIN_PASSWORD__FILE: /run/secrets/grafana_password
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
    volumes:
      - ./grafana/datasources.yml:/etc/grafana/provisioning/datasources/nbos.yml:ro
      - ./grafana/dashboards.yml:/etc/grafana/provisioning/dashboards/nbos.yml:ro
      - ./dashboards:/var/lib/dashboards:ro
      - grafana:/var/lib/grafana
    secrets: [grafana_password]

volumes:
  prometheus:
  alertmanager:
  loki:
  collector:
  grafana:

configs:
  targets:
    content: |
      - targets: ["gateway:${NBOS_PORT:?the port of the site}"]
        labels: {__scheme__: "${NBOS_SCHEME:-http}"}

secrets:
  nbos_token: {environment: NBOS_TOKEN}
  grafana_password: {environment: GRAFANA_PASSWORD}
  alert_webhook: {environment: ALERT_WEBHOOK}

# The profile `monitoring` of compose.yaml: the services of ../monitoring/compose.yml, with the address
# and secrets that setup.mjs writes. All of them listen on loopback.
x-service: &service
  profiles: [monitoring]
  depends_on:
    setup: {condition: service_completed_successfully}
  network_mode: host
  restart: unless-stopped
  # The host names that the configuration files use.
  extra_hosts:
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
      - ../monitoring/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../monitoring/rules.yml:/etc/prometheus/rules.yml:ro
      - prometheus:/prometheus
      - ${NBOS_DIR:-/srv/nbos}/private/prometheus:/etc/prometheus
      - ${NBOS_DIR:-/srv/nbos}/private/secrets/prometheus:/run/secrets:ro

  alertmanager:
    <<: *service
    image: prom/alertmanager:v0.35.1
    command:
      - --config.file=/etc/alertmanager/alertmanager.yml
      - --storage.path=/alertmanager
      - --web.listen-address=127.0.0.1:9093
      - --cluster.listen-address=
    volumes:
      - ../monitoring/alertmanager.yml:/etc/alertmanager/alertmanager.yml:ro
      - alertmanager:/alertmanager
      - ${NBOS_DIR:-/srv/nbos}/private/secrets/alertmanager:/run/secrets:ro

  loki:
    <<: *service
    image: grafana/loki:3.7.8
    command:
      - -config.file=/etc/loki/loki.yml
      - -server.http-listen-address=127.0.0.1
      - -server.grpc-listen-address=127.0.0.1
    volumes:
      - ../monitoring/logs/loki.yml:/etc/loki/loki.yml:ro
      - loki:/loki

  collector:
    <<: *service
    image: otel/opentelemetry-collector-contrib:0.165.0
    command: [--config=/etc/otelcol/collector.yml]
    # Logs are readable by their owner only.
    user: "0:0"
    volumes:
      - ../monitoring/logs/collector.yml:/etc/otelcol/collector.yml:ro
      - ${NBOS_DIR:-/srv/nbos}/private/agent/logs:/var/log/nbos:ro
      - ${NBOS_DIR:-/srv/nbos}/private/gateway/logs:/var/log/nbos-gateway/logs:ro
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
      - ../monitoring/grafana/datasources.yml:/etc/grafana/provisioning/datasources/nbos.yml:ro
      - ../monitoring/grafana/dashboards.yml:/etc/grafana/provisioning/dashboards/nbos.yml:ro
      - ../monitoring/dashboards:/var/lib/dashboards:ro
      - grafana:/var/lib/grafana
      - ${NBOS_DIR:-/srv/nbos}/private/secrets/grafana:/run/secrets:ro

volumes:
  prometheus:
  alertmanager:
  loki:
  collector:
  grafana:

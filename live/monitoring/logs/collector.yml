# OpenTelemetry Collector: brings the lines of gateway and agents into Loki.
receivers:
  filelog:
    # On the gateway's machine, the first pattern includes the gateway's copy of joined hosts' logs.
    # The second is for a Swarm. It leaves that copy out, because each node has its own collector.
    include: [/var/log/nbos/*.ndjson, /var/log/nbos-gateway/logs/gateway.ndjson]
    start_at: beginning
    # Where it was, after a restart.
    storage: file_storage
    resource: {service.name: nbos}
    operators:
      - type: json_parser
        parse_to: attributes.line
        timestamp: {parse_from: attributes.line.time, layout_type: epoch, layout: ms}
        severity: {parse_from: attributes.line.level}
      # Dashboards read the line itself.
      - {type: remove, field: attributes.line}

extensions:
  file_storage: {directory: /var/lib/otelcol, create_directory: true}

exporters:
  otlphttp/logs:
    logs_endpoint: http://loki:3100/otlp/v1/logs

service:
  extensions: [file_storage]
  telemetry: {metrics: {level: none}}
  pipelines:
    logs: {receivers: [filelog], exporters: [otlphttp/logs]}

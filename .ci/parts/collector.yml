# The parts of the OpenTelemetry Collector that live/monitoring/logs/collector.yml names.
dist: {name: otelcol, output_path: source}
receivers:
  - gomod: github.com/open-telemetry/opentelemetry-collector-contrib/receiver/filelogreceiver v0.166.0
exporters:
  - gomod: go.opentelemetry.io/collector/exporter/otlphttpexporter v0.166.0
extensions:
  - gomod: github.com/open-telemetry/opentelemetry-collector-contrib/extension/storage/filestorage v0.166.0

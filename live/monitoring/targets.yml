# Where the gateways of a Swarm listen, as Prometheus reaches them. Only the one that serves is up.
- targets: ["gateway:8888", "second:8888"]
  labels: {__scheme__: https}

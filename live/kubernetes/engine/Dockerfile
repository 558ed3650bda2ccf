# The Docker engine beside an agent in a pod. With NVIDIA's toolkit, it can bind GPUs of the node to
# containers. `docker build -t notebookos/engine:1 live/kubernetes/engine`
FROM debian:bookworm-slim
ADD https://nvidia.github.io/libnvidia-container/gpgkey /etc/apt/trusted.gpg.d/nvidia.asc
RUN chmod 644 /etc/apt/trusted.gpg.d/nvidia.asc \
 && apt-get update -q && apt-get install -q -y --no-install-recommends ca-certificates \
 && echo 'deb https://nvidia.github.io/libnvidia-container/stable/deb/amd64 /' \
    > /etc/apt/sources.list.d/nvidia.list \
 && apt-get update -q \
 && apt-get install -q -y --no-install-recommends docker.io iptables nvidia-container-toolkit \
 && rm -rf /var/lib/apt/lists/* \
 && nvidia-ctk runtime configure --runtime=docker
COPY start /usr/local/bin/start-engine
ENTRYPOINT ["sh", "/usr/local/bin/start-engine"]

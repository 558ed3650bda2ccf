# The image that kernels run in: Python with ipykernel, NumPy and pip, and nothing of NotebookOS.
# User 1000 has a name, since programs ask who they run as.
ARG BASE=debian:bookworm-slim
FROM ${BASE}
RUN apt-get update -q \
 && DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends \
    python3-ipykernel python3-numpy python3-pip \
 && rm -rf /var/lib/apt/lists/* /var/cache/apt/* /var/cache/debconf/* /var/log/apt \
    /usr/share/doc/* /usr/share/man/* \
 && useradd --uid 1000 --home-dir /tmp --no-create-home --shell /bin/bash kernel
# torch.compile and Triton need these.
ARG COMPILER="g++ python3-dev"
RUN if [ -n "${COMPILER}" ]; then apt-get update -q \
 && DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends ${COMPILER} \
 && rm -rf /var/lib/apt/lists/* /var/cache/apt/* /usr/share/doc/* /usr/share/man/*; fi
ENV LANG=C.UTF-8 PYTHONUNBUFFERED=1
USER 1000:1000
CMD ["python3"]

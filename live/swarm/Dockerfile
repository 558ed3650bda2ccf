# The program `nbos`, for stack.yaml, which says how to build it. In it is what `npm pack` takes: what
# package.json names under "files", and nothing else that may lie in a checkout, such as keys.
ARG BASE=node:24-bookworm-slim
ARG PIP_BASE=python:3.12-slim-bookworm
FROM ${BASE} AS files
WORKDIR /opt/notebookos
COPY package.json package-lock.json notebookos-*.tgz ./
RUN tar -xzf notebookos-*.tgz --strip-components=1 && rm notebookos-*.tgz
# A new volume belongs to the owner of the folder that it is mounted on: the user of the gateway.
RUN install -d -o 1000 -g 1000 /data

# The gateway serves these static files at /lab, and runs none of their Python.
FROM ${PIP_BASE} AS lab
RUN pip install --no-deps --no-compile --target /lab jupyterlab==4.6.6 jupyterlab_widgets==3.0.17 \
    plotly==7.3.0 anywidget==0.11.0 ipympl==0.10.0 jupyter_bokeh==4.1.0

FROM files AS files-and-lab
COPY --from=lab /lab/share /opt/nbos/jupyterlab/share

# The image has no compiler, so it brings the library with which failed GPU allocations ask for room.
FROM files AS room
RUN apt-get update -q && apt-get install -q -y --no-install-recommends gcc libc6-dev
RUN cc -O2 -shared -fPIC -nostdlib -fno-stack-protector -U_FORTIFY_SOURCE \
    -o /ask_for_room.so live/helper/ask_for_room.c

FROM files-and-lab
COPY --from=room /ask_for_room.so live/helper/
# With bpftool an agent in a pod enforces leases of GPUs on cgroup v2.
RUN apt-get update -q && apt-get install -q -y --no-install-recommends bpftool \
 && rm -rf /var/lib/apt/lists/*
RUN npm ci --omit=dev --ignore-scripts && npm cache clean --force
# GKE mounts the NVIDIA driver here, and leaves it to the image to search there.
ENV PATH=${PATH}:/usr/local/nvidia/bin LD_LIBRARY_PATH=/usr/local/nvidia/lib64
ENTRYPOINT ["node", "/opt/notebookos/dist/cli/main.js"]

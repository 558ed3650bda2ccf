# The program `nbos`, for Compose, Swarm and Kubernetes. In the root of a checkout:
#
#   docker build -f live/swarm/Dockerfile -t notebookos/nbos:1 .
#
# The image gets only what `npm pack` takes, and nothing else that may lie in a checkout, such as keys.
ARG BASE=node:26-bookworm-slim
ARG PIP_BASE=python:3.15-slim-bookworm

# The build context has either the sources, or a package that `npm pack` has made of them.
FROM ${BASE} AS package
COPY . /source
RUN cd /source && if [ -d cli ]; then npm pack --loglevel=warn; fi \
 && mkdir /package && tar -xzf notebookos-*.tgz -C /package --strip-components=1 \
 && chmod -R a+rX /package && rm -rf node_modules dist ~/.npm

FROM ${BASE} AS files
COPY --from=package /package /opt/notebookos

# The gateway serves these static files at /lab, and runs none of their Python.
FROM ${PIP_BASE} AS lab
RUN pip install --no-deps --no-compile --target /lab jupyterlab==4.7.1 jupyterlab_widgets==3.0.17 \
    plotly==7.3.0 anywidget==0.11.0 ipympl==0.10.0 jupyter_bokeh==4.1.0

FROM files AS files-and-lab
COPY --from=lab /lab/share /opt/nbos/jupyterlab/share

# The image has no compiler, so it brings the library with which failed GPU allocations ask for room.
FROM ${BASE} AS room
RUN apt-get update -q && apt-get install -q -y --no-install-recommends gcc libc6-dev
COPY --from=package /package/live/helper/stand-in /stand-in
RUN cd /tmp && sh /stand-in/build /stand-in/built.so

FROM ${BASE}
# With bpftool an agent in a container enforces leases of GPUs on cgroup v2.
RUN apt-get update -q && apt-get install -q -y --no-install-recommends bpftool \
 && rm -rf /var/lib/apt/lists/*
# A new volume belongs to the owner of the folder that it is mounted on: the user of the gateway.
RUN install -d -o 1000 -g 1000 /data
WORKDIR /opt/notebookos
COPY package.json package-lock.json ./
RUN npm ci --omit=dev --ignore-scripts --no-audit && npm cache clean --force
COPY --from=files-and-lab /opt/nbos /opt/nbos
COPY --from=files-and-lab /opt/notebookos ./
COPY --from=room /stand-in/built.so live/helper/stand-in/
RUN ln -s /opt/notebookos/dist/cli/main.js /usr/local/bin/nbos
# GKE mounts the NVIDIA driver here, and leaves it to the image to search there.
ENV PATH=${PATH}:/usr/local/nvidia/bin LD_LIBRARY_PATH=/usr/local/nvidia/lib64
ENTRYPOINT ["node", "/opt/notebookos/dist/cli/main.js"]

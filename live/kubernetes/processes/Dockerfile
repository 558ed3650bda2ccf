# Program and Python in one, for kernels that are processes of the agent's pod. Add the packages that
# your notebooks import. `docker build -t notebookos/processes:1 live/kubernetes/processes`
ARG BASE=notebookos/nbos:1
FROM ${BASE}
RUN apt-get update -q \
 && apt-get install -q -y --no-install-recommends python3-pip \
 && rm -rf /var/lib/apt/lists/*
# The same versions as in live/image/Dockerfile.
RUN PIP_BREAK_SYSTEM_PACKAGES=1 pip install --no-cache-dir \
    ipykernel==7.4.0 ipython==9.19.1 numpy==2.4.6 pandas==3.1.2 matplotlib==3.11.2

# Program and Python in one, for kernels that are processes of the agent's pod. Add the packages that
# your notebooks import.
#
#   docker build --build-arg PYTHON=3.15 -t notebookos/processes:1 live/kubernetes/processes
ARG BASE=notebookos/nbos:1
FROM ${BASE}
RUN apt-get update -q \
 && apt-get install -q -y --no-install-recommends python3-pip ca-certificates \
 && rm -rf /var/lib/apt/lists/*
# New sites pass 3.15. The default stays, so that an existing site's build command keeps its Python:
# users' installed packages and saved functions belong to that version.
ARG PYTHON=3.11
ENV PATH=${PATH}:/opt/python/bin
RUN sh /opt/notebookos/live/image/install-python "${PYTHON}"

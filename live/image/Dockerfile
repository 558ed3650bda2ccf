# The image that kernels run in: Python with ipykernel, NumPy, pandas, Matplotlib and pip, the usual
# tools of a terminal, and no code of NotebookOS. User 1000 has a name, since programs ask who they
# run as.
#
#   docker build --build-arg PYTHON=3.15 -t notebookos/kernel:2 live/image
ARG BASE=debian:bookworm-slim
FROM ${BASE}
RUN apt-get update -q \
 && DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends \
    python3-pip python3-venv python-is-python3 \
    ca-certificates curl git less nano openssh-client procps tmux tzdata unzip vim-tiny wget \
 && rm -rf /var/lib/apt/lists/* /var/cache/apt/* /var/cache/debconf/* /var/log/apt \
    /usr/share/doc/* /usr/share/man/* \
 && useradd --uid 1000 --home-dir /tmp --no-create-home --shell /bin/bash kernel \
 && echo '[ -z "$TMUX" ] || [ -z "$NOTEBOOKOS_PATH" ] || PATH=$NOTEBOOKOS_PATH:$PATH' \
    >/etc/profile.d/nbos.sh
# torch.compile and Triton need these.
ARG COMPILER="g++ python3-dev"
RUN if [ -n "${COMPILER}" ]; then apt-get update -q \
 && DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends ${COMPILER} \
 && rm -rf /var/lib/apt/lists/* /var/cache/apt/* /usr/share/doc/* /usr/share/man/*; fi
# The certificates for a mirror of PyPI are optional, but COPY needs one file that exists.
COPY install-python pip-cert.pe[m] /opt/nbos/
ARG PIP_CERT
ARG PIP_INDEX_URL
# New sites pass 3.15. The default stays, so that an existing site's build command keeps its Python:
# users' installed packages and saved functions belong to that version.
ARG PYTHON=3.11
LABEL org.notebookos.python=${PYTHON}
ENV PATH=${PATH}:/opt/python/bin
RUN sh /opt/nbos/install-python "${PYTHON}"
# Exports and course links get an environment of their own, so that they upgrade no package of
# kernels. Keep the versions in sync with live/launch/install/jupyterlab.ts.
RUN python3 -m venv --system-site-packages --without-pip /opt/nbos/tools \
 && /opt/nbos/tools/bin/python -m pip install --no-cache-dir nbconvert==7.18.0 nbgitpuller==1.3.0 \
 && ln -s /opt/nbos/tools/bin/jupyter-nbconvert /opt/nbos/tools/bin/gitpuller /usr/local/bin/
# The operator's additions. Debian's come first, since pip may need them to compile a package.
ARG DEBIAN_PACKAGES=""
RUN if [ -n "${DEBIAN_PACKAGES}" ]; then apt-get update -q \
 && DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends ${DEBIAN_PACKAGES} \
 && rm -rf /var/lib/apt/lists/* /var/cache/apt/*; fi
ARG PACKAGES=""
RUN if [ -n "${PACKAGES}" ]; then \
    PIP_BREAK_SYSTEM_PACKAGES=1 pip install --no-cache-dir ${PACKAGES}; fi
# The image has no Node and no real `nbos`, so this script tells users what to use instead.
RUN printf '%s\n' '#!/bin/sh' 'cat >&2 <<END' \
    'nbos: this command cannot run here, because your terminal or kernel is in a container.' \
    'In JupyterLab, "Run as a job" starts a job, and the home page shows the GPUs.' \
    'For the other commands, install nbos on your own machine and run: nbos login URL' \
    END 'exit 127' >/usr/local/bin/nbos && chmod 755 /usr/local/bin/nbos
ENV LANG=C.UTF-8 PYTHONUNBUFFERED=1
USER 1000:1000
CMD ["python3"]

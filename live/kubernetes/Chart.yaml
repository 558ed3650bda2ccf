apiVersion: v2
name: notebookos
description: Jupyter notebooks that share GPUs and keep their variables
type: application
version: 0.10.0
appVersion: 0.10.0
# Sidecars that end after the agent, so that kernels can be handed over.
kubeVersion: ">=1.29.0-0"

apiVersion: v2
name: notebookos
description: Jupyter notebooks that hold GPUs only while a cell runs
type: application
version: 0.8.0
appVersion: 0.8.0
# Sidecars that end after the agent, so that kernels can be handed over.
kubeVersion: ">=1.29.0-0"

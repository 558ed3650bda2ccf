"""Joins the GPU load and memory of Alibaba's GenAI trace into a table of its busy samples.

python genai_table.py FOLDER PODS > genai.csv takes the first PODS busy pods, in the order of their
hashed names. FOLDER has the unpacked files of cluster-trace-v2026-GenAI in alibaba/clusterdata.
"""

import csv
import sys
from pathlib import Path

SAMPLE_SECONDS = 57


def samples(path: Path) -> dict[tuple[str, float], float]:
    with path.open() as file:
        return {
            (row["container_ip"], float(row["timestamp_anon"])): float(row["value"])
            for row in csv.DictReader(file)
        }


if __name__ == "__main__":
    loads = samples(Path(sys.argv[1], "pod_gpu_duty_cycle_anon.csv"))
    memory = samples(Path(sys.argv[1], "pod_gpu_memory_used_bytes_anon.csv"))
    busy = sorted(key for key, load in loads.items() if load > 0)
    pods = sorted({pod for pod, _ in busy})[: int(sys.argv[2])]
    print("pod,at,seconds,percent,bytes")
    for pod, at in busy:
        if pod in pods:
            print(pod, at, SAMPLE_SECONDS, loads[pod, at], memory.get((pod, at), ""), sep=",")

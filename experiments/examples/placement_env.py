"""A Gymnasium environment in which the agent places each job on a host.

python placement_env.py TRACE [COMMAND ...] plays one episode at random. COMMAND defaults to nbos.
"""

import json
import subprocess
import sys
from collections.abc import Sequence

import gymnasium
import numpy as np

GPUS_PER_HOST = 8


class PlacementEnv(gymnasium.Env):
    """Observes each host's idle GPUs and the job's GPUs. The reward is minus the hours waited."""

    def __init__(self, trace: str, hosts: int = 4, nbos: Sequence[str] = ("nbos",)) -> None:
        self.command = [*nbos, "step", "--trace", trace, "--fixed", "--hosts", str(hosts)]
        self.command += ["--gpus-per-host", str(GPUS_PER_HOST)]
        self.hosts = hosts
        self.action_space = gymnasium.spaces.Discrete(hosts)
        self.observation_space = gymnasium.spaces.Box(0, GPUS_PER_HOST, (hosts + 1,))
        self.process: subprocess.Popen | None = None
        self.message: dict = {}

    def reset(
        self, *, seed: int | None = None, options: dict | None = None
    ) -> tuple[np.ndarray, dict]:
        super().reset(seed=seed)
        self.close()
        command = [*self.command, "--seed", str(self.np_random.integers(2**31))]
        self.process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )
        return self._receive()

    def step(self, action: int) -> tuple[np.ndarray, float, bool, bool, dict]:
        # An action outside the mask leaves the choice to the scheduler.
        answer = {"host": int(action)} if action in self.message["offered"] else None
        print(json.dumps(answer), file=self.process.stdin, flush=True)
        observation, info = self._receive()
        reward = -sum(cell["delayMs"] for cell in self.message["completed"]) / 3_600_000
        return observation, reward, self.message["type"] == "done", False, info

    def close(self) -> None:
        if self.process is not None:
            self.process.terminate()
            self.process.communicate()
            self.process = None

    def _receive(self) -> tuple[np.ndarray, dict]:
        line = self.process.stdout.readline()
        if not line:
            raise RuntimeError(f"nbos step ended with status {self.process.wait()}; see its error")
        self.message = json.loads(line)
        observation = np.zeros(self.hosts + 1, np.float32)
        if self.message["type"] == "done":
            return observation, {"summary": self.message["summary"]}
        for host in self.message["hosts"]:
            observation[host["id"]] = host["idleGpuMillis"] / 1000
        observation[-1] = self.message["cell"]["gpuMillis"] / 1000
        mask = np.isin(range(self.hosts), self.message["offered"]).astype(np.int8)
        return observation, {"action_mask": mask}


if __name__ == "__main__":
    with PlacementEnv(sys.argv[1], nbos=sys.argv[2:] or ["nbos"]) as env:
        env.action_space.seed(1)
        _, info = env.reset(seed=1)
        total = 0.0
        while "summary" not in info:
            _, reward, _, _, info = env.step(env.action_space.sample(info["action_mask"]))
            total += reward
        print(json.dumps({"return": total, "waited_hours": info["summary"]["waited_hours"]}))

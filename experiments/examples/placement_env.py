"""Gymnasium environments in which the agent places jobs on hosts, or cells on shared GPUs.

python placement_env.py [--shared] TRACE [COMMAND ...] plays one episode at random.
COMMAND defaults to nbos.
"""

import json
import subprocess
import sys
from collections.abc import Sequence

import gymnasium
import numpy as np

GPUS_PER_HOST = 8
HOUR_MS = 3_600_000


class StepEnv(gymnasium.Env):
    """Runs `nbos step` for each episode. The reward is minus the cells' field `cost`, in hours."""

    def __init__(self, command: Sequence[str], cost: str) -> None:
        self.command = list(command)
        self.cost = cost
        self.process: subprocess.Popen | None = None
        self.message: dict = {}

    def answers(self) -> dict[int, dict | str]:
        """The answer to `self.message` for each action that is allowed."""
        raise NotImplementedError

    def observe(self, observation: np.ndarray) -> None:
        """Fills the observation from `self.message`."""
        raise NotImplementedError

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
        print(json.dumps(self.answers().get(int(action))), file=self.process.stdin, flush=True)
        observation, info = self._receive()
        reward = -sum(cell[self.cost] for cell in self.message["completed"]) / HOUR_MS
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
        observation = np.zeros(self.observation_space.shape, np.float32)
        if self.message["type"] == "done":
            return observation, {"summary": self.message["summary"]}
        self.observe(observation)
        mask = np.isin(range(self.action_space.n), list(self.answers())).astype(np.int8)
        return observation, {"action_mask": mask}


class PlacementEnv(StepEnv):
    """Observes each host's idle GPUs and the job's GPUs. The reward is minus the hours waited."""

    def __init__(self, trace: str, hosts: int = 4, nbos: Sequence[str] = ("nbos",)) -> None:
        cluster = ["--fixed", "--hosts", str(hosts), "--gpus-per-host", str(GPUS_PER_HOST)]
        super().__init__([*nbos, "step", "--trace", trace, *cluster], "delayMs")
        self.hosts = hosts
        self.action_space = gymnasium.spaces.Discrete(hosts)
        self.observation_space = gymnasium.spaces.Box(0, GPUS_PER_HOST, (hosts + 1,))

    def answers(self) -> dict[int, dict | str]:
        return {host: {"host": host} for host in self.message["offered"]}

    def observe(self, observation: np.ndarray) -> None:
        for host in self.message["hosts"]:
            observation[host["id"]] = host["idleGpuMillis"] / 1000
        observation[-1] = self.message["cell"]["gpuMillis"] / 1000


class SharingEnv(StepEnv):
    """Chooses a GPU of one server for each cell. The reward is minus the hours lost.

    Each GPU on offer has a row with its free GB, its load, and the seconds to move there. The last
    row has the cell's GB, load and usual seconds. The last action lets the cell wait.
    """

    def __init__(self, trace: str, gpus: int = 4, nbos: Sequence[str] = ("nbos",)) -> None:
        server = ["--scenario", "fixed", "--hosts", "1", "--gpus-per-host", str(gpus)]
        super().__init__([*nbos, "step", "--trace", trace, "--policy", "shared", *server], "lostMs")
        self.gpus = gpus
        self.action_space = gymnasium.spaces.Discrete(gpus + 1)
        self.observation_space = gymnasium.spaces.Box(0, np.inf, (gpus + 1, 3))

    def answers(self) -> dict[int, dict | str]:
        gpus = {each["gpu"]: {"host": 0, "gpu": each["gpu"]} for each in self.message["offers"]}
        # On an idle server, no event would wake a cell that is told to wait.
        return {**gpus, self.gpus: "wait"} if self.message["running"] else gpus

    def observe(self, observation: np.ndarray) -> None:
        for each in self.message["offers"]:
            observation[each["gpu"]] = each["freeMb"] / 1000, each["load"], each["moveMs"] / 1000
        cell = self.message["cell"]
        observation[-1] = cell["neededMb"] / 1000, cell["load"], cell["usualRunMs"] / 1000


if __name__ == "__main__":
    shares = sys.argv[1] == "--shared"
    trace, *nbos = sys.argv[1 + shares :]
    with (SharingEnv if shares else PlacementEnv)(trace, nbos=nbos or ["nbos"]) as env:
        env.action_space.seed(1)
        _, info = env.reset(seed=1)
        total = 0.0
        while "summary" not in info:
            _, reward, _, _, info = env.step(env.action_space.sample(info["action_mask"]))
            total += reward
        summary = info["summary"]
        hours = {
            "waited_hours": summary["waited_hours"],
            "lost_hours": summary["daily_lost_minutes"] * summary["user_days"] / 60,
        }
        print(json.dumps({"return": total, **hours}))

"""One-GPU jobs wait for a pool of GPUs, first come first served. Prints CPU seconds and mean wait.

Arguments: a CSV file of jobs, and the number of GPUs.
"""

import csv
import sys
import time

import simpy

began = time.process_time()
env = simpy.Environment()
gpus = simpy.Resource(env, int(sys.argv[2]))
waits = []


def job(seconds):
    arrival = env.now
    with gpus.request() as request:
        yield request
        waits.append(env.now - arrival)
        yield env.timeout(seconds)


def arrivals():
    with open(sys.argv[1]) as file:
        for row in csv.DictReader(file):
            yield env.timeout(int(row['submit_time']) - env.now)
            env.process(job(int(row['duration'])))


env.process(arrivals())
env.run()
print(time.process_time() - began, sum(waits) / len(waits))

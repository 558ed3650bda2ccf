# %%
import threading
from concurrent.futures import ThreadPoolExecutor
lock = threading.Lock()
total = 0
def add(n):
    global total
    with lock:
        total += n
# %%
workers = [threading.Thread(target=add, args=(n,)) for n in range(5)]
for worker in workers:
    worker.start()
for worker in workers:
    worker.join()
total
# %%
pool = ThreadPoolExecutor(2)
list(pool.map(lambda n: n * n, range(4)))
# %%
list(pool.map(abs, [-1, 2]))
# %%
with lock:
    total += 1
total
# %%
from queue import Queue
jobs = Queue()
jobs.put('a')
jobs.put('b')
jobs.get()
# %%
jobs.get(), jobs.empty()
# %%
ready = threading.Event()
ready.set()
# %%
ready.is_set(), worker.is_alive()

# %%
import asyncio
async def double(n):
    await asyncio.sleep(0.01)
    return 2 * n
await double(4)
# %%
await asyncio.gather(*(double(n) for n in range(4)))
# %%
task = asyncio.create_task(double(10))
await task
# %%
task.done(), task.result()
# %%
queue = asyncio.Queue()
for n in range(3):
    queue.put_nowait(n)
queue.qsize()
# %%
await queue.get()
# %%
lock = asyncio.Lock()
async with lock:
    print(lock.locked())
# %%
async with lock:
    print('again')

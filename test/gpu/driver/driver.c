// libcuda.so.1 without a card. Memory and copies are real; kernels compute nothing.
// Each rule names its source, which README.md lists.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <execinfo.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

#include "driver.h"

enum { CONTEXT_BYTES = 414 << 20, SLICE_MS = 20 };

pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
pthread_cond_t unlocked = PTHREAD_COND_INITIALIZER;
CUresult started = CUDA_ERROR_NOT_INITIALIZED, sticky_error;
CUprocessState state = CU_PROCESS_STATE_RUNNING;
int device_count, card_of[MOST_CARDS], has_context[MOST_CARDS];
thread_local int *current;

static int workers[MOST_CARDS], has_communicator, has_ipc, has_profiler, is_poisoned, listener = -1;
static struct block blocks[MOST_BLOCKS];
static int block_count;
static size_t allocated[MOST_CARDS], bytes_to_host;
static thread_local int *pushed;

static size_t room_on(int card) {
  size_t others = used_by_others(card);
  return others < card_bytes(card) ? card_bytes(card) - others : 0;
}

// [guide] A card in an exclusive compute mode has the context of one process at most.
static int is_taken(int card) { return setting("exclusive") && used_by_others(card) > 0; }

static void publish_usage(void) {
  struct usage usage = {0};
  for (int device = 0; device < device_count; device++) {
    if (state != CU_PROCESS_STATE_CHECKPOINTED) usage.bytes[card_of[device]] = allocated[device];
    if (state == CU_PROCESS_STATE_RUNNING) usage.workers[card_of[device]] = workers[device];
  }
  publish(&usage);
}

// Takes memory of a card. The second check keeps two processes from both getting the last of it.
bool claim(int device, size_t bytes) {
  // [PyTorch] Its errors show refusals of 20 MB with 60 MB free.
  size_t unusable = (size_t)setting("unusable_mb") << 20;
  if (allocated[device] + bytes + unusable > room_on(card_of[device])) return false;
  allocated[device] += bytes;
  publish_usage();
  if (allocated[device] <= room_on(card_of[device])) return true;
  allocated[device] -= bytes;
  publish_usage();
  return false;
}

void give_back(int device, size_t bytes) {
  allocated[device] -= bytes;
  publish_usage();
}

static double now_ms(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return now.tv_sec * 1e3 + now.tv_nsec / 1e6;
}

static void sleep_ms(double ms) {
  for (double until = now_ms() + ms; ms > 0; ms = until - now_ms()) usleep(ms * 1000);
}

static void *map(size_t bytes, int protection) {
  return mmap(NULL, bytes, protection, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
}

struct block *add_block(int device, size_t bytes) {
  if (block_count == MOST_BLOCKS) abort();
  blocks[block_count] = (struct block){
      .address = map(bytes, PROT_NONE),
      .content = map(bytes, PROT_READ | PROT_WRITE),
      .bytes = bytes,
      .device = device,
  };
  return &blocks[block_count++];
}

void remove_block(struct block *block) {
  munmap(block->address, block->bytes);
  munmap(block->content, block->bytes);
  *block = blocks[--block_count];
}

struct block *block_at(CUdeviceptr pointer) {
  for (struct block *block = blocks; block < blocks + block_count; block++)
    if (pointer - (CUdeviceptr)block->address < block->bytes) return block;
  return NULL;
}

static char *content_at(CUdeviceptr pointer) {
  struct block *block = block_at(pointer);
  return block ? block->content + ((char *)pointer - block->address) : (char *)pointer;
}

// [Slurm] Only cards that the process may open are counted, from 0.
// [guide] CUDA_VISIBLE_DEVICES picks among those, up to its first invalid entry.
static void find_devices(void) {
  int usable[MOST_CARDS], count = 0;
  for (int card = 0; card < card_count; card++)
    if (can_open(card)) usable[count++] = card;
  const char *text = getenv("CUDA_VISIBLE_DEVICES");
  if (!text) memcpy(card_of, usable, sizeof usable), device_count = count;
  for (char *end; text && device_count < count; text = *end == ',' ? end + 1 : NULL) {
    long number = strtol(text, &end, 10);
    if (end == text || number < 0 || number >= count) break;
    card_of[device_count++] = usable[number];
  }
}

// [PyTorch] A process that is forked after CUDA has started cannot use it.
static void poison_fork(void) {
  mutex = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
  started = CUDA_ERROR_NOT_INITIALIZED;
  is_poisoned = 1;
  close(listener);
  listener = -1;
}

static void *handle_events(void *) {
  for (;;) pause();
  return NULL;
}

static pthread_t start_thread(void *(*run)(void *)) {
  pthread_t thread;
  sigset_t all, before;
  sigfillset(&all);
  pthread_sigmask(SIG_SETMASK, &all, &before);
  if (pthread_create(&thread, NULL, run, NULL)) abort();
  pthread_sigmask(SIG_SETMASK, &before, NULL);
  return thread;
}

// [UVM] Managed memory and the driver's own semaphore pools are mappings of /dev/nvidia-uvm.
static void map_from_uvm(void *address, size_t bytes) {
  int file = memfd_create("/dev/nvidia-uvm", MFD_CLOEXEC);
  int flags = MAP_SHARED | (address ? MAP_FIXED : 0);
  if (mmap(address, bytes, PROT_NONE, flags, file, 0) == MAP_FAILED) abort();
  close(file);
}

static void start_restore_thread(void);

// [PyTorch] The variable is read once, also when it names no card.
CUresult cuInit(unsigned) {
  LOCKED;
  if (started != CUDA_ERROR_NOT_INITIALIZED || is_poisoned) return started;
  // [costs] Each process pays for this call, also one that only parks another.
  sleep_ms(setting("init_ms"));
  pthread_atfork(NULL, NULL, poison_fork);
  find_devices();
  if (device_count > 0) start_restore_thread();
  return started = device_count > 0 ? CUDA_SUCCESS : CUDA_ERROR_NO_DEVICE;
}

CUresult cuDriverGetVersion(int *version) {
  *version = DRIVER >= 580 ? 13020 : DRIVER >= 575 ? 12090 : DRIVER >= 570 ? 12080 : 12040;
  return CUDA_SUCCESS;
}

CUresult cuDeviceGetCount(int *count) {
  ENTER;
  *count = device_count;
  return CUDA_SUCCESS;
}

CUresult cuDeviceGet(CUdevice *device, int ordinal) {
  ENTER;
  CHECK_DEVICE(ordinal);
  *device = ordinal;
  return CUDA_SUCCESS;
}

CUresult cuDeviceGetUuid(CUuuid *uuid, CUdevice device) {
  ENTER;
  CHECK_DEVICE(device);
  memset(uuid, uuid_byte(card_of[device]), sizeof *uuid);
  return CUDA_SUCCESS;
}

CUresult cuDevicePrimaryCtxGetState(CUdevice device, unsigned *flags, int *active) {
  ENTER;
  CHECK_DEVICE(device);
  *flags = 0;
  *active = has_context[device];
  return CUDA_SUCCESS;
}

// A context takes memory of its card. It lasts until the process ends, as under the runtime.
CUresult cuDevicePrimaryCtxRetain(CUcontext *context, CUdevice device) {
  ENTER;
  CHECK_DEVICE(device);
  if (!has_context[device]) {
    if (!can_open(card_of[device])) return CUDA_ERROR_DEVICE_UNAVAILABLE;
    if (is_taken(card_of[device])) return CUDA_ERROR_DEVICE_UNAVAILABLE;
    sleep_ms(setting("start_ms"));
    if (!claim(device, CONTEXT_BYTES)) return CUDA_ERROR_OUT_OF_MEMORY;
    has_context[device] = 1;
    // [backtraces] A process with a context has a thread of this name.
    pthread_setname_np(start_thread(handle_events), "cuda-EvtHandlr");
    map_from_uvm(NULL, 2 << 20);
  }
  *context = (CUcontext)&has_context[device];
  return CUDA_SUCCESS;
}

CUresult cuDevicePrimaryCtxRelease(CUdevice) { return CUDA_SUCCESS; }

CUresult cuCtxGetCurrent(CUcontext *context) {
  ENTER;
  *context = (CUcontext)current;
  return CUDA_SUCCESS;
}

CUresult cuCtxSetCurrent(CUcontext context) {
  ENTER;
  current = (int *)context;
  return CUDA_SUCCESS;
}

CUresult cuCtxPushCurrent(CUcontext context) {
  pushed = current;
  return cuCtxSetCurrent(context);
}

CUresult cuCtxPopCurrent(CUcontext *context) {
  if (context) *context = (CUcontext)current;
  return cuCtxSetCurrent((CUcontext)pushed);
}

CUresult cuCtxGetDevice(CUdevice *answer) {
  ENTER_CONTEXT;
  *answer = device;
  return CUDA_SUCCESS;
}

CUresult cuCtxSynchronize(void) {
  ENTER_CONTEXT;
  return CUDA_SUCCESS;
}

CUresult cuMemGetInfo(size_t *free, size_t *total) {
  ENTER_CONTEXT;
  *total = card_bytes(card_of[device]);
  *free = room_on(card_of[device]) - allocated[device];
  return CUDA_SUCCESS;
}

// [API] All processes on a card share its memory.
CUresult cuMemAlloc(CUdeviceptr *pointer, size_t bytes) {
  ENTER_CONTEXT;
  if (!claim(device, bytes)) return CUDA_ERROR_OUT_OF_MEMORY;
  *pointer = (CUdeviceptr)add_block(device, bytes)->address;
  return CUDA_SUCCESS;
}

CUresult cuMemAllocPitch(CUdeviceptr *pointer, size_t *pitch, size_t width, size_t height,
                         unsigned) {
  *pitch = width;
  return cuMemAlloc(pointer, width * height);
}

CUresult cuMemAllocManaged(CUdeviceptr *pointer, size_t bytes, unsigned) {
  CUresult result = cuMemAlloc(pointer, bytes);
  if (result != CUDA_SUCCESS) return result;
  LOCKED;
  block_at(*pointer)->is_managed = true;
  map_from_uvm((void *)*pointer, bytes);
  return CUDA_SUCCESS;
}

// [API] An address that CUDA has not allocated is an invalid value.
CUresult cuPointerGetAttribute(void *data, CUpointer_attribute attribute, CUdeviceptr pointer) {
  ENTER;
  if (attribute != CU_POINTER_ATTRIBUTE_IS_MANAGED) return CUDA_ERROR_NOT_SUPPORTED;
  struct block *block = block_at(pointer);
  if (!block) return CUDA_ERROR_INVALID_VALUE;
  *(unsigned *)data = block->is_managed;
  return CUDA_SUCCESS;
}

CUresult cuMemFree(CUdeviceptr pointer) {
  ENTER_CONTEXT;
  struct block *block = block_at(pointer);
  if (!block) return pointer ? CUDA_ERROR_INVALID_VALUE : CUDA_SUCCESS;
  give_back(block->device, block->bytes);
  remove_block(block);
  return CUDA_SUCCESS;
}

CUresult cuMemcpy(CUdeviceptr to, CUdeviceptr from, size_t bytes) {
  ENTER_CONTEXT;
  if (block_at(from) && !block_at(to)) bytes_to_host += bytes;
  memmove(content_at(to), content_at(from), bytes);
  return CUDA_SUCCESS;
}

CUresult cuMemcpyDtoH(void *to, CUdeviceptr from, size_t bytes) {
  return cuMemcpy((CUdeviceptr)to, from, bytes);
}

CUresult cuMemcpyHtoD(CUdeviceptr to, const void *from, size_t bytes) {
  return cuMemcpy(to, (CUdeviceptr)from, bytes);
}

CUresult cuMemsetD8(CUdeviceptr to, unsigned char value, size_t bytes) {
  ENTER_CONTEXT;
  memset(content_at(to), value, bytes);
  return CUDA_SUCCESS;
}

CUresult cuMemsetD32(CUdeviceptr to, unsigned value, size_t count) {
  ENTER_CONTEXT;
  for (unsigned *content = (unsigned *)content_at(to); count > 0; count--) *content++ = value;
  return CUDA_SUCCESS;
}

CUresult cuMemHostAlloc(void **pointer, size_t bytes, unsigned) {
  ENTER_CONTEXT;
  return posix_memalign(pointer, 4096, bytes) ? CUDA_ERROR_OUT_OF_MEMORY : CUDA_SUCCESS;
}

CUresult cuMemFreeHost(void *pointer) {
  free(pointer);
  return CUDA_SUCCESS;
}

// Only the exporting side is imitated: no other process can open the handle.
CUresult cuIpcGetMemHandle(CUipcMemHandle *handle, CUdeviceptr pointer) {
  ENTER_CONTEXT;
  if (!block_at(pointer)) return CUDA_ERROR_INVALID_VALUE;
  memset(handle, 0, sizeof *handle);
  has_ipc = 1;
  return CUDA_SUCCESS;
}

// NVIDIA's profiler asks for private tables when it starts, and crashes without them. They are not
// imitated, so a test needs a library of its own with that name.
CUresult cuGetExportTable(const void **, const CUuuid *) {
  void *frames[4];
  Dl_info caller;
  for (int at = backtrace(frames, 4); at-- > 0;)
    has_profiler |= dladdr(frames[at], &caller) && strstr(caller.dli_fname, "/libcupti");
  return unsupported_call("cuGetExportTable");
}

// The device whose memory this is, -1 for the host's.
int pretend_device_of(CUdeviceptr pointer) {
  LOCKED;
  struct block *block = block_at(pointer);
  return block ? block->device : -1;
}

// A kernel that asserts that the byte at `pointer` is not zero. [guide] Later calls report it.
void pretend_assert(CUdeviceptr pointer) {
  LOCKED;
  if (!*content_at(pointer)) sticky_error = CUDA_ERROR_ASSERT;
}

size_t pretend_total_bytes(int device) { return card_bytes(card_of[device]); }

static CUresult add_workers(int count) {
  ENTER_CONTEXT;
  workers[device] += count;
  publish_usage();
  return CUDA_SUCCESS;
}

// Stands for kernels that take `ms` on an empty card. Processes share a card in time slices.
CUresult pretend_work(int ms) {
  CUresult result = add_workers(1);
  for (double left = ms; result == CUDA_SUCCESS && left > 0; result = cuCtxSynchronize()) {
    double from = now_ms();
    int sharers = 1 + others_working(card_of[current - has_context]);
    sleep_ms(left * sharers < SLICE_MS ? left * sharers : SLICE_MS);
    // No work is done while the process is parked.
    if (state == CU_PROCESS_STATE_RUNNING) left -= (now_ms() - from) / sharers;
  }
  return result ?: add_workers(-1);
}

// For tests: the bytes that this process has copied off its cards.
size_t pretend_bytes_to_host(void) { return bytes_to_host; }

// For tests: stands for an NCCL communicator, which cannot be made without a card.
void pretend_communicator(void) { has_communicator = 1; }

// [checkpoint] Driver 570 has the API, and 580 can restore on other cards.
#if DRIVER >= 570

#define ENTER_IN(expected) \
  LOCKED;                  \
  if (state != expected) return CUDA_ERROR_ILLEGAL_STATE

// Whether this call is among the percentage that the setting names. The draw depends only on the
// seed, on the process's memory, and on the number of its earlier draws.
static int fails(const char *name) {
  static unsigned draws;
  unsigned seed = setting("seed") * 2654435761u + (allocated[0] >> 20) * 40503u + draws++ * 97u;
  return rand_r(&seed) % 100 < setting(name);
}

// Reads the speed again for each piece, so that a test can hold a copy up and then let it finish.
static void sleep_for_copy(size_t bytes) {
  for (long mb = bytes >> 20; mb > 0;) {
    long mb_per_s = setting("park_mb_per_s");
    // A test may be rewriting the setting.
    if (mb_per_s <= 0) mb_per_s = 1000;
    long piece_mb = mb < mb_per_s ? mb : mb_per_s;
    sleep_ms(1000.0 * piece_mb / mb_per_s);
    mb -= piece_mb;
  }
}

// Parking and restoring take the time of one copy of all memory, or the time that is set.
static void copy_all_memory(void) {
  long mb_per_s = setting("park_mb_per_s");
  if (mb_per_s > 0) sleep_for_copy(mapped_bytes);
  for (struct block *block = blocks; block < blocks + block_count; block++) {
    if (block->is_range) continue;
    if (mb_per_s > 0) {
      sleep_for_copy(block->bytes);
      continue;
    }
    char *copy = memcpy(map(block->bytes, PROT_READ | PROT_WRITE), block->content, block->bytes);
    munmap(block->content, block->bytes);
    block->content = copy;
  }
}

static CUresult lock(void) {
  ENTER_IN(CU_PROCESS_STATE_RUNNING);
  state = CU_PROCESS_STATE_LOCKED;
  publish_usage();
  return CUDA_SUCCESS;
}

static CUresult checkpoint(void) {
  ENTER_IN(CU_PROCESS_STATE_LOCKED);
  // [checkpoint] Managed memory is not supported. [reports] A communicator makes the call hang.
  for (struct block *block = blocks; block < blocks + block_count; block++)
    if (block->is_managed) return CUDA_ERROR_NOT_SUPPORTED;
  while (has_communicator) pause();
  // [checkpoint] Nor is IPC memory, [reports] or the profiler. The attempt may damage the process.
  if (has_ipc || has_profiler) return sticky_error = CUDA_ERROR_UNKNOWN;
  if (fails("park_failures")) return CUDA_ERROR_UNKNOWN;
  copy_all_memory();
  state = CU_PROCESS_STATE_CHECKPOINTED;
  publish_usage();
  return CUDA_SUCCESS;
}

static int device_with(CUuuid uuid) {
  for (int device = 0; device < device_count; device++)
    if ((unsigned char)uuid.bytes[0] == uuid_byte(card_of[device])) return device;
  return -1;
}

// [reports] The pairs name every visible card, are a permutation, and name no other card.
static int read_pairs(const CUcheckpointRestoreArgs *arguments, int target[MOST_CARDS]) {
  unsigned sources = 0, targets = 0, all = (1u << device_count) - 1;
  for (unsigned at = 0; at < arguments->gpuPairsCount; at++) {
    int from = device_with(arguments->gpuPairs[at].oldUuid);
    int to = device_with(arguments->gpuPairs[at].newUuid);
    if (from < 0 || to < 0) return 0;
    target[from] = card_of[to];
    sources |= 1u << from;
    targets |= 1u << to;
  }
  return sources == all && targets == all;
}

static CUresult restore(CUcheckpointRestoreArgs *arguments) {
  ENTER_IN(CU_PROCESS_STATE_CHECKPOINTED);
  int target[MOST_CARDS];
  memcpy(target, card_of, sizeof target);
  if (arguments && arguments->gpuPairsCount > 0) {
    if (DRIVER < 580) return CUDA_ERROR_NOT_SUPPORTED;
    if (!read_pairs(arguments, target)) return CUDA_ERROR_INVALID_VALUE;
  }
  for (int device = 0; device < device_count; device++) {
    // [checkpoint] Parking closed the device files. [reports] A lack of memory is final.
    int is_denied = has_context[device] && (!can_open(target[device]) || is_taken(target[device]));
    int is_lost = (exportable_count > 0 && setting("loses_exportable")) || fails("restore_failures");
    if (!is_denied && allocated[device] <= room_on(target[device]) && !is_lost) continue;
    state = CU_PROCESS_STATE_FAILED;
    sticky_error = CUDA_ERROR_UNKNOWN;
    pthread_cond_broadcast(&unlocked);
    return is_denied ? CUDA_ERROR_OPERATING_SYSTEM : CUDA_ERROR_OUT_OF_MEMORY;
  }
  memcpy(card_of, target, sizeof target);
  state = CU_PROCESS_STATE_LOCKED;
  publish_usage();
  copy_all_memory();
  return CUDA_SUCCESS;
}

static CUresult unlock(void) {
  ENTER_IN(CU_PROCESS_STATE_LOCKED);
  state = CU_PROCESS_STATE_RUNNING;
  publish_usage();
  pthread_cond_broadcast(&unlocked);
  return CUDA_SUCCESS;
}

struct request {
  enum { LOCK, CHECKPOINT, RESTORE, UNLOCK } action;
  unsigned pair_count;
  CUcheckpointGpuPair pairs[MOST_CARDS];
};

// [reports] The caller finds the process through /proc, so a pid counts in the caller's namespace.
static struct sockaddr_un address_of(int pid) {
  struct sockaddr_un address = {.sun_family = AF_UNIX};
  struct stat space;
  if (stat("/proc/self/ns/pid", &space)) abort();
  sprintf(address.sun_path + 1, "pretend-cuda-%lu-%d", (unsigned long)space.st_ino, pid);
  return address;
}

static CUresult carry_out(struct request *request) {
  CUcheckpointRestoreArgs moves = {.gpuPairs = request->pairs, .gpuPairsCount = request->pair_count};
  if (request->action == RESTORE) return restore(&moves);
  return request->action == LOCK ? lock() : request->action == UNLOCK ? unlock() : checkpoint();
}

// [API] A CUDA process has a restore thread. [CRIU] A call hangs while that process is frozen.
static void *serve_requests(void *) {
  for (int link; (link = accept4(listener, NULL, NULL, SOCK_CLOEXEC)) >= 0; close(link)) {
    struct request request;
    struct ucred caller;
    socklen_t size = sizeof caller;
    if (recv(link, &request, sizeof request, MSG_WAITALL) != sizeof request) continue;
    if (getsockopt(link, SOL_SOCKET, SO_PEERCRED, &caller, &size)) continue;
    // [reports] The way through /proc is open only to the same user and to root.
    int is_allowed = caller.uid == 0 || caller.uid == getuid();
    CUresult result = is_allowed ? carry_out(&request) : CUDA_ERROR_OPERATING_SYSTEM;
    send(link, &result, sizeof result, MSG_NOSIGNAL);
  }
  return NULL;
}

static void start_restore_thread(void) {
  struct sockaddr_un address = address_of(getpid());
  listener = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
  if (bind(listener, (struct sockaddr *)&address, sizeof address) || listen(listener, 8)) abort();
  start_thread(serve_requests);
}

// [API] The calls take the id of any CUDA process.
static CUresult ask(int pid, struct request request) {
  struct sockaddr_un address = address_of(pid);
  CUresult result = CUDA_ERROR_NOT_INITIALIZED;
  int link = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
  if (!connect(link, (struct sockaddr *)&address, sizeof address) &&
      send(link, &request, sizeof request, MSG_NOSIGNAL) > 0)
    recv(link, &result, sizeof result, MSG_WAITALL);
  close(link);
  return result;
}

CUresult cuCheckpointProcessLock(int pid, CUcheckpointLockArgs *) {
  return ask(pid, (struct request){.action = LOCK});
}

CUresult cuCheckpointProcessCheckpoint(int pid, CUcheckpointCheckpointArgs *) {
  return ask(pid, (struct request){.action = CHECKPOINT});
}

CUresult cuCheckpointProcessRestore(int pid, CUcheckpointRestoreArgs *arguments) {
  struct request request = {.action = RESTORE, .pair_count = arguments ? arguments->gpuPairsCount : 0};
  if (request.pair_count > MOST_CARDS) return CUDA_ERROR_INVALID_VALUE;
  for (unsigned at = 0; at < request.pair_count; at++) request.pairs[at] = arguments->gpuPairs[at];
  return ask(pid, request);
}

CUresult cuCheckpointProcessUnlock(int pid, CUcheckpointUnlockArgs *) {
  return ask(pid, (struct request){.action = UNLOCK});
}

#else

static void start_restore_thread(void) {}

#endif

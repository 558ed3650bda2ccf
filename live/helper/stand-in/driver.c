// The stand-in: a library that has the name of NVIDIA's driver, libcuda.so.1, and links to the real
// driver. The stand-in is loaded first, so every library that opens the driver by name gets the
// stand-in. When an allocation fails, the stand-in asks the host's agent for room and retries.
// Functions that are not defined here go straight to the driver. If anything goes wrong, the caller
// gets the driver's own error.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdint.h>
#include <sys/mman.h>
#include <unistd.h>

#include "stand-in.h"

// Values and types of cuda.h, so that no CUDA header is needed.
enum { SUCCESS = 0, OUT_OF_MEMORY = 2, NOT_FOUND = 500 };
enum { LOCATION_DEVICE = 1 };
struct allocation_properties {
  int type, handle_types, location_type;
};
struct ipc_handle {
  char reserved[64];
};

// No CUDA context takes less memory of its GPU.
enum { MIN_CONTEXT_BYTES = 256 << 20 };

// An allocation may need several tries, because another kernel may take the freed memory first.
enum { MAX_TRIES = 20 };

// Calls the driver's own function.
#define DRIVER(name, ...)                                        \
  ({                                                             \
    static __typeof__(&name) real;                               \
    if (!real) real = (__typeof__(&name))dlsym(RTLD_NEXT, #name); \
    real ? real(__VA_ARGS__) : NOT_FOUND;                        \
  })

// Adds a mapping called `name` to /proc/PID/maps, as a flag that other processes can read even
// while this process is blocked.
static void mark(int *is_marked, const char *name) {
  if (*is_marked) return;
  *is_marked = 1;
  int file = memfd_create(name, MFD_CLOEXEC);
  if (file < 0) return;
  mmap(NULL, 1, PROT_NONE, MAP_PRIVATE, file, 0);
  close(file);
}

// Whether a library has tried to start CUDA. A loaded driver does not show that, because the
// stand-in loads the driver into every kernel.
int nbos_is_used;

static void mark_use(void) { mark(&nbos_is_used, "nbos-cuda-used"); }

// The size of this thread's last failed allocation, and the size that the calling library really
// needs: the last size that failed before the library retried with an equal or larger size.
static __thread size_t failed_bytes, needed_bytes;

// The number of CUDA graphs that are being captured. PyTorch cannot empty its cache meanwhile, and
// does not repeat a failed allocation. It captures one graph at a time, so the count needs no lock.
static int captures;

// Whether a failed allocation should ask the agent for room. The calling library first gets the
// chance to recover by itself, by emptying its cache or by asking for less.
static bool is_needed(size_t bytes, bool is_piece) {
  enum reaction reaction = reaction_of_caller();
  // PyTorch's expandable segments grow in pieces of equal size, so a retry cannot be told from a
  // first failure. Ask at once in that case.
  if (reaction == GIVES_UP || (reaction == EMPTIES_CACHE && (is_piece || captures > 0)))
    return true;
  if (bytes >= failed_bytes) needed_bytes = failed_bytes;
  failed_bytes = bytes;
  return bytes <= needed_bytes;
}

// The free memory to ask for on top of the allocation. A GPU refuses allocations while its driver
// still reports some free memory, so later tries ask for more.
static int extra_mb(int tries) { return tries == 0 ? 0 : tries == 1 ? 128 : 512; }

static size_t mb_of(size_t bytes) { return (bytes >> 20) + (bytes % (1 << 20) > 0); }

#define RETURN_WITH_ROOM(should_ask, bytes, call)                                       \
  int result = call;                                                                    \
  if (result == OUT_OF_MEMORY && !(should_ask)) return result;                          \
  for (int tries = 0; result == OUT_OF_MEMORY && tries < MAX_TRIES;) {                  \
    enum room room = ask_for_room(mb_of(bytes), extra_mb(tries));                       \
    /* The agent may have refused only the extra memory. */                             \
    if (room != REFUSED || extra_mb(tries) > 0) result = call;                          \
    if (room == REFUSED) break;                                                         \
    if (room == MADE) tries++;                                                          \
  }                                                                                     \
  if (bytes > 0) failed_bytes = needed_bytes = 0;                                       \
  return result

int cuInit(unsigned flags) {
  mark_use();
  return DRIVER(cuInit, flags);
}

// The size 0 asks for room for a CUDA context, whose size the agent knows.
int cuDevicePrimaryCtxRetain(void *context, int device) {
  RETURN_WITH_ROOM(true, 0, DRIVER(cuDevicePrimaryCtxRetain, context, device));
}

int cuMemAlloc_v2(void *pointer, size_t bytes) {
  RETURN_WITH_ROOM(is_needed(bytes, false), bytes, DRIVER(cuMemAlloc_v2, pointer, bytes));
}

int cuMemCreate(void *handle, size_t bytes, const struct allocation_properties *kind,
                unsigned long long flags) {
  static int is_marked;
  bool is_on_gpu = kind && kind->location_type == LOCATION_DEVICE;
  if (is_on_gpu && kind->handle_types) mark(&is_marked, "nbos-exportable-memory");
  RETURN_WITH_ROOM(is_on_gpu && is_needed(bytes, true), bytes,
                   DRIVER(cuMemCreate, handle, bytes, kind, flags));
}

// Each function that takes a stream has a twin with the suffix _ptsz, for programs that are compiled
// with a default stream for each thread. Allocations from a pool ask at once, because the driver has
// already tried the pool's unused memory.
#define STREAM_FUNCTIONS(suffix)                                                                 \
  int cuMemAllocAsync##suffix(void *pointer, size_t bytes, void *stream) {                       \
    RETURN_WITH_ROOM(true, bytes, DRIVER(cuMemAllocAsync##suffix, pointer, bytes, stream));      \
  }                                                                                              \
  int cuMemAllocFromPoolAsync##suffix(void *pointer, size_t bytes, void *pool, void *stream) {   \
    RETURN_WITH_ROOM(true, bytes,                                                                \
                     DRIVER(cuMemAllocFromPoolAsync##suffix, pointer, bytes, pool, stream));     \
  }                                                                                              \
  int cuStreamBeginCapture_v2##suffix(void *stream, int mode) {                                  \
    int result = DRIVER(cuStreamBeginCapture_v2##suffix, stream, mode);                          \
    if (result == SUCCESS) captures++;                                                           \
    return result;                                                                               \
  }                                                                                              \
  int cuStreamEndCapture##suffix(void *stream, void *graph) {                                    \
    if (captures > 0) captures--;                                                                \
    return DRIVER(cuStreamEndCapture##suffix, stream, graph);                                    \
  }

STREAM_FUNCTIONS()
STREAM_FUNCTIONS(_ptsz)

int cuMemAllocManaged(void *pointer, size_t bytes, unsigned flags) {
  static int is_marked;
  mark(&is_marked, "nbos-managed-memory");
  return DRIVER(cuMemAllocManaged, pointer, bytes, flags);
}

// CUDA's IPC survives a checkpoint only from driver 610 on, and only in a process that NVIDIA's
// cuda-checkpoint has launched.
static int with_ipc_mark(int result) {
  static int is_marked;
  if (result == SUCCESS) mark(&is_marked, "nbos-ipc-memory");
  return result;
}

int cuIpcGetMemHandle(struct ipc_handle *handle, unsigned long long pointer) {
  return with_ipc_mark(DRIVER(cuIpcGetMemHandle, handle, pointer));
}

int cuIpcOpenMemHandle_v2(void *pointer, struct ipc_handle handle, unsigned flags) {
  return with_ipc_mark(DRIVER(cuIpcOpenMemHandle_v2, pointer, handle, flags));
}

// PyTorch always loads NVIDIA's profiler, CUPTI. That asks for the driver's private tables only when
// a program starts to profile.
int cuGetExportTable(const void **table, const void *id) {
  static int is_marked;
  if (is_profiler(__builtin_return_address(0))) mark(&is_marked, "nbos-profiler");
  return DRIVER(cuGetExportTable, table, id);
}

// Reports the real free memory, because cuDNN sizes its benchmark workspaces by it. The exception
// is the call from which TensorFlow derives its memory limit for the life of the process. That gets
// the memory of an empty GPU, whatever neighbours hold or are giving up at this moment.
int cuMemGetInfo_v2(size_t *free_bytes, size_t *total_bytes) {
  int result = DRIVER(cuMemGetInfo_v2, free_bytes, total_bytes);
  if (result != SUCCESS || !free_bytes || !total_bytes) return result;
  if (*total_bytes > MIN_CONTEXT_BYTES && is_tensorflow_starting(__builtin_return_address(0)))
    *free_bytes = *total_bytes - MIN_CONTEXT_BYTES;
  return result;
}

int cuGetProcAddress(const char *, void **, int, uint64_t);
int cuGetProcAddress_v2(const char *, void **, int, uint64_t, void *);

// Replaces a driver function that cuGetProcAddress has found with its wrapper. The CUDA runtime
// looks up all driver functions this way. Functions are matched by address, so that a newer version
// of a function, which may take other arguments, is left alone.
static int replaced(int result, void **function) {
#define WRAPPED(name) {#name, name}
#define WITH_TWIN(name) WRAPPED(name), WRAPPED(name##_ptsz)
  static const struct {
    const char *name;
    void *wrapper;
  } FUNCTIONS[] = {
      WRAPPED(cuDevicePrimaryCtxRetain), WRAPPED(cuMemAlloc_v2),    WRAPPED(cuMemCreate),
      WRAPPED(cuMemAllocManaged),        WRAPPED(cuGetProcAddress), WRAPPED(cuGetProcAddress_v2),
      WRAPPED(cuIpcGetMemHandle),        WRAPPED(cuIpcOpenMemHandle_v2), WRAPPED(cuGetExportTable),
      WITH_TWIN(cuMemAllocAsync),         WITH_TWIN(cuMemAllocFromPoolAsync),
      WITH_TWIN(cuStreamBeginCapture_v2), WITH_TWIN(cuStreamEndCapture),
  };
  mark_use();
  if (result != SUCCESS || !function || !*function) return result;
  for (size_t at = 0; at < sizeof FUNCTIONS / sizeof *FUNCTIONS; at++)
    if (*function == dlsym(RTLD_NEXT, FUNCTIONS[at].name)) *function = FUNCTIONS[at].wrapper;
  return result;
}

int cuGetProcAddress(const char *name, void **function, int version, uint64_t flags) {
  return replaced(DRIVER(cuGetProcAddress, name, function, version, flags), function);
}

int cuGetProcAddress_v2(const char *name, void **function, int version, uint64_t flags,
                        void *status) {
  return replaced(DRIVER(cuGetProcAddress_v2, name, function, version, flags, status), function);
}

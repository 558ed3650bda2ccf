// Wraps cudaMalloc: an allocation that fails asks the host's agent for room, and is tried again.
// A call that succeeds only passes through, and any trouble leaves the runtime's own error.
// The agent compiles this file (agent/kernel/room/), and gpu/numbering.py loads the result.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <link.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

// Values of cudaError_t, so that no CUDA header is needed.
enum { OUT_OF_MEMORY = 2, NOT_INITIALIZED = 3 };
// A neighbour may take the room first.
enum { MAX_TRIES = 20 };
// A GPU refuses allocations while its driver still reports free memory, so later tries ask for more.
static int extra_mb(int tries) { return tries == 0 ? 0 : tries == 1 ? 128 : 512; }

struct runtime {
  int (*allocate)(void **, size_t);
  int (*clear_error)(void);
};

// The handle is never closed, so that the functions found through it stay loaded.
static void *loaded_library(const char *path) { return dlopen(path, RTLD_LAZY | RTLD_NOLOAD); }

static void *library_at(void *address) {
  Dl_info info;
  return address && dladdr(address, &info) ? loaded_library(info.dli_fname) : NULL;
}

static int find_runtime(struct dl_phdr_info *library, size_t size, void *path) {
  if (!strstr(library->dlpi_name, "libcudart")) return 0;
  *(const char **)path = library->dlpi_name;
  return 1;
}

// A process may have two versions of CUDA, so this finds the one that the caller was linked with.
// It searches by another function than cudaMalloc, which the caller may wrap too.
static struct runtime runtime_of(void *caller) {
  static const char MARK[] = "cudaRuntimeGetVersion";
  void *callers = library_at(caller);
  void *library = callers ? library_at(dlsym(callers, MARK)) : NULL;
  if (!library) library = library_at(dlsym(RTLD_DEFAULT, MARK));
  // After a tail call, the return address is not in the library that made the call.
  const char *path;
  if (!library && dl_iterate_phdr(find_runtime, &path)) library = loaded_library(path);
  if (!library) return (struct runtime){NULL, NULL};
  return (struct runtime){dlsym(library, "cudaMalloc"), dlsym(library, "cudaGetLastError")};
}

// Goes through a descriptor, because the socket's path may be too long for an address.
static int connect_to_agent(int link) {
  const char *path = getenv("NOTEBOOKOS_GPU_ROOM");
  int file = path ? open(path, O_PATH | O_CLOEXEC) : -1;
  if (file < 0) return -1;
  struct sockaddr_un address = {AF_UNIX};
  snprintf(address.sun_path, sizeof address.sun_path, "/proc/self/fd/%d", file);
  int result = connect(link, (struct sockaddr *)&address, sizeof address);
  close(file);
  return result;
}

// A signal such as Ctrl-C ends the wait, but not those that arrive in the course of normal work.
// There is no timeout, because the cell may wait for its turn. The agent's exit closes the socket.
static int is_answered(int link) {
  sigset_t blocked;
  sigprocmask(SIG_BLOCK, NULL, &blocked);
  sigaddset(&blocked, SIGCHLD);
  sigaddset(&blocked, SIGPROF);
  sigaddset(&blocked, SIGWINCH);
  return ppoll(&(struct pollfd){link, POLLIN}, 1, NULL, &blocked) == 1;
}

static int gets_room(size_t mb, int extra) {
  char request[32], answer = 'n';
  int callers_errno = errno;
  int length = snprintf(request, sizeof request, "%zu+%d\n", mb, extra);
  int link = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  if (link >= 0) {
    int is_sent = connect_to_agent(link) == 0 && send(link, request, length, MSG_NOSIGNAL) == length;
    if (is_sent && is_answered(link)) recv(link, &answer, 1, 0);
    close(link);
  }
  errno = callers_errno;
  return answer == 'y';
}

// The agent knows the size of a CUDA context.
int nbos_ask_for_context(void) { return gets_room(0, 0); }

int cudaMalloc(void **pointer, size_t bytes) {
  static __thread void *last_caller;
  static __thread struct runtime runtime;
  static __thread size_t failed_bytes;
  void *caller = __builtin_return_address(0);
  if (caller != last_caller || !runtime.allocate) runtime = runtime_of(caller);
  last_caller = caller;
  if (!runtime.allocate) return NOT_INITIALIZED;

  // After a failure, PyTorch empties its own cache and repeats the call. Only the repeat may
  // disturb a neighbour.
  int is_repeat = failed_bytes == bytes && runtime.clear_error;
  int result = runtime.allocate(pointer, bytes);
  for (int tries = 0; result == OUT_OF_MEMORY && is_repeat && tries < MAX_TRIES; tries++) {
    if (!gets_room((bytes >> 20) + 1, extra_mb(tries))) break;
    runtime.clear_error();
    result = runtime.allocate(pointer, bytes);
  }
  failed_bytes = result == OUT_OF_MEMORY && !is_repeat ? bytes : 0;
  return result;
}

// Finds out from the stack which library has called the driver.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <execinfo.h>
#include <link.h>
#include <stdlib.h>
#include <string.h>

#include "stand-in.h"

enum { MAX_FRAMES = 24 };

// How known libraries react to a failed allocation, by a substring of their path. Any other library
// is assumed to give up, and so is a known one whose caching allocator is switched off.
static const struct library {
  const char *path;
  enum reaction reaction;
  // The environment variable that switches the caching allocator off, and its value that does so.
  const char *variable, *value;
} KNOWN[] = {
    {"/libc10_cuda.so", EMPTIES_CACHE, "PYTORCH_NO_CUDA_MEMORY_CACHING", "1"},
    {"/cupy_backends/", EMPTIES_CACHE, NULL, NULL},
    {"/xla_cuda_plugin.so", SHRINKS, "XLA_PYTHON_CLIENT_ALLOCATOR", "platform"},
    {"/jaxlib/", SHRINKS, "XLA_PYTHON_CLIENT_ALLOCATOR", "platform"},
    {"/libtensorflow_", SHRINKS, "TF_GPU_ALLOCATOR", "cuda_malloc"},
};

static enum reaction reaction_of(const struct library *library) {
  const char *value = library->variable ? getenv(library->variable) : NULL;
  return value && !strcmp(value, library->value) ? GIVES_UP : library->reaction;
}

struct search {
  ElfW(Addr) address;
  const char *path;
};

static int match(struct dl_phdr_info *library, size_t size, void *data) {
  (void)size;
  struct search *search = data;
  for (int at = 0; at < library->dlpi_phnum; at++) {
    const ElfW(Phdr) *part = &library->dlpi_phdr[at];
    ElfW(Addr) start = library->dlpi_addr + part->p_vaddr;
    if (part->p_type == PT_LOAD && search->address - start < part->p_memsz) {
      search->path = library->dlpi_name;
      return 1;
    }
  }
  return 0;
}

// The path of the library that contains `address`. Faster than dladdr, which also searches the
// library's symbols, of which TensorFlow has hundreds of thousands.
static const char *library_at(const void *address) {
  struct search search = {(ElfW(Addr))address, ""};
  dl_iterate_phdr(match, &search);
  return search.path;
}

// The caller is the first library on the stack other than this library and the CUDA runtime. So an
// allocation by cuBLAS or cuDNN is not mistaken for an allocation by PyTorch.
enum reaction reaction_of_caller(void) {
  void *frames[MAX_FRAMES];
  int count = backtrace(frames, MAX_FRAMES);
  const char *own = library_at(KNOWN);
  for (int at = 0; at < count; at++) {
    const char *path = library_at(frames[at]);
    if (path == own || strstr(path, "/libcudart")) continue;
    for (size_t known = 0; known < sizeof KNOWN / sizeof *KNOWN; known++)
      if (strstr(path, KNOWN[known].path)) return reaction_of(&KNOWN[known]);
    break;
  }
  return GIVES_UP;
}

bool is_tensorflow_starting(void *return_address) {
  if (!strstr(library_at(return_address), "/libtensorflow_")) return false;
  void *frames[MAX_FRAMES];
  Dl_info found;
  for (int at = backtrace(frames, MAX_FRAMES); at-- > 0;)
    if (dladdr(frames[at], &found) && found.dli_sname &&
        strstr(found.dli_sname, "BaseGPUDeviceFactory13CreateDevices"))
      return true;
  return false;
}

bool is_profiler(void *return_address) { return strstr(library_at(return_address), "/libcupti"); }

// The stand-in is C23, but uses only what GCC has long accepted without options, because each host
// builds it with the compiler of its distribution.
#include <stdbool.h>
#include <stddef.h>

// agent.c

// UNDECIDED: the agent has too many of this kernel's requests, so try the allocation and ask again.
enum room { REFUSED, MADE, UNDECIDED };

// Waits until the agent has made room for `mb` more megabytes, or for a CUDA context if `mb` is 0.
// `extra_mb` is additional memory that should be free.
enum room ask_for_room(size_t mb, int extra_mb);

// The memory that other kernels hold on this kernel's GPU, for gpu/stand_in.py. The agent takes the
// call to mean that the cell is shown `busy_mb` as taken.
struct neighbours {
  // the memory that idle kernels would give up for an allocation
  long idle_mb;
  // the rest: the memory that other kernels would keep
  long busy_mb;
};
struct neighbours nbos_neighbours(void);

// All memory that other kernels hold on this kernel's GPU.
long nbos_neighbours_mb(void);

// callers.c

// How the library that has just failed to allocate reacts to that.
enum reaction {
  GIVES_UP,
  // PyTorch and CuPy empty their cache, and repeat the call.
  EMPTIES_CACHE,
  // JAX and TensorFlow ask for more than they need. They try ever smaller sizes down to their need,
  // and then begin again with the largest.
  SHRINKS,
};
enum reaction reaction_of_caller(void);

// Whether the caller is TensorFlow setting up its GPUs, which is when it fixes its memory limit.
bool is_tensorflow_starting(void *return_address);

// Whether the caller is NVIDIA's profiler.
bool is_profiler(void *return_address);

#include <stddef.h>

// agent.c

// Waits until the agent has made room for `mb` more, or for a CUDA context if that is 0. Returns 0
// if there will be no room. `extra_mb` is free memory that is wanted on top.
int gets_room(size_t mb, int extra_mb);

// The memory that other kernels hold on this kernel's GPU. gpu/stand_in.py calls this too.
struct neighbours {
  // what idle ones would give up for an allocation
  long idle_mb;
  // what the others hold, or have been promised
  long busy_mb;
};
struct neighbours nbos_neighbours(void);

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

// Whether TensorFlow is setting up its GPUs, for which it fixes a limit of memory.
int is_tensorflow_starting(void *return_address);

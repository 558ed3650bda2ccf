// The state of the pretend driver in one process. driver.c owns it.
#include <cuda.h>
#include <pthread.h>

#include "machine.h"

#pragma GCC visibility push(hidden)

enum { MOST_BLOCKS = 65536 };

// An allocation, or a reserved range of addresses. The host cannot read `address`: the content lies
// elsewhere.
struct block {
  char *address, *content;
  size_t bytes;
  int device;
  bool is_managed, is_range;
};

extern pthread_mutex_t mutex;
extern pthread_cond_t unlocked;
extern CUresult started, sticky_error;
extern CUprocessState state;
extern int device_count, card_of[MOST_CARDS], has_context[MOST_CARDS];
// A context is the address of its entry in has_context.
extern thread_local int *current;

// What mapped.c holds: all its memory, and the number of pieces that could be exported.
extern size_t mapped_bytes;
extern int exportable_count;

// Call these with the mutex. `claim` takes memory of a card, and returns false if there is none.
bool claim(int device, size_t bytes);
void give_back(int device, size_t bytes);
struct block *add_block(int device, size_t bytes);
void remove_block(struct block *block);
struct block *block_at(CUdeviceptr pointer);

#pragma GCC visibility pop

static inline void leave(int *) { pthread_mutex_unlock(&mutex); }
#define LOCKED [[gnu::cleanup(leave)]] int locked = pthread_mutex_lock(&mutex)

// [API] Every call fails before cuInit. [checkpoint] A call of a locked process blocks.
#define ENTER                                                                       \
  LOCKED;                                                                           \
  while (state == CU_PROCESS_STATE_LOCKED || state == CU_PROCESS_STATE_CHECKPOINTED) \
    pthread_cond_wait(&unlocked, &mutex);                                           \
  if (started != CUDA_SUCCESS) return CUDA_ERROR_NOT_INITIALIZED

// [API] After an error such as CUDA_ERROR_ASSERT, all further work returns the same error.
#define ENTER_CONTEXT                               \
  ENTER;                                            \
  if (sticky_error) return sticky_error;            \
  if (!current) return CUDA_ERROR_INVALID_CONTEXT; \
  [[maybe_unused]] int device = current - has_context

#define CHECK_DEVICE(device) \
  if (device < 0 || device >= device_count) return CUDA_ERROR_INVALID_DEVICE

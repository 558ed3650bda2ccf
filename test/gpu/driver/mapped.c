// [API] "Virtual Memory Management": addresses are reserved, and pieces of memory are created and
// mapped there. The content belongs to the addresses here, so a piece cannot be mapped twice.
#include <stdlib.h>
#include <sys/mman.h>

#include "driver.h"

enum { GRANULARITY = 2 << 20 };

struct piece {
  size_t bytes;
  int device, is_exportable, is_released;
  // 0 while it is not mapped.
  CUdeviceptr address;
  struct piece *next;
};

static struct piece *pieces;
size_t mapped_bytes;
int exportable_count;

// [API] Memory is freed when its handle is released and its mapping is gone.
static void free_unused(void) {
  for (struct piece **link = &pieces, *piece; (piece = *link);) {
    if (!piece->is_released || piece->address) {
      link = &piece->next;
      continue;
    }
    give_back(piece->device, piece->bytes);
    mapped_bytes -= piece->bytes;
    exportable_count -= piece->is_exportable;
    *link = piece->next;
    free(piece);
  }
}

CUresult cuMemGetAllocationGranularity(size_t *bytes, const CUmemAllocationProp *,
                                       CUmemAllocationGranularity_flags) {
  *bytes = GRANULARITY;
  return CUDA_SUCCESS;
}

// [API] Addresses take no memory of a card.
CUresult cuMemAddressReserve(CUdeviceptr *pointer, size_t bytes, size_t, CUdeviceptr,
                             unsigned long long) {
  ENTER;
  if (bytes == 0 || bytes % 4096) return CUDA_ERROR_INVALID_VALUE;
  struct block *range = add_block(current ? current - has_context : 0, bytes);
  range->is_range = true;
  *pointer = (CUdeviceptr)range->address;
  return CUDA_SUCCESS;
}

CUresult cuMemAddressFree(CUdeviceptr pointer, size_t bytes) {
  ENTER;
  struct block *range = block_at(pointer);
  if (!range || !range->is_range || range->bytes != bytes) return CUDA_ERROR_INVALID_VALUE;
  remove_block(range);
  return CUDA_SUCCESS;
}

// [API] The size is a multiple of the granularity. A handle for a fabric needs an IMEX channel,
// which an ordinary server lacks.
CUresult cuMemCreate(CUmemGenericAllocationHandle *handle, size_t bytes,
                     const CUmemAllocationProp *kind, unsigned long long) {
  ENTER;
  int device = kind->location.id;
  if (kind->location.type != CU_MEM_LOCATION_TYPE_DEVICE) return CUDA_ERROR_NOT_SUPPORTED;
  CHECK_DEVICE(device);
  if (bytes == 0 || bytes % GRANULARITY) return CUDA_ERROR_INVALID_VALUE;
  if (kind->requestedHandleTypes & CU_MEM_HANDLE_TYPE_FABRIC) return CUDA_ERROR_NOT_PERMITTED;
  if (!claim(device, bytes)) return CUDA_ERROR_OUT_OF_MEMORY;
  struct piece *piece = malloc(sizeof *piece);
  *piece = (struct piece){bytes, device, kind->requestedHandleTypes != 0, .next = pieces};
  pieces = piece;
  mapped_bytes += bytes;
  exportable_count += piece->is_exportable;
  *handle = (CUmemGenericAllocationHandle)piece;
  return CUDA_SUCCESS;
}

CUresult cuMemRelease(CUmemGenericAllocationHandle handle) {
  ENTER;
  ((struct piece *)handle)->is_released = 1;
  free_unused();
  return CUDA_SUCCESS;
}

// [API] The addresses must have been reserved, and the offset must be 0.
CUresult cuMemMap(CUdeviceptr at, size_t bytes, size_t offset, CUmemGenericAllocationHandle handle,
                  unsigned long long) {
  ENTER;
  struct piece *piece = (struct piece *)handle;
  struct block *range = block_at(at);
  if (!range || !range->is_range || block_at(at + bytes - 1) != range || offset != 0)
    return CUDA_ERROR_INVALID_VALUE;
  if (piece->address || bytes != piece->bytes) return CUDA_ERROR_NOT_SUPPORTED;
  piece->address = at;
  return CUDA_SUCCESS;
}

CUresult cuMemSetAccess(CUdeviceptr at, size_t, const CUmemAccessDesc *, size_t) {
  ENTER;
  return block_at(at) ? CUDA_SUCCESS : CUDA_ERROR_INVALID_VALUE;
}

CUresult cuMemUnmap(CUdeviceptr at, size_t bytes) {
  ENTER;
  struct block *range = block_at(at);
  if (!range || !range->is_range) return CUDA_ERROR_INVALID_VALUE;
  madvise(range->content + ((char *)at - range->address), bytes, MADV_DONTNEED);
  for (struct piece *piece = pieces; piece; piece = piece->next)
    if (piece->address - at < bytes) piece->address = 0;
  free_unused();
  return CUDA_SUCCESS;
}

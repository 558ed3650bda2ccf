// libcudart over the pretend driver: the calls that libraries need for arrays, generators and
// autograd. The build adds all other calls of the real library, which answer "not supported".
#define _GNU_SOURCE
#include <cuda.h>
#include <cuda_runtime_api.h>
#include <dlfcn.h>
#include <stdlib.h>
#include <string.h>

#include "machine.h"

size_t pretend_total_bytes(int device);
int pretend_device_of(CUdeviceptr pointer);
void pretend_assert(CUdeviceptr pointer);

static thread_local int device;
static thread_local cudaError_t last_error;
// The kernel of torch._assert_async for a tensor of bool, the only one that does anything.
static const void *assert_kernel;

// The driver's and the runtime's errors have the same numbers.
#define TRY(call)                           \
  do {                                      \
    int result = (call);                    \
    if (result) return last_error = result; \
  } while (0)

// [guide] The runtime starts the driver at its first call, and a context at the first that works.
static CUresult start(void) {
  int count;
  return cuInit(0) ?: cuDeviceGetCount(&count);
}

// [API] NVIDIA's runtime opens the driver by its name, and looks its functions up.
static void *entry_point(const char *name, unsigned version) {
  void *driver = dlopen("libcuda.so.1", RTLD_NOW), *function = NULL;
  typeof(&cuGetProcAddress) look_up = dlsym(driver, "cuGetProcAddress_v2");
  look_up(name, &function, version, 0, NULL);
  return function;
}

#define LOOKED_UP(name)                                         \
  ({                                                            \
    static typeof(&name) function;                              \
    function ?: (function = entry_point(#name, CUDA_VERSION)); \
  })

static CUresult enter(void) {
  CUcontext context;
  return cuInit(0) ?: LOOKED_UP(cuDevicePrimaryCtxRetain)(&context, device)
                   ?: cuCtxSetCurrent(context);
}

static cudaError_t synchronize(void) {
  TRY(enter() ?: cuCtxSynchronize());
  return cudaSuccess;
}

cudaError_t cudaGetLastError(void) {
  cudaError_t error = last_error;
  last_error = cudaSuccess;
  return error;
}

cudaError_t cudaPeekAtLastError(void) { return last_error; }

const char *cudaGetErrorString(cudaError_t error) {
  switch (error) {
    case cudaErrorMemoryAllocation: return "out of memory";
    case cudaErrorNoDevice: return "no CUDA-capable device is detected";
    case cudaErrorInvalidDevice: return "invalid device ordinal";
    case cudaErrorAssert: return "device-side assert triggered";
    case cudaErrorNotSupported: return "operation not supported by the pretend runtime";
    default: return "unknown error";
  }
}

const char *cudaGetErrorName(cudaError_t error) { return cudaGetErrorString(error); }

cudaError_t cudaRuntimeGetVersion(int *version) {
  *version = CUDART_VERSION;
  return cudaSuccess;
}

// Not the driver's own answer, so that the same PyTorch runs on an older pretend driver.
cudaError_t cudaDriverGetVersion(int *version) { return cudaRuntimeGetVersion(version); }

static CUresult unsupported(void) { return CUDA_ERROR_NOT_SUPPORTED; }

cudaError_t cudaGetDriverEntryPointByVersion(const char *name, void **function, unsigned version,
                                             unsigned long long,
                                             enum cudaDriverEntryPointQueryResult *status) {
  *function = entry_point(name, version) ?: unsupported;
  if (status) *status = cudaDriverEntryPointSuccess;
  return cudaSuccess;
}

cudaError_t cudaGetDeviceCount(int *count) {
  *count = 0;
  TRY(start() ?: cuDeviceGetCount(count));
  return cudaSuccess;
}

cudaError_t cudaGetDevice(int *answer) {
  TRY(start());
  *answer = device;
  return cudaSuccess;
}

cudaError_t cudaSetDevice(int wanted) {
  TRY(start() ?: cuDeviceGet(&device, wanted) ?: enter());
  return cudaSuccess;
}

cudaError_t cudaGetDeviceProperties(struct cudaDeviceProp *properties, int of) {
  *properties = (struct cudaDeviceProp){
      .name = "Pretend A100",
      .major = 8,
      .multiProcessorCount = 108,
      .warpSize = 32,
      .maxThreadsPerBlock = 1024,
      .maxThreadsPerMultiProcessor = 2048,
      .maxBlocksPerMultiProcessor = 32,
      .maxThreadsDim = {1024, 1024, 64},
      .maxGridSize = {2147483647, 65535, 65535},
      .sharedMemPerBlock = 48 << 10,
      .regsPerMultiprocessor = 65536,
      .l2CacheSize = 40 << 20,
  };
  TRY(start() ?: LOOKED_UP(cuDeviceGetUuid)((CUuuid *)&properties->uuid, of));
  properties->totalGlobalMem = pretend_total_bytes(of);
  return cudaSuccess;
}

cudaError_t cudaMemGetInfo(size_t *free, size_t *total) {
  TRY(enter() ?: cuMemGetInfo(free, total));
  return cudaSuccess;
}

cudaError_t cudaMalloc(void **pointer, size_t bytes) {
  TRY(enter() ?: LOOKED_UP(cuMemAlloc)((CUdeviceptr *)pointer, bytes));
  return cudaSuccess;
}

cudaError_t cudaFree(void *pointer) {
  TRY(enter() ?: cuMemFree((CUdeviceptr)pointer));
  return cudaSuccess;
}

cudaError_t cudaHostAlloc(void **pointer, size_t bytes, unsigned flags) {
  TRY(enter() ?: cuMemHostAlloc(pointer, bytes, flags));
  return cudaSuccess;
}

cudaError_t cudaFreeHost(void *pointer) {
  free(pointer);
  return cudaSuccess;
}

cudaError_t cudaMemcpy(void *to, const void *from, size_t bytes, enum cudaMemcpyKind) {
  TRY(enter() ?: cuMemcpy((CUdeviceptr)to, (CUdeviceptr)from, bytes));
  return cudaSuccess;
}

cudaError_t cudaMemcpyAsync(void *to, const void *from, size_t bytes, enum cudaMemcpyKind kind,
                            cudaStream_t) {
  return cudaMemcpy(to, from, bytes, kind);
}

cudaError_t cudaMemsetAsync(void *to, int value, size_t bytes, cudaStream_t) {
  TRY(enter() ?: cuMemsetD8((CUdeviceptr)to, value, bytes));
  return cudaSuccess;
}

cudaError_t cudaPointerGetAttributes(struct cudaPointerAttributes *answer, const void *pointer) {
  TRY(start());
  int of = pretend_device_of((CUdeviceptr)pointer);
  *answer = (struct cudaPointerAttributes){.device = of};
  answer->type = of < 0 ? cudaMemoryTypeUnregistered : cudaMemoryTypeDevice;
  return cudaSuccess;
}

// All work is done when its call returns, so streams and events have nothing to keep.

cudaError_t cudaDeviceSynchronize(void) { return synchronize(); }
cudaError_t cudaStreamSynchronize(cudaStream_t) { return synchronize(); }
cudaError_t cudaStreamWaitEvent(cudaStream_t, cudaEvent_t, unsigned) { return synchronize(); }
cudaError_t cudaEventRecord(cudaEvent_t, cudaStream_t) { return synchronize(); }
cudaError_t cudaEventQuery(cudaEvent_t) { return synchronize(); }
cudaError_t cudaEventSynchronize(cudaEvent_t) { return synchronize(); }
cudaError_t cudaEventDestroy(cudaEvent_t) { return cudaSuccess; }

cudaError_t cudaEventRecordWithFlags(cudaEvent_t, cudaStream_t, unsigned) {
  return synchronize();
}

cudaError_t cudaEventCreateWithFlags(cudaEvent_t *event, unsigned) {
  *event = malloc(1);
  return synchronize();
}

cudaError_t cudaStreamCreateWithPriority(cudaStream_t *stream, unsigned, int) {
  *stream = malloc(1);
  return synchronize();
}

cudaError_t cudaDeviceGetStreamPriorityRange(int *least, int *greatest) {
  *least = 0;
  *greatest = -3;
  return synchronize();
}

cudaError_t cudaMallocAsync(void **pointer, size_t bytes, cudaStream_t stream) {
  TRY(enter() ?: LOOKED_UP(cuMemAllocAsync)((CUdeviceptr *)pointer, bytes, stream));
  return cudaSuccess;
}

cudaError_t cudaStreamBeginCapture(cudaStream_t stream, enum cudaStreamCaptureMode mode) {
  TRY(enter() ?: LOOKED_UP(cuStreamBeginCapture)(stream, (CUstreamCaptureMode)mode));
  return cudaSuccess;
}

cudaError_t cudaStreamEndCapture(cudaStream_t stream, cudaGraph_t *graph) {
  TRY(enter() ?: LOOKED_UP(cuStreamEndCapture)(stream, graph));
  return cudaSuccess;
}

cudaError_t cudaStreamIsCapturing(cudaStream_t stream, enum cudaStreamCaptureStatus *status) {
  TRY(start() ?: cuStreamIsCapturing(stream, (CUstreamCaptureStatus *)status));
  return cudaSuccess;
}

#if CUDA_VERSION >= 13000
cudaError_t cudaStreamGetCaptureInfo(cudaStream_t stream, enum cudaStreamCaptureStatus *status,
                                     unsigned long long *id, cudaGraph_t *,
                                     const cudaGraphNode_t **, const cudaGraphEdgeData **,
                                     size_t *) {
  if (id) *id = 1;
  return cudaStreamIsCapturing(stream, status);
}
#endif

cudaError_t cudaThreadExchangeStreamCaptureMode(enum cudaStreamCaptureMode *) { return 0; }

cudaError_t cudaDeviceCanAccessPeer(int *can, int, int) {
  *can = 0;
  return cudaSuccess;
}

// What nvcc writes around each kernel.

void **__cudaRegisterFatBinary(void *) {
  static void *handle;
  return &handle;
}

void __cudaRegisterFunction(void **, const void *function, const char *name) {
  if (strstr(name, "_assert_async_cuda_kernelIbE")) assert_kernel = function;
}

void __cudaRegisterVar(void) {}
void __cudaRegisterFatBinaryEnd(void) {}
void __cudaUnregisterFatBinary(void) {}
unsigned __cudaPushCallConfiguration(void) { return 0; }
cudaError_t __cudaPopCallConfiguration(void) { return cudaSuccess; }

cudaError_t __cudaGetKernel(const void **kernel, const void *function) {
  *kernel = function;
  return cudaSuccess;
}

cudaError_t cudaLaunchKernel(const void *kernel, dim3, dim3, void **arguments, size_t,
                             cudaStream_t) {
  TRY(synchronize());
  if (kernel == assert_kernel) pretend_assert(*(CUdeviceptr *)arguments[0]);
  return cudaSuccess;
}

cudaError_t __cudaLaunchKernel(const void *kernel, dim3 grid, dim3 block, void **arguments,
                               size_t shared, cudaStream_t stream) {
  return cudaLaunchKernel(kernel, grid, block, arguments, shared, stream);
}

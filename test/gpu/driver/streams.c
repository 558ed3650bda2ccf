// Streams, events and kernels of the pretend driver. All work is done when its call returns, so
// there is nothing to keep. Like every call, these block while the process is parked.
#include <stdlib.h>

#include "driver.h"

static CUresult create(void *handle) {
  *(void **)handle = malloc(1);
  return cuCtxSynchronize();
}

static CUresult destroy(void *handle) {
  free(handle);
  return CUDA_SUCCESS;
}

CUresult cuStreamCreate(CUstream *stream, unsigned) { return create(stream); }
CUresult cuStreamCreateWithPriority(CUstream *s, unsigned, int) { return create(s); }
CUresult cuStreamDestroy(CUstream stream) { return destroy(stream); }
CUresult cuStreamQuery(CUstream) { return cuCtxSynchronize(); }
CUresult cuStreamSynchronize(CUstream) { return cuCtxSynchronize(); }
CUresult cuStreamWaitEvent(CUstream, CUevent, unsigned) { return cuCtxSynchronize(); }

CUresult cuCtxGetStreamPriorityRange(int *least, int *greatest) {
  *least = 0;
  *greatest = -3;
  return cuCtxSynchronize();
}

// A capture records nothing, and only shows in the status of its stream.
static CUstream capturing;

CUresult cuStreamBeginCapture(CUstream stream, CUstreamCaptureMode) {
  capturing = stream;
  return cuCtxSynchronize();
}

CUresult cuStreamEndCapture(CUstream, CUgraph *graph) {
  capturing = NULL;
  return create(graph);
}

CUresult cuStreamIsCapturing(CUstream stream, CUstreamCaptureStatus *status) {
  int is_active = stream && stream == capturing;
  *status = is_active ? CU_STREAM_CAPTURE_STATUS_ACTIVE : CU_STREAM_CAPTURE_STATUS_NONE;
  return CUDA_SUCCESS;
}

// [API] A pool that cannot grow fails at once. This pool keeps no unused memory.
CUresult cuMemAllocAsync(CUdeviceptr *pointer, size_t bytes, CUstream) {
  return cuMemAlloc(pointer, bytes);
}

CUresult cuMemFreeAsync(CUdeviceptr pointer, CUstream) { return cuMemFree(pointer); }

CUresult cuEventCreate(CUevent *event, unsigned) { return create(event); }
CUresult cuEventDestroy(CUevent event) { return destroy(event); }
CUresult cuEventRecord(CUevent, CUstream) { return CUDA_SUCCESS; }
CUresult cuEventQuery(CUevent) { return CUDA_SUCCESS; }
CUresult cuEventSynchronize(CUevent) { return CUDA_SUCCESS; }

CUresult cuLaunchHostFunc(CUstream, CUhostFn function, void *data) {
  function(data);
  return CUDA_SUCCESS;
}

CUresult cuMemcpyHtoDAsync(CUdeviceptr to, const void *from, size_t bytes, CUstream) {
  return cuMemcpyHtoD(to, from, bytes);
}

CUresult cuMemcpyDtoHAsync(void *to, CUdeviceptr from, size_t bytes, CUstream) {
  return cuMemcpyDtoH(to, from, bytes);
}

CUresult cuMemcpyDtoDAsync(CUdeviceptr to, CUdeviceptr from, size_t bytes, CUstream) {
  return cuMemcpy(to, from, bytes);
}

CUresult cuMemsetD8Async(CUdeviceptr to, unsigned char value, size_t bytes, CUstream) {
  return cuMemsetD8(to, value, bytes);
}

CUresult cuMemsetD32Async(CUdeviceptr to, unsigned value, size_t count, CUstream) {
  return cuMemsetD32(to, value, count);
}

CUresult cuModuleLoadData(CUmodule *module, const void *) { return create(module); }
CUresult cuModuleLoadFatBinary(CUmodule *module, const void *) { return create(module); }
CUresult cuModuleUnload(CUmodule module) { return destroy(module); }

CUresult cuModuleGetFunction(CUfunction *function, CUmodule, const char *) {
  return create(function);
}

CUresult cuFuncGetAttribute(int *value, CUfunction_attribute attribute, CUfunction) {
  *value = attribute == CU_FUNC_ATTRIBUTE_MAX_THREADS_PER_BLOCK ? 1024 : 0;
  return CUDA_SUCCESS;
}

CUresult cuFuncSetAttribute(CUfunction, CUfunction_attribute, int) {
  return CUDA_SUCCESS;
}

CUresult cuLaunchKernel(CUfunction, unsigned, unsigned, unsigned, unsigned, unsigned, unsigned,
                        unsigned, CUstream, void **, void **) {
  return cuCtxSynchronize();
}

CUresult cuLaunchKernelEx(const CUlaunchConfig *, CUfunction, void **, void **) {
  return cuCtxSynchronize();
}

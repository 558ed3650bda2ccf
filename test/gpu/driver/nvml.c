// libnvidia-ml.so.1, as far as PyTorch asks it: it counts cards without starting CUDA.
#include "machine.h"

enum { NVML_SUCCESS = 0, NVML_ERROR_NOT_SUPPORTED = 3 };

int nvmlInit(void) { return NVML_SUCCESS; }
int nvmlInit_v2(void) { return NVML_SUCCESS; }
int nvmlShutdown(void) { return NVML_SUCCESS; }

// [Slurm] A confined process sees only the cards that it may open.
int nvmlDeviceGetCount_v2(unsigned *count) {
  *count = 0;
  for (int card = 0; card < card_count; card++) *count += can_open(card);
  return NVML_SUCCESS;
}

// PyTorch looks these up before it reports that memory has run out.
int nvmlDeviceGetHandleByPciBusId_v2(void) { return NVML_ERROR_NOT_SUPPORTED; }
int nvmlDeviceGetNvLinkRemoteDeviceType(void) { return NVML_ERROR_NOT_SUPPORTED; }
int nvmlDeviceGetNvLinkRemotePciInfo_v2(void) { return NVML_ERROR_NOT_SUPPORTED; }
int nvmlDeviceGetComputeRunningProcesses(void) { return NVML_ERROR_NOT_SUPPORTED; }
int nvmlSystemGetCudaDriverVersion_v2(void) { return NVML_ERROR_NOT_SUPPORTED; }
int nvmlDeviceGetGpuFabricInfoV(void) { return NVML_ERROR_NOT_SUPPORTED; }

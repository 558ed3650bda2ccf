// libnvidia-ml.so.1, as far as libraries ask it. PyTorch counts cards without starting CUDA.
#include <stdio.h>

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

int nvmlSystemGetDriverVersion(char *version, unsigned length) {
  snprintf(version, length, "%d.0.0", DRIVER);
  return NVML_SUCCESS;
}

int nvmlDeviceGetHandleByPciBusId_v2(const char *, const void **card) {
  *card = &card_count;
  return NVML_SUCCESS;
}

// PyTorch asks these two before it maps memory, and before it reports that memory has run out. Its
// default for the fabric is that there is none.
int nvmlDeviceGetGpuFabricInfoV(void) { return NVML_SUCCESS; }

int nvmlDeviceGetComputeRunningProcesses(const void *, unsigned *count) {
  *count = 0;
  return NVML_SUCCESS;
}

int nvmlDeviceGetNvLinkRemoteDeviceType(void) { return NVML_ERROR_NOT_SUPPORTED; }
int nvmlDeviceGetNvLinkRemotePciInfo_v2(void) { return NVML_ERROR_NOT_SUPPORTED; }
int nvmlSystemGetCudaDriverVersion_v2(void) { return NVML_ERROR_NOT_SUPPORTED; }
const char *nvmlErrorString(int) { return "not supported by the pretend driver"; }

/* The types of CUDA and NVML that only the compute limit uses. tests/nvidia compares each name with cuda.h and nvml.h. */
#pragma once

#include "driver/cuda_types.h"

typedef struct CUevent_st *CUevent;
typedef struct CUfunc_st *CUfunction;
typedef struct CUkern_st *CUkernel;

typedef struct CUDA_MEMCPY2D_st CUDA_MEMCPY2D;
typedef void (*CUhostFn)(void *);

enum { CU_EVENT_DEFAULT = 0 };

typedef struct {
    unsigned gridDimX;
    unsigned gridDimY;
    unsigned gridDimZ;
    unsigned blockDimX;
    unsigned blockDimY;
    unsigned blockDimZ;
    unsigned sharedMemBytes;
    CUstream hStream;
} CUlaunchConfig;

typedef struct {
    unsigned pid;
    unsigned long long timeStamp;
    unsigned smUtil;
    unsigned unread[3];
} nvmlProcessUtilizationSample_t;

typedef struct {
    unsigned long long timeStamp;
    unsigned pid;
    unsigned smUtil;
    unsigned unread[5];
} nvmlProcessUtilizationInfo_v1_t;

typedef struct {
    unsigned version;
    unsigned processSamplesCount;
    unsigned long long lastSeenTimeStamp;
    nvmlProcessUtilizationInfo_v1_t *procUtilArray;
} nvmlProcessesUtilizationInfo_t;

enum { nvmlProcessesUtilizationInfo_v1 = 0x1000018 };

typedef enum { NVML_GPU_UTILIZATION_SAMPLES = 1 } nvmlSamplingType_t;
typedef enum { NVML_VALUE_TYPE_UNSIGNED_INT = 1 } nvmlValueType_t;

typedef struct {
    unsigned uiVal;
    unsigned unread;
} nvmlValue_t;

typedef struct {
    unsigned long long timeStamp;
    nvmlValue_t sampleValue;
} nvmlSample_t;

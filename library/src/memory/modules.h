/* The code and data of modules and libraries. */
#pragma once

#include "driver/cuda_types.h"

/* Whether a handle has come from a library, and so is probably a CUkernel. Be prepared for the other kind. */
bool modules_is_kernel(CUfunction handle);

/* nvidia-smi --query-gpu=FIELDS --format=csv. */
#ifndef VGPU_SMI_QUERY_H
#define VGPU_SMI_QUERY_H

#include "view.h"

#define QUERY_FIELDS "index, name, uuid, driver_version, memory.total, memory.used, memory.free, utilization.gpu"

/* One line for each GPU; false with a sentence on stderr when a field or the format is not known. Changes both texts. */
bool query_print(const struct view *view, char *fields, char *format);

#endif

/* The table that nvidia-smi prints without arguments. */
#ifndef VGPU_SMI_TABLE_H
#define VGPU_SMI_TABLE_H

#include "view.h"

void table_print(const struct view *view);

#endif

/* Recognizes the gRPC errors with which 0.10.0's registry rejects a process. A container keeps its library after a rollback. */
#pragma once

#include <stddef.h>

/* `headers` is the payload of the HEADERS frame that ends the call. Returns nullptr if the error is no rejection. */
const char *errors_rejection_in(const unsigned char *headers, size_t length);

/* That registry sends each header of a connection's first answer as a literal in HPACK's Huffman code. So a search for the
 * encoded text replaces a decoder. Source: RFC 7541, appendix B.
 */
#include "registry/errors.h"

#include <stdint.h>
#include <string.h>

/* "grpc-status", and then "7" */
#define PERMISSION_DENIED "\x9a\xca\xc8\xb2\x12\x34\xda\x8f\x81\x77"
/* " holds; ", which can start at any bit */
#define HOLDS_CODE UINT64_C(0x5273d1223ed4)
#define HOLDS_MASK ((UINT64_C(1) << 48) - 1)

static bool names_a_holder(const unsigned char *headers, size_t length)
{
    uint64_t window = 0;
    for (size_t i = 0; i < length; i++) {
        window = window << 8 | headers[i];
        for (int shift = 0; shift < 8; shift++)
            if ((window >> shift & HOLDS_MASK) == HOLDS_CODE)
                return true;
    }
    return false;
}

/* The status FAILED_PRECONDITION alone is no rejection. That release also sends it to the rightful holder of an eager partition,
 * because it does not know this library's mounts. */
const char *errors_rejection_in(const unsigned char *headers, size_t length)
{
    if (memmem(headers, length, PERMISSION_DENIED, strlen(PERMISSION_DENIED)) != nullptr)
        return "permission denied; registry's log has the reason";
    return names_a_holder(headers, length) ? "another container holds this share; use a separate request for each" : nullptr;
}

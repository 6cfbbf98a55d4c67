/* The keyed hash is SipHash-2-4. */
#include "fs/base/hash.h"
#include "tests/lib/tap.h"

int main(void)
{
    const unsigned char bytes[] = {0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14};
    tap_ok(hash_keyed(0x0706050403020100, 0x0f0e0d0c0b0a0908, bytes, sizeof bytes) ==
               0xa129ca6149be45e5,
           "the example in appendix A of its paper has the hash that is given there");
    return tap_done();
}

/* Tests that hash_keyed() is SipHash-2-4, and that the values of hash_bytes() never change. */
#include "fs/base/hash.h"
#include "tests/lib/tap.h"

int main(void)
{
    const unsigned char bytes[] = {0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14};
    tap_ok(hash_keyed(0x0706050403020100, 0x0f0e0d0c0b0a0908, bytes, sizeof bytes) ==
               0xa129ca6149be45e5,
           "the example in appendix A of its paper has the hash that is given there");
    tap_ok(hash_bytes(7, "l\303\244uft", 6) == 0xc9c7b023a366165e,
           "hash_bytes() keeps its values, on which the identities of jobs depend");
    return tap_done();
}

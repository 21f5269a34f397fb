// Compresses and expands 1 MiB of generated text with zlib: tables, bit operations and byte accesses.
#include <stdio.h>
#include <string.h>
#include <zlib.h>

enum { SIZE = 1 << 20 };

static unsigned char text[SIZE + 64], packed[SIZE], unpacked[SIZE];

int main(void) {
    static const char *const words[] = {"GET", "PUT", "leader", "follower", "commit", "snapshot", "ok"};
    unsigned state = 1;
    for (size_t length = 0; length < SIZE;) {
        state = state * 1664525 + 1013904223;
        length += sprintf((char *)text + length, "%s /%s/%u\n", words[(state >> 8) % 7],
                          words[(state >> 16) % 7], state >> 22);
    }
    uLongf packed_size = SIZE, unpacked_size = SIZE;
    if (compress2(packed, &packed_size, text, SIZE, 6) != Z_OK) return 1;
    if (uncompress(unpacked, &unpacked_size, packed, packed_size) != Z_OK) return 1;
    printf("%lu bytes, CRC %08lx\n", packed_size, crc32(0, unpacked, unpacked_size));
    return memcmp(text, unpacked, SIZE) != 0;
}

// The smallest ordinary C program.
#include <stdio.h>

int main(void) {
    printf("hello from %s, %d bits\n", "C", (int)(8 * sizeof(void *)));
}

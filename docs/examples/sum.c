// A job that adds up squares in a loop that the compiler vectorises, and reports errors with longjmp.
#include <setjmp.h>
#include <stdio.h>
#include <stdlib.h>

enum { COUNT_MAX = 1000 };

static jmp_buf on_error;
static unsigned numbers[COUNT_MAX];

static unsigned sum_of_squares(int count) {
    if (count < 1 || count > COUNT_MAX) longjmp(on_error, 1);
    unsigned sum = 0;
    for (int i = 0; i < count; i++) sum += numbers[i] * numbers[i];
    return sum;
}

static void report(const char *count) {
    if (setjmp(on_error) == 0) {
        printf("%s: %u\n", count, sum_of_squares(atoi(count)));
    } else {
        printf("%s: out of range\n", count);
    }
}

int main(int argc, char **argv) {
    for (int i = 0; i < COUNT_MAX; i++) numbers[i] = i + 1;
    for (int i = 1; i < argc; i++) report(argv[i]);
}

// Replaces two values of the store, each all or nothing: with one fwrite, and with a rename after many writes.

#include <stdio.h>
#include <string.h>

static char value[200000];

int main(void) {
    memset(value, '\n', sizeof value);
    FILE *file = fopen("/kv/written", "w");
    if (!file || fwrite(value, 1, sizeof value, file) != sizeof value || fclose(file)) return 1;

    file = fopen("/tmp/new", "w");
    if (!file) return 2;
    for (int line = 0; line < 10000; line++) fprintf(file, "%05d\n", line);
    return fclose(file) || rename("/tmp/new", "/kv/renamed") ? 3 : 0;
}

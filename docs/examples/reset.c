// A job that sets the shop's counter to 0. Each file in /kv is a key of the replicated store.
#include <stdio.h>

int main(void) {
    FILE *key = fopen("/kv/visitors", "w");
    if (key == NULL || fputs("0", key) == EOF || fclose(key) == EOF) {
        perror("/kv/visitors");
        return 1;
    }
    puts("the counter is 0 again");
    return 0;
}

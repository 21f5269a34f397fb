// The container of the tutorial: an HTTP server that counts requests in its own memory.
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>

// The node opens the listening socket, and passes it as this descriptor.
enum { LISTENER = 3 };

// Reads up to the empty line that ends the head of a request. Returns 0 if the client leaves before that.
static int read_request(FILE *client) {
    char line[1024];
    while (fgets(line, sizeof line, client)) {
        if (strcmp(line, "\r\n") == 0) return 1;
    }
    return 0;
}

int main(void) {
    unsigned count = 0;
    for (;;) {
        struct sockaddr address;
        socklen_t length = sizeof address;
        int connection = accept(LISTENER, &address, &length);
        FILE *client = connection < 0 ? NULL : fdopen(connection, "r");
        if (!client) {
            perror("accept");
            return 1;
        }
        if (read_request(client)) {
            dprintf(connection, "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\nrequest %u\n", ++count);
        }
        fclose(client);
    }
}

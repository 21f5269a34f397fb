// A container that stores each request line, and answers with the response of the service "counter".
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum { LISTENER = 3 };

int main(void) {
    for (;;) {
        struct sockaddr address;
        socklen_t length = sizeof address;
        char buffer[4096] = "";
        int client = accept(LISTENER, &address, &length);
        if (read(client, buffer, sizeof buffer - 1) > 0) {
            int key = open("/kv/last", O_WRONLY | O_CREAT | O_TRUNC, 0600);
            write(key, buffer, strcspn(buffer, "\r"));
            close(key);
            int service = open("/net/counter", O_RDWR);
            dprintf(service, "GET / HTTP/1.0\r\n\r\n");
            for (ssize_t count; (count = read(service, buffer, sizeof buffer)) > 0;) {
                write(client, buffer, count);
            }
            close(service);
        }
        close(client);
    }
}

// An echo server for many clients at once, with poll and a listener that does not block.
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

enum { LISTENER = 3, CLIENTS_MAX = 32, IDLE_MILLISECONDS = 5000 };

static struct pollfd watched[1 + CLIENTS_MAX] = {{.fd = LISTENER, .events = POLLIN}};
static int count = 1;

static void accept_clients(void) {
    while (count <= CLIENTS_MAX) {
        struct sockaddr address;
        socklen_t length = sizeof address;
        int client = accept(LISTENER, &address, &length);
        if (client < 0) {
            if (errno != EAGAIN) perror("accept");
            return;
        }
        watched[count++] = (struct pollfd){.fd = client, .events = POLLIN};
    }
}

static void serve(int place) {
    char buffer[4096];
    int client = watched[place].fd;
    ssize_t length = recv(client, buffer, sizeof buffer, 0);
    if (length > 0 && send(client, buffer, length, 0) == length) return;
    printf("client %d: %s\n", client, length == 0 ? "closed" : errno == ECONNRESET ? "reset" : "failed");
    shutdown(client, SHUT_WR);
    close(client);
    watched[place] = watched[--count];
}

int main(void) {
    fcntl(LISTENER, F_SETFL, O_NONBLOCK);
    int ready;
    while ((ready = poll(watched, count, IDLE_MILLISECONDS)) > 0) {
        for (int place = count - 1; place > 0; place--) {
            if (watched[place].revents) serve(place);
        }
        if (watched[0].revents) accept_clients();
    }
    puts(ready == 0 ? "idle" : "poll failed");
}

// An HTTP server that keeps rewriting its memory, and whose answers show whether it has lost anything.
//
// `churn KIB PERCENT` fills so much memory, and changes a word in so many of its 4 KiB chunks each second.
// A request for /CLIENT/NUMBER is answered with five numbers:
//
//     instance   drawn at the start
//     counter    the requests of all clients so far
//     number     from the request
//     previous   the number in this client's last request, on any connection, or 0
//     damaged    the chunks that did not have what was written to them
//
// A chunk's word is checked before it changes. /CLIENT/NUMBER/verify first checks every byte. Connections stay
// open, and carry one request at a time, without a body.
#include <fcntl.h>
#include <poll.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

enum { LISTENER = 3, CONNECTIONS_MAX = 64, CLIENTS_MAX = 256, HEAD_BYTES = 1020, WORDS = 512, TICK_MILLISECONDS = 10 };

struct head {
    int length;
    char text[HEAD_BYTES];
};

static struct pollfd watched[1 + CONNECTIONS_MAX] = {{.fd = LISTENER, .events = POLLIN}};
static struct head heads[1 + CONNECTIONS_MAX];
static int count = 1;

static uint32_t instance, counter, previous[CLIENTS_MAX], damaged;

// Each chunk is a window of the noise, except for its first word: the number of the write that has changed it.
static uint64_t (*chunks)[WORDS], noise[2 * WORDS], writes;
static uint32_t chunk_count;

static uint64_t milliseconds(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * 1000 + time.tv_nsec / 1000000;
}

static void fill(void) {
    for (int word = 0; word < 2 * WORDS; word += 32) getentropy(noise + word, 32 * sizeof *noise);
    for (; writes < chunk_count; writes++) {
        memcpy(chunks[writes], noise + writes % WORDS, sizeof *chunks);
        chunks[writes][0] = writes;
    }
}

static void rewrite_until(uint64_t end) {
    for (; writes < end; writes++) {
        uint64_t *word = chunks[writes % chunk_count];
        damaged += *word != writes - chunk_count;
        *word = writes;
    }
}

static void verify(void) {
    for (uint64_t write = writes - chunk_count; write < writes; write++) {
        const uint64_t *chunk = chunks[write % chunk_count], *expected = noise + write % chunk_count % WORDS;
        uint64_t difference = chunk[0] ^ write;
        for (int word = 1; word < WORDS; word++) difference |= chunk[word] ^ expected[word];
        damaged += difference != 0;
    }
}

static char *read_number(char *text, uint32_t *number) {
    for (*number = 0; *text >= '0' && *text <= '9'; text++) *number = *number * 10 + (*text - '0');
    return text;
}

// Numbers have ten digits, so that all answers have the same head. printf would take most of the time.
static int answer(int connection, char *request) {
    static char response[] = "HTTP/1.1 200 OK\r\nContent-Length: 55\r\n\r\n"
                             "0000000000 0000000000 0000000000 0000000000 0000000000\n";
    uint32_t client, number = 0;
    char *path = strchr(request, '/');
    if (!path) return 0;
    path = read_number(path + 1, &client);
    if (*path == '/') path = read_number(path + 1, &number);
    if (client >= CLIENTS_MAX) return 0;
    if (strncmp(path, "/verify", 7) == 0) verify();
    uint32_t fields[] = {instance, ++counter, number, previous[client], damaged};
    previous[client] = number;
    char *body = response + sizeof response - 1 - 55;
    for (int field = 0; field < 5; field++) {
        for (int digit = 9; digit >= 0; digit--, fields[field] /= 10) body[11 * field + digit] = '0' + fields[field] % 10;
    }
    return send(connection, response, sizeof response - 1, 0) == sizeof response - 1;
}

// Returns whether the connection stays open.
static int serve(int connection, struct head *head) {
    ssize_t length = recv(connection, head->text + head->length, HEAD_BYTES - 1 - head->length, 0);
    if (length <= 0) return 0;
    head->length += length;
    head->text[head->length] = 0;
    if (head->length < 4 || strcmp(head->text + head->length - 4, "\r\n\r\n") != 0) return 1;
    head->length = 0;
    return answer(connection, head->text);
}

static void accept_connections(void) {
    while (count <= CONNECTIONS_MAX) {
        struct sockaddr address;
        socklen_t length = sizeof address;
        int connection = accept(LISTENER, &address, &length);
        if (connection < 0) return;
        heads[count].length = 0;
        watched[count++] = (struct pollfd){.fd = connection, .events = POLLIN};
    }
}

int main(int argument_count, char **arguments) {
    chunk_count = argument_count == 3 ? atoi(arguments[1]) / 4 : 0;
    if (chunk_count == 0 || !(chunks = aligned_alloc(sizeof *chunks, chunk_count * sizeof *chunks))) {
        fputs("usage: churn KIB PERCENT, with at least 4 KiB and at most the container's memory\n", stderr);
        return 2;
    }
    uint64_t per_100_seconds = (uint64_t)chunk_count * atoi(arguments[2]);
    int tick = per_100_seconds == 0 ? -1 : 100000 / per_100_seconds;
    if (tick >= 0 && tick < TICK_MILLISECONDS) tick = TICK_MILLISECONDS;
    getentropy(&instance, sizeof instance);
    fill();
    fcntl(LISTENER, F_SETFL, O_NONBLOCK);
    for (uint64_t started = milliseconds(); poll(watched, count, tick) >= 0;) {
        rewrite_until(chunk_count + (milliseconds() - started) * per_100_seconds / 100000);
        for (int place = count - 1; place > 0; place--) {
            if (!watched[place].revents || serve(watched[place].fd, &heads[place])) continue;
            close(watched[place].fd);
            watched[place] = watched[--count];
            heads[place] = heads[count];
        }
        if (watched[0].revents) accept_connections();
    }
    perror("poll");
    return 1;
}

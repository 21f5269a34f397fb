/* hiredis with its default settings. See ./run. */
#include <assert.h>
#include <hiredis/hiredis.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

int main(int argc, char **argv) {
    assert(argc == 2);
    /* hiredis leaves this and reconnecting to the program. */
    signal(SIGPIPE, SIG_IGN);
    redisContext *client = redisConnect("127.0.0.1", atoi(argv[1]));
    assert(client && !client->err);

    freeReplyObject(redisCommand(client, "SET name %b", "a\0\r\n", (size_t)4));
    redisReply *reply = redisCommand(client, "MGET name none");
    assert(reply && reply->elements == 2 && reply->element[1]->type == REDIS_REPLY_NIL);
    assert(reply->element[0]->len == 4 && memcmp(reply->element[0]->str, "a\0\r\n", 4) == 0);

    while (fflush(stdout) == 0) {
        usleep(2000);
        freeReplyObject(reply);
        reply = redisCommand(client, "INCR count");
        if (!reply) {
            puts(client->errstr);
            redisReconnect(client);
        } else if (reply->type == REDIS_REPLY_INTEGER) {
            printf("%lld\n", reply->integer);
        } else {
            puts(reply->str);
        }
    }
    return 0;
}

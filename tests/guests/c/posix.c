// Uses files, arguments, clocks and randomness through the C library. It expects /etc/motd.
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#define SHOW(call) (errno = 0, show(#call, (call)))

static void show(const char *call, long long result) {
    printf("%s = %lld (%s)\n", call, result, result < 0 ? strerror(errno) : "ok");
}

static void contents(void) {
    static char large[200000];
    char line[64] = {0};
    FILE *motd = fopen("/etc/motd", "r+");
    printf("%s", fgets(line, sizeof line, motd));
    fseek(motd, 0, SEEK_SET);
    fputs("W", motd);
    motd = freopen("etc/motd", "r", motd);
    printf("%s", fgets(line, sizeof line, motd));
    fclose(motd);

    int fd = open("/data", O_RDWR | O_CREAT | O_EXCL, 0644);
    struct stat status;
    memset(large, 'x', sizeof large);
    SHOW(write(fd, large, sizeof large));
    SHOW(pwrite(fd, "middle", 6, 4093));
    SHOW(lseek(fd, 0, SEEK_CUR));
    SHOW(ftruncate(fd, 4097));
    SHOW(ftruncate(fd, 9000));
    SHOW(pread(fd, line, 8, 4092));
    printf("%s\n", line);
    SHOW(read(fd, line, 8));
    SHOW(fcntl(fd, F_SETFL, O_APPEND));
    SHOW(writev(fd, &(struct iovec){"tail", 4}, 1));
    SHOW(fstat(fd, &status) + status.st_size);
    SHOW(poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, 1000));
    SHOW(isatty(fd));
    SHOW(close(fd));
    SHOW(close(fd));
}

static void directories(void) {
    SHOW(mkdir("/d", 0755));
    SHOW(mkdir("/d/e/", 0755));
    SHOW(rename("/data", "/d/e"));
    SHOW(rename("/d/e", "/data"));
    SHOW(rename("/d/e", "/etc"));
    SHOW(rename("/data", "/d/./e/../data"));
    SHOW(open("/d/data/", O_RDONLY));
    SHOW(open("/d/data", O_RDONLY | O_DIRECTORY));
    SHOW(access("/d/data", R_OK));
    SHOW(chdir("/d"));
    struct dirent **entries;
    int count = scandir(".", &entries, NULL, alphasort);
    for (int place = 0; place < count; place++) {
        printf("%s%s\n", entries[place]->d_name, entries[place]->d_type == DT_DIR ? "/" : "");
    }
    SHOW(unlink("data"));
    SHOW(rmdir("e"));
    SHOW(rmdir("/d"));
}

int main(int count, char **arguments) {
    printf("%d arguments, the last is '%s'; %s\n", count, arguments[count - 1], getenv("GREETING"));
    contents();
    directories();
    struct timespec before, after;
    clock_gettime(CLOCK_MONOTONIC, &before);
    SHOW(usleep(10000));
    SHOW(poll(NULL, 0, 10));
    clock_gettime(CLOCK_MONOTONIC, &after);
    SHOW((after.tv_sec - before.tv_sec) * 1000000000 + after.tv_nsec - before.tv_nsec >= 20000000);
    char first[100], second[100];
    SHOW(getentropy(first, sizeof first) + getentropy(second, sizeof second));
    SHOW(memcmp(first + 90, second + 90, 10) != 0);
    SHOW(getchar() == EOF);
    return 7;
}

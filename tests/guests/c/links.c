// Makes seeded random calls on a few names, and prints what each returns, for comparison with another runtime.
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <wasi/api.h>

enum { ROUNDS = 60, CALLS = 80 };

// No slash at the end: which of two errors such a path gets depends on the host.
static const char *const paths[] = {"a", "b", "c", "d", "a", "b", "c", "a/a", "a/b", "b/a", "b/../c", "../a"};

static __wasi_fd_t directory;

static unsigned below(unsigned end) {
    static uint64_t state;
    state = state * 6364136223846793005u + 1442695040888963407u;
    return (state >> 33) % end;
}

static const char *any_path(void) {
    const char *path = paths[below(sizeof paths / sizeof *paths)];
    printf("%s ", path);
    return path;
}

// Returns whether the call has succeeded.
static int report(const char *call, int error) {
    printf("%s=%d ", call, error);
    return error == 0;
}

static void describe(const __wasi_filestat_t *status) {
    printf("type %d ", status->filetype);
    if (status->filetype == __WASI_FILETYPE_DIRECTORY) return;
    printf("links %d size %d ", (int)status->nlink, (int)status->size);
}

// The order of the entries is not specified, so it prints a sum.
static void list(__wasi_fd_t fd) {
    uint8_t buffer[512];
    __wasi_size_t length, sum = 0;
    __wasi_dirent_t entry;
    if (!report("readdir", __wasi_fd_readdir(fd, buffer, sizeof buffer, 0, &length))) return;
    for (__wasi_size_t at = 0; at < length; at += sizeof entry + entry.d_namlen) {
        memcpy(&entry, buffer + at, sizeof entry);
        sum += entry.d_type * buffer[at + sizeof entry];
    }
    printf("%lu ", sum);
}

static void use(const char *path, int follows) {
    enum { CREATE = __WASI_OFLAGS_CREAT, TRUNCATE = __WASI_OFLAGS_TRUNC, DIRECTORY = __WASI_OFLAGS_DIRECTORY };
    int flags = (int[]){0, CREATE, CREATE, CREATE | __WASI_OFLAGS_EXCL, TRUNCATE, DIRECTORY}[below(6)];
    __wasi_rights_t rights = __WASI_RIGHTS_FD_READ | (flags != DIRECTORY && below(4) ? __WASI_RIGHTS_FD_WRITE : 0);
    __wasi_fd_t fd;
    __wasi_size_t count;
    __wasi_filestat_t status;
    printf("flags %d rights %d ", flags, (int)rights);
    int error = __wasi_path_open(directory, follows, path, flags, rights, 0, 0, &fd);
    // POSIX allows both for a link that is not followed.
    if (flags == DIRECTORY && error == __WASI_ERRNO_LOOP) error = __WASI_ERRNO_NOTDIR;
    if (!report("open", error)) return;
    if (flags == DIRECTORY) list(fd);
    __wasi_ciovec_t text = {(const uint8_t *)"x", 1};
    if (rights & __WASI_RIGHTS_FD_WRITE) report("write", __wasi_fd_pwrite(fd, &text, 1, below(99), &count));
    if (below(8) == 0) report("unlink", __wasi_path_unlink_file(directory, path));
    if (report("fstat", __wasi_fd_filestat_get(fd, &status))) describe(&status);
    report("close", __wasi_fd_close(fd));
}

// Sets both times, and then some of them again.
static void touch(const char *path, int follows) {
    const __wasi_timestamp_t second = 1000000000;
    const int both = __WASI_FSTFLAGS_ATIM | __WASI_FSTFLAGS_MTIM;
    __wasi_filestat_t status;
    if (!report("times", __wasi_path_filestat_set_times(directory, follows, path, second, 2 * second, both))) return;
    report("times", __wasi_path_filestat_set_times(directory, follows, path, 3 * second, 4 * second, below(8) & both));
    if (!report("stat", __wasi_path_filestat_get(directory, follows, path, &status))) return;
    printf("%d %d ", (int)(status.atim / second), (int)(status.mtim / second));
    describe(&status);
}

static void read_link(const char *path) {
    uint8_t target[8] = "-------";
    __wasi_size_t length;
    if (report("readlink", __wasi_path_readlink(directory, path, target, 1 + below(7), &length))) {
        printf("%lu %s", length, target);
    }
}

static void any_call(void) {
    const char *path = any_path();
    int follows = below(2);
    printf("%d ", follows);
    switch (below(12)) {
    case 0: report("mkdir", __wasi_path_create_directory(directory, path)); break;
    case 1: report("rmdir", __wasi_path_remove_directory(directory, path)); break;
    case 2: report("unlink", __wasi_path_unlink_file(directory, path)); break;
    case 3: report("rename", __wasi_path_rename(directory, path, directory, any_path())); break;
    case 4: report("symlink", __wasi_path_symlink(any_path(), directory, path)); break;
    case 5:
    case 6: report("link", __wasi_path_link(directory, 0, path, directory, any_path())); break;
    case 7: read_link(path); break;
    case 8:
    case 9: touch(path, follows); break;
    default: use(path, follows);
    }
    puts("");
}

static void slashes(void) {
    __wasi_filestat_t status;
    report("mkdir", __wasi_path_create_directory(directory, "folder/"));
    report("absolute", __wasi_path_symlink("/", directory, "soft"));
    report("symlink", __wasi_path_symlink("folder", directory, "soft/"));
    report("symlink", __wasi_path_symlink("folder", directory, "folder/"));
    report("symlink", __wasi_path_symlink("folder/", directory, "soft"));
    report("link", __wasi_path_link(directory, 0, "soft", directory, "hard/"));
    if (report("stat", __wasi_path_filestat_get(directory, 0, "soft/.", &status))) describe(&status);
    report("unlink", __wasi_path_unlink_file(directory, "folder/"));
    report("rename", __wasi_path_rename(directory, "folder/", directory, "other/"));
    puts("");
}

int main(void) {
    for (int round = 0; round < ROUNDS; round++) {
        char name[16];
        sprintf(name, "/%d", round);
        if (mkdir(name, 0755) < 0 || (directory = open(name, O_RDONLY | O_DIRECTORY)) < 0) return 1;
        for (int call = 0; call < CALLS; call++) any_call();
    }
    slashes();
}

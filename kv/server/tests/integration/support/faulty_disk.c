// A library for LD_PRELOAD that delays fsync and fdatasync. Two files in the directory $CONTROL each hold a number:
// `delay`, the milliseconds that every call takes, and `rate`, the bytes per second that all calls together persist.
// Each delayed call creates the file `delayed`.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

enum { STEP_MS = 10, FILES = 65521 };

// The bytes that each file has yet to persist, by a hash of its inode.
static _Atomic long dirty_bytes[FILES];
static _Atomic long running_syncs;

static _Atomic long *dirty_bytes_of(int fd) {
    struct stat file;
    return fstat(fd, &file) == 0 && S_ISREG(file.st_mode) ? &dirty_bytes[file.st_ino % FILES] : NULL;
}

static FILE *open_control_file(const char *name, const char *mode) {
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/%s", getenv("CONTROL"), name);
    return fopen(path, mode);
}

static long setting(const char *name) {
    long value = 0;
    FILE *file = open_control_file(name, "r");
    if (!file) return 0;
    if (fscanf(file, "%ld", &value) != 1) value = 0;
    fclose(file);
    return value;
}

static void wait_one_step(void) {
    FILE *mark = open_control_file("delayed", "a");
    if (mark) fclose(mark);
    usleep(STEP_MS * 1000);
}

static int call_delayed(const char *function, int fd) {
    // The settings are read again after each step, so that removing their files ends the wait.
    for (long waited_ms = 0; waited_ms < setting("delay"); waited_ms += STEP_MS) wait_one_step();
    _Atomic long *dirty = dirty_bytes_of(fd);
    running_syncs++;
    for (long left = dirty ? *dirty : 0; left > 0 && *dirty > 0;) {
        long share = setting("rate") * STEP_MS / 1000 / running_syncs;
        if (share > 0) wait_one_step();
        long bytes = share > 0 && share < left ? share : left;
        left -= bytes;
        if ((*dirty -= bytes) < 0) *dirty = 0;
    }
    running_syncs--;
    return ((int (*)(int))dlsym(RTLD_NEXT, function))(fd);
}

ssize_t write(int fd, const void *buffer, size_t count) {
    _Atomic long *dirty = dirty_bytes_of(fd);
    if (dirty) *dirty += count;
    return ((ssize_t (*)(int, const void *, size_t))dlsym(RTLD_NEXT, "write"))(fd, buffer, count);
}

int fsync(int fd) { return call_delayed("fsync", fd); }

int fdatasync(int fd) { return call_delayed("fdatasync", fd); }

// A library for LD_PRELOAD that makes one file operation fail with EIO.
//
// An operation is named by its function and its path below the directory $FAULT_ROOT, as in `statx /kv/data`. Each
// one is appended to the file $CONTROL/operations. The one that is named $FAULT fails when it occurs for the
// $FAULT_COUNT-th time, and is then recorded as `failed`.
#define _GNU_SOURCE
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static _Atomic long occurrences;

static void record(const char *line) {
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/operations", getenv("CONTROL"));
    int log = syscall(SYS_openat, AT_FDCWD, path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    dprintf(log, "%s\n", line);
    close(log);
}

// Returns whether `function` must fail for `path`, which is relative to `fd`. An empty path means `fd` itself.
static int must_fail(const char *function, int fd, const char *path) {
    char link[32] = "/proc/self/cwd", file[2 * PATH_MAX] = "", operation[2 * PATH_MAX + 32];
    const char *root = getenv("FAULT_ROOT"), *fault = getenv("FAULT");
    if (!path) return 0;
    if (fd != AT_FDCWD) snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (*path != '/' && readlink(link, file, PATH_MAX - 1) < 0) return 0;
    if (*path && *path != '/') strcat(file, "/");
    strncat(file, path, PATH_MAX - 1);
    if (strncmp(file, root, strlen(root))) return 0;
    // The rest of a temporary file's name is random.
    char *temporary = strstr(file + strlen(root), "/.tmp");
    if (temporary) temporary[strlen("/.tmp")] = 0;
    snprintf(operation, sizeof operation, "%s %s", function, file + strlen(root));
    int fails = fault && !strcmp(operation, fault) && ++occurrences == atol(getenv("FAULT_COUNT"));
    record(fails ? "failed" : operation);
    if (fails) errno = EIO;
    return fails;
}

#define CALL(function, fd, path, failure, ...) \
    (must_fail(#function, fd, path) ? failure : ((__typeof__(&function))dlsym(RTLD_NEXT, #function))(__VA_ARGS__))
#define ON_PATH(function, ...) CALL(function, AT_FDCWD, path, -1, __VA_ARGS__)
#define ON_FD(function, ...) CALL(function, fd, "", -1, __VA_ARGS__)
#define READ_MODE                                           \
    va_list rest;                                           \
    va_start(rest, flags);                                  \
    int mode = flags & O_CREAT ? va_arg(rest, int) : 0666; \
    va_end(rest)

int open64(const char *path, int flags, ...) {
    READ_MODE;
    return ON_PATH(open64, path, flags, mode);
}

int openat64(int fd, const char *path, int flags, ...) {
    READ_MODE;
    return CALL(openat64, fd, path, -1, fd, path, flags, mode);
}

int statx(int fd, const char *path, int flags, unsigned mask, struct statx *found) {
    return CALL(statx, fd, path, -1, fd, path, flags, mask, found);
}

DIR *opendir(const char *path) { return CALL(opendir, AT_FDCWD, path, NULL, path); }

struct dirent64 *readdir64(DIR *dir) { return CALL(readdir64, dirfd(dir), "", NULL, dir); }

int mkdir(const char *path, mode_t mode) { return ON_PATH(mkdir, path, mode); }
int chmod(const char *path, mode_t mode) { return ON_PATH(chmod, path, mode); }
int rename(const char *path, const char *to) { return ON_PATH(rename, path, to); }
int unlink(const char *path) { return ON_PATH(unlink, path); }
int unlinkat(int fd, const char *path, int flags) { return CALL(unlinkat, fd, path, -1, fd, path, flags); }
ssize_t read(int fd, void *to, size_t count) { return ON_FD(read, fd, to, count); }
ssize_t pread64(int fd, void *to, size_t count, off64_t at) { return ON_FD(pread64, fd, to, count, at); }
ssize_t write(int fd, const void *from, size_t count) { return ON_FD(write, fd, from, count); }
ssize_t pwrite64(int fd, const void *from, size_t count, off64_t at) { return ON_FD(pwrite64, fd, from, count, at); }
off64_t lseek64(int fd, off64_t offset, int whence) { return ON_FD(lseek64, fd, offset, whence); }
int ftruncate64(int fd, off64_t length) { return ON_FD(ftruncate64, fd, length); }
int flock(int fd, int operation) { return ON_FD(flock, fd, operation); }
int fsync(int fd) { return ON_FD(fsync, fd); }
int fdatasync(int fd) { return ON_FD(fdatasync, fd); }

// A library for LD_PRELOAD that drops all that a process sends to a TCP port, while the directory $CONTROL has a file
// with the port's number as its name. Connections that other processes have opened are not affected.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <limits.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/uio.h>
#include <unistd.h>

static int is_cut(int fd) {
    struct sockaddr_in peer;
    socklen_t length = sizeof peer;
    if (getpeername(fd, (struct sockaddr *)&peer, &length) != 0 || peer.sin_family != AF_INET) return 0;
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/%d", getenv("CONTROL"), ntohs(peer.sin_port));
    return access(path, F_OK) == 0;
}

ssize_t send(int fd, const void *buffer, size_t count, int flags) {
    if (is_cut(fd)) return count;
    return ((ssize_t (*)(int, const void *, size_t, int))dlsym(RTLD_NEXT, "send"))(fd, buffer, count, flags);
}

ssize_t writev(int fd, const struct iovec *buffers, int count) {
    if (!is_cut(fd)) return ((ssize_t (*)(int, const struct iovec *, int))dlsym(RTLD_NEXT, "writev"))(fd, buffers, count);
    ssize_t bytes = 0;
    for (int i = 0; i < count; i++) bytes += buffers[i].iov_len;
    return bytes;
}

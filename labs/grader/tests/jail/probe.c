// Makes one raw system call and prints its errno, or 0 for success: probe NUMBER [ARGUMENT...]
//
// It is written in C because the workspace forbids unsafe Rust. An argument is a number, `self` (the process
// id), `zeros` (a pointer to zeroed memory), `fd:PATH` (the file, opened for reading), or else a string.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static long zeros[64];

static long value(const char *word) {
    char *end;
    long number = strtol(word, &end, 10);
    if (*end == 0) return number;
    if (strcmp(word, "self") == 0) return getpid();
    if (strcmp(word, "zeros") == 0) return (long)zeros;
    if (strncmp(word, "fd:", 3) == 0) return open(word + 3, O_RDONLY);
    return (long)word;
}

int main(int count, char **words) {
    long v[7] = {0};
    for (int i = 1; i < count && i <= 7; i++) v[i - 1] = value(words[i]);
    pid_t own = getpid();
    int error = syscall(v[0], v[1], v[2], v[3], v[4], v[5], v[6]) < 0 ? errno : 0;
    if (getpid() == own) printf("%d", error);
    return 0;
}

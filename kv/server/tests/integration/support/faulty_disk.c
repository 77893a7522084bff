// A library for LD_PRELOAD that delays fsync and fdatasync while the file $FAULTY_DISK/delay exists. That file holds the
// delay in milliseconds. Each delayed call creates the file $FAULTY_DISK/delayed.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

enum { STEP_MS = 10 };

static FILE *open_control_file(const char *name, const char *mode) {
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/%s", getenv("FAULTY_DISK"), name);
    return fopen(path, mode);
}

static long delay_ms(void) {
    long ms = 0;
    FILE *file = open_control_file("delay", "r");
    if (!file) return 0;
    if (fscanf(file, "%ld", &ms) != 1) ms = 0;
    fclose(file);
    return ms;
}

static int call_delayed(const char *function, int fd) {
    // The delay is read again after each step, so that removing the file ends the wait.
    for (long waited_ms = 0; waited_ms < delay_ms(); waited_ms += STEP_MS) {
        FILE *mark = waited_ms == 0 ? open_control_file("delayed", "w") : NULL;
        if (mark) fclose(mark);
        usleep(STEP_MS * 1000);
    }
    return ((int (*)(int))dlsym(RTLD_NEXT, function))(fd);
}

int fsync(int fd) { return call_delayed("fsync", fd); }

int fdatasync(int fd) { return call_delayed("fdatasync", fd); }

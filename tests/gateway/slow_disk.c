// With LD_PRELOAD, gives a program a slow disk on an otherwise idle machine. DISK_CONTROL names a directory.
//
// Its file `meminfo` replaces /proc/meminfo. While its file `slow` exists, each sync of a file takes half a second.

#define _GNU_SOURCE
#include <fcntl.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#define SYNC_MICROSECONDS 500000

static const char *control_file(char *path, const char *name) {
    snprintf(path, PATH_MAX, "%s/%s", getenv("DISK_CONTROL"), name);
    return path;
}

static int delayed(long call, int file) {
    char path[PATH_MAX];
    if (access(control_file(path, "slow"), F_OK) == 0) {
        usleep(SYNC_MICROSECONDS);
    }
    return syscall(call, file);
}

int fsync(int file) {
    return delayed(SYS_fsync, file);
}

int fdatasync(int file) {
    return delayed(SYS_fdatasync, file);
}

int open64(const char *name, int flags, ...) {
    va_list rest;
    va_start(rest, flags);
    int has_mode = (flags & O_CREAT) || (flags & O_TMPFILE) == O_TMPFILE;
    mode_t mode = has_mode ? va_arg(rest, mode_t) : 0;
    va_end(rest);

    char path[PATH_MAX];
    if (strcmp(name, "/proc/meminfo") == 0) {
        name = control_file(path, "meminfo");
    }
    return syscall(SYS_openat, AT_FDCWD, name, flags, mode);
}

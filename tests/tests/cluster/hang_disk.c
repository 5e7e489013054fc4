// A library for LD_PRELOAD. While the file $HANG_WHILE exists, fdatasync blocks on every file whose path contains $HANG_ON.

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

int fdatasync(int file) {
    char link[64], path[4096] = {0};
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    int matches = readlink(link, path, sizeof path - 1) > 0 && strstr(path, getenv("HANG_ON"));
    while (matches && access(getenv("HANG_WHILE"), F_OK) == 0) {
        usleep(10000);
    }
    return syscall(SYS_fdatasync, file);
}

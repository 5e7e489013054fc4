// A library for LD_PRELOAD. The executor's thread stops for ever when it names itself, which is before it does any work.

#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

int pthread_setname_np(pthread_t thread, const char *name) {
    (void)thread;
    while (strcmp(name, "executor") == 0) {
        fputs("event=\"executor_held\"\n", stderr);
        pause();
    }
    return 0;
}

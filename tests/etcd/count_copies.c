// Preloaded by `costs`. Adds the bytes of every memcpy and memmove to the 64-bit counter in the file $COPY_COUNTER.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>

static uint64_t *counter;
static void *(*library_memmove)(void *, const void *, size_t);

__attribute__((constructor)) static void open_counter(void) {
    counter = mmap(NULL, sizeof *counter, PROT_READ | PROT_WRITE, MAP_SHARED, open(getenv("COPY_COUNTER"), O_RDWR), 0);
    if (counter == MAP_FAILED) abort();
}

void *memmove(void *to, const void *from, size_t bytes) {
    if (!library_memmove) library_memmove = dlsym(RTLD_NEXT, "memmove");
    if (counter) __atomic_fetch_add(counter, bytes, __ATOMIC_RELAXED);
    return library_memmove(to, from, bytes);
}

void *memcpy(void *to, const void *from, size_t bytes) { return memmove(to, from, bytes); }

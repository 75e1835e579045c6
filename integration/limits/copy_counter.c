// Preloaded into a node, it adds up the bytes of all larger copies, in the file COPY_COUNTS/<process id>.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

enum { COUNTED_BYTES_MIN = 2048 };

static uint64_t *total;
static void *(*move)(void *, const void *, size_t);

__attribute__((constructor)) static void open_counter(void) {
    char path[4096];
    snprintf(path, sizeof path, "%s/%d", getenv("COPY_COUNTS"), getpid());
    int file = open(path, O_RDWR | O_CREAT, 0600);
    if (file < 0 || ftruncate(file, sizeof *total)) abort();
    total = mmap(NULL, sizeof *total, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    close(file);
}

void *memmove(void *to, const void *from, size_t size) {
    if (!move) move = dlsym(RTLD_NEXT, "memmove");
    if (total && size >= COUNTED_BYTES_MIN) __atomic_add_fetch(total, size, __ATOMIC_RELAXED);
    return move(to, from, size);
}

void *memcpy(void *to, const void *from, size_t size) { return memmove(to, from, size); }

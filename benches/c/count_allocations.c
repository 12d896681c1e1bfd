/* A library for LD_PRELOAD that counts the allocations of a process with glibc.
 * The count is a native 64-bit integer in the file $ALLOCATION_COUNTS/PID, which can be read while the process runs. */

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

void *__libc_malloc(size_t size);
void *__libc_calloc(size_t items, size_t size);
void *__libc_realloc(void *old, size_t size);
void *__libc_memalign(size_t alignment, size_t size);

/* Other libraries can allocate before the file is mapped. */
static uint64_t early_count;
static uint64_t *count = &early_count;

__attribute__((constructor)) static void map_count(void) {
    const char *dir = getenv("ALLOCATION_COUNTS");
    if (dir == NULL) return;
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/%d", dir, (int)getpid());
    int file = open(path, O_RDWR | O_CREAT, 0600);
    void *mapped = MAP_FAILED;
    if (file >= 0 && ftruncate(file, sizeof *count) == 0) mapped = mmap(NULL, sizeof *count, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (mapped == MAP_FAILED) {
        perror(path);
        _exit(1);
    }
    close(file);
    count = mapped;
}

static void *counted(void *memory) {
    __atomic_fetch_add(count, 1, __ATOMIC_RELAXED);
    return memory;
}

/* Rust's system allocator uses these four functions. */
void *malloc(size_t size) { return counted(__libc_malloc(size)); }
void *calloc(size_t items, size_t size) { return counted(__libc_calloc(items, size)); }
void *realloc(void *old, size_t size) { return counted(__libc_realloc(old, size)); }

int posix_memalign(void **memory, size_t alignment, size_t size) {
    *memory = counted(__libc_memalign(alignment, size));
    return *memory == NULL ? ENOMEM : 0;
}

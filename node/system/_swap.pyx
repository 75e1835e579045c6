# cython: language_level=3, cdivision=True
"""Allocators for Python that take their blocks from a mapped file while memory is short. swap.py explains why.

They wrap those for arenas and for raw memory, which all others call. Raw memory is also taken without the GIL.

The file is divided into chunks. The first says which others are in use. A slab is a chunk for blocks of one size, or as
many chunks as one large block needs. It has its disk space before it is touched, so a full disk raises no SIGBUS.
"""

from cpython.exc cimport PyErr_SetFromErrno
from libc cimport errno
from libc.stdlib cimport strtoul
from libc.string cimport memchr, memcpy, memset
from posix.fcntl cimport O_RDONLY, fcntl, open
from posix.mman cimport MADV_RANDOM, MAP_FAILED, MAP_SHARED, PROT_READ, PROT_WRITE, madvise, mmap
from posix.resource cimport RLIMIT_DATA, getrlimit, rlimit
from posix.types cimport off_t
from posix.unistd cimport close, pread


cdef extern from "Python.h" nogil:
    ctypedef struct PyMemAllocatorEx:
        void *ctx
        void *(*malloc)(void *, size_t) noexcept nogil
        void *(*calloc)(void *, size_t, size_t) noexcept nogil
        void *(*realloc)(void *, void *, size_t) noexcept nogil
        void (*free)(void *, void *) noexcept nogil

    ctypedef struct PyObjectArenaAllocator:
        void *ctx
        void *(*alloc)(void *, size_t) noexcept nogil
        void (*free)(void *, void *, size_t) noexcept nogil

    enum:
        PYMEM_DOMAIN_RAW
    void PyMem_GetAllocator(int, PyMemAllocatorEx *)
    void PyMem_SetAllocator(int, PyMemAllocatorEx *)
    void PyObject_GetArenaAllocator(PyObjectArenaAllocator *)
    void PyObject_SetArenaAllocator(PyObjectArenaAllocator *)

cdef extern from "<fcntl.h>" nogil:
    enum:
        F_DUPFD_CLOEXEC, O_CLOEXEC, FALLOC_FL_KEEP_SIZE, FALLOC_FL_PUNCH_HOLE
    int fallocate(int, int, off_t, off_t)
    int posix_fallocate(int, off_t, off_t)

cdef extern from "<malloc.h>" nogil:
    size_t malloc_usable_size(void *)

cdef extern from "<pthread.h>" nogil:
    ctypedef struct pthread_mutex_t:
        pass
    int pthread_mutex_init(pthread_mutex_t *, void *)
    int pthread_mutex_lock(pthread_mutex_t *)
    int pthread_mutex_unlock(pthread_mutex_t *)

cdef extern from "<sys/statvfs.h>" nogil:
    struct statvfs:
        size_t f_frsize, f_bavail
    int fstatvfs(int, statvfs *)

cdef extern from "<unistd.h>" nogil:
    int getpagesize()

cdef enum:
    CHUNK_BYTES = 1 << 20
    CHUNKS_MAX = 1 << 18
    HEADER_BYTES = 64
    BLOCK_BYTES_MIN = 512  # smaller objects are in arenas
    SIZE_CLASSES = 37  # four for each doubling, up to a quarter of a chunk. Larger blocks have this as their class.
    MEASURE_BYTES = 1 << 20  # of allocations between two measurements


cdef struct Slab:
    size_t block_bytes, size_bytes
    size_t used, touched  # blocks
    size_t size_class
    void *freed  # each free block begins with the address of the next
    Slab *previous
    Slab *next


cdef:
    PyMemAllocatorEx raw
    PyObjectArenaAllocator arenas
    pthread_mutex_t lock
    int file = -1, statm = -1
    char *base = NULL  # it never changes once it is set
    size_t mapped_bytes = 0  # likewise
    bint is_on = False, is_short = False
    double share
    size_t limit_bytes, disk_free_bytes_min, unmeasured_bytes = 0, used_bytes = 0
    Slab *open_slabs[SIZE_CLASSES]  # those with a free block


def start(int descriptor, size_t new_limit_bytes, double new_share, size_t new_disk_free_bytes_min):
    """Use this empty file when memory exceeds a share of the limit or of RLIMIT_DATA. A process keeps its first file.

    Under Python's debug hooks or tracemalloc, the size of a block is unknown, so nothing is swapped.
    """
    global file, statm, is_on, share, limit_bytes, disk_free_bytes_min, unmeasured_bytes
    cdef PyMemAllocatorEx own_raw = [NULL, raw_malloc, raw_calloc, raw_realloc, raw_free]
    cdef PyObjectArenaAllocator own_arenas = [NULL, arena_alloc, arena_free]
    if file < 0:
        PyMem_GetAllocator(PYMEM_DOMAIN_RAW, &raw)
        PyObject_GetArenaAllocator(&arenas)
        if raw.ctx or arenas.ctx:
            return
        statm = open("/proc/self/statm", O_RDONLY | O_CLOEXEC)
        file = fcntl(descriptor, F_DUPFD_CLOEXEC, 0) if statm >= 0 else -1
        if file < 0:
            PyErr_SetFromErrno(OSError)
        pthread_mutex_init(&lock, NULL)
        PyMem_SetAllocator(PYMEM_DOMAIN_RAW, &own_raw)
        PyObject_SetArenaAllocator(&own_arenas)
    share, limit_bytes, disk_free_bytes_min = new_share, new_limit_bytes, new_disk_free_bytes_min
    unmeasured_bytes, is_on = MEASURE_BYTES, True


def resize(size_t new_limit_bytes):
    global limit_bytes
    limit_bytes = new_limit_bytes


def stop():
    """New blocks come from memory. Those in the file stay there until they are freed."""
    global is_on
    cdef size_t size_class
    if is_on:
        pthread_mutex_lock(&lock)
        is_on = False
        for size_class in range(SIZE_CLASSES):
            release_spare(size_class)
        pthread_mutex_unlock(&lock)


def swapped_bytes():
    return used_bytes


# The wrappers. A block comes from the other place if the preferred one has none.

cdef void *raw_malloc(void *context, size_t size) noexcept nogil:
    if not is_on:
        return raw.malloc(NULL, size)
    cdef void *block = take(size, False)
    block = block if block else raw.malloc(NULL, size)
    return block if block else take(size, True)


cdef void *raw_calloc(void *context, size_t count, size_t size) noexcept nogil:
    if not is_on:
        return raw.calloc(NULL, count, size)
    cdef void *block = take(count * size, False)  # Python has checked the product
    if not block:
        block = raw.calloc(NULL, count, size)
        if block:
            return block
        block = take(count * size, True)
    return memset(block, 0, count * size) if block else NULL


cdef void *raw_realloc(void *context, void *old, size_t size) noexcept nogil:
    cdef size_t old_size
    cdef void *block
    if is_swapped(old):
        old_size = slab_of(old).block_bytes
        if old_size // 2 <= size <= old_size:
            return old
        block = raw_malloc(NULL, size)
        if not block and size <= old_size:
            return old
    elif not old:
        return raw_malloc(NULL, size)
    elif not is_on or size <= malloc_usable_size(old):
        return raw.realloc(NULL, old, size)
    else:
        old_size, block = malloc_usable_size(old), take(size, False)
        if not block:
            block = raw.realloc(NULL, old, size)
            if block:
                return block
            block = take(size, True)
    if block:
        memcpy(block, old, min(size, old_size))
        raw_free(NULL, old)
    return block


cdef void raw_free(void *context, void *block) noexcept nogil:
    if is_swapped(block):
        give_back(block)
    else:
        raw.free(NULL, block)


cdef void *arena_alloc(void *context, size_t size) noexcept nogil:
    if not is_on:
        return arenas.alloc(NULL, size)
    cdef void *block = take(size, False)
    block = block if block else arenas.alloc(NULL, size)
    return block if block else take(size, True)


cdef void arena_free(void *context, void *block, size_t size) noexcept nogil:
    if is_swapped(block):
        give_back(block)
    else:
        arenas.free(NULL, block, size)


# The file

cdef inline bint is_swapped(void *block) noexcept nogil:
    return base != NULL and <size_t>block - <size_t>base < mapped_bytes


cdef inline Slab *slab_of(void *block) noexcept nogil:
    return <Slab *>(base + <size_t>(<char *>block - base) // CHUNK_BYTES * CHUNK_BYTES)


cdef void *take(size_t size, bint has_failed) noexcept nogil:
    """A block of the file, if memory is short or an allocation `has_failed`, and the disk has room. Or NULL."""
    global is_short, unmeasured_bytes
    cdef void *block = NULL
    if size >= <size_t>CHUNKS_MAX * CHUNK_BYTES:
        return NULL
    pthread_mutex_lock(&lock)
    unmeasured_bytes += size
    if unmeasured_bytes >= MEASURE_BYTES:
        is_short, unmeasured_bytes = exceeds_share(size), 0
    if (is_short or has_failed) and (base or map_file()):
        block = take_block(size)
    pthread_mutex_unlock(&lock)
    return block


cdef bint exceeds_share(size_t size) noexcept nogil:
    """Whether the process would, with such a block. It measures like `usage` in memory.py."""
    cdef char text[160]
    cdef char *position = text
    cdef size_t sizes[6]  # all, resident, shared, two others, data
    cdef rlimit data_limit
    cdef size_t field
    text[max(pread(statm, text, sizeof(text) - 1, 0), 0)] = 0
    for field in range(6):
        sizes[field] = strtoul(position, &position, 10) * getpagesize()
    getrlimit(RLIMIT_DATA, &data_limit)
    return sizes[1] - sizes[2] + size > limit_bytes * share or sizes[5] + size > data_limit.rlim_cur * share


cdef bint map_file() noexcept nogil:
    """The map is halved until it fits. With 39 bits of address space, LMDB's map leaves no room for the whole."""
    global base, mapped_bytes
    cdef size_t size = <size_t>CHUNKS_MAX * CHUNK_BYTES
    if not allocate_space(0, CHUNKS_MAX):
        return False
    cdef void *mapped = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0)
    while mapped == MAP_FAILED and size > CHUNK_BYTES:
        size //= 2
        mapped = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0)
    if mapped == MAP_FAILED:
        return False
    madvise(mapped, size, MADV_RANDOM)  # reading ahead would displace the few pages that fit
    mapped_bytes = size
    base = <char *>mapped
    base[0] = True
    return True


cdef bint allocate_space(size_t offset, size_t size) noexcept nogil:
    cdef statvfs disk
    if fstatvfs(file, &disk) or disk.f_bavail * disk.f_frsize < size + disk_free_bytes_min:
        return False
    return posix_fallocate(file, offset, size) == 0


cdef void *take_block(size_t size) noexcept nogil:
    global used_bytes
    cdef size_t size_class = 0
    cdef void *block
    while size_class < SIZE_CLASSES and class_bytes(size_class) < size:
        size_class += 1
    cdef Slab *slab = open_slabs[size_class] if size_class < SIZE_CLASSES else NULL
    if not slab:
        slab = new_slab(size_class, class_bytes(size_class) if size_class < SIZE_CLASSES else size)
        if not slab:
            return NULL
    if slab.freed:
        block, slab.freed = slab.freed, (<void **>slab.freed)[0]
    else:
        block = <char *>slab + HEADER_BYTES + slab.touched * slab.block_bytes
        slab.touched += 1
    slab.used += 1
    used_bytes += slab.block_bytes
    if size_class < SIZE_CLASSES and is_full(slab):
        unlist(slab)
    return block


cdef void give_back(void *block) noexcept nogil:
    global used_bytes
    cdef Slab *slab = slab_of(block)
    pthread_mutex_lock(&lock)
    used_bytes -= slab.block_bytes
    if slab.size_class == SIZE_CLASSES:
        release(slab)
    else:
        if is_full(slab):
            release_spare(slab.size_class)
            enlist(slab)
        (<void **>block)[0], slab.freed = slab.freed, block
        slab.used -= 1
        # The only slab of a size stays as a spare, or a block that comes and goes would make two system calls.
        if not slab.used and (slab.previous or slab.next or not is_on):
            unlist(slab)
            release(slab)
    pthread_mutex_unlock(&lock)


cdef inline size_t class_bytes(size_t size_class) noexcept nogil:
    return (BLOCK_BYTES_MIN // 4 * (4 + size_class % 4)) << (size_class // 4)


cdef inline bint is_full(Slab *slab) noexcept nogil:
    return HEADER_BYTES + (slab.used + 1) * slab.block_bytes > slab.size_bytes


cdef Slab *new_slab(size_t size_class, size_t block_bytes) noexcept nogil:
    cdef size_t size_bytes = CHUNK_BYTES if size_class < SIZE_CLASSES else HEADER_BYTES + block_bytes
    cdef size_t chunks = chunks_for(size_bytes), first = find_chunks(chunks)
    if not first or not allocate_space(first * CHUNK_BYTES, size_bytes):
        return NULL
    memset(base + first, True, chunks)
    cdef Slab *slab = <Slab *>(base + first * CHUNK_BYTES)
    slab[0] = Slab(block_bytes, size_bytes, 0, 0, size_class, NULL, NULL, NULL)
    if size_class < SIZE_CLASSES:
        enlist(slab)
    return slab


cdef inline size_t chunks_for(size_t size) noexcept nogil:
    return (size + CHUNK_BYTES - 1) // CHUNK_BYTES


cdef size_t find_chunks(size_t count) noexcept nogil:
    """The first of so many free chunks in a row, or 0."""
    cdef char *end = base + mapped_bytes // CHUNK_BYTES
    cdef char *first = base
    cdef char *used = base
    while used:
        first = <char *>memchr(used, False, end - used)
        if not first or <size_t>(end - first) < count:
            return 0
        used = <char *>memchr(first, True, count)
    return first - base


cdef void release_spare(size_t size_class) noexcept nogil:
    cdef Slab *slab = open_slabs[size_class]
    if slab and not slab.used:
        unlist(slab)
        release(slab)


cdef void release(Slab *slab) noexcept nogil:
    """If the file system cannot take the space back, a later slab reuses it. Like `free`, it keeps `errno`."""
    cdef int error = errno.errno
    cdef size_t offset = <char *>slab - base, chunks = chunks_for(slab.size_bytes)
    memset(base + offset // CHUNK_BYTES, False, chunks)
    fallocate(file, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, offset, chunks * CHUNK_BYTES)
    errno.errno = error


cdef void enlist(Slab *slab) noexcept nogil:
    slab.previous, slab.next = NULL, open_slabs[slab.size_class]
    if slab.next:
        slab.next.previous = slab
    open_slabs[slab.size_class] = slab


cdef void unlist(Slab *slab) noexcept nogil:
    if slab.next:
        slab.next.previous = slab.previous
    if slab.previous:
        slab.previous.next = slab.next
    else:
        open_slabs[slab.size_class] = slab.next

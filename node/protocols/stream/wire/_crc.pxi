# zlib's CRC-32, which each chunk must have. With a table, it takes longer than to make the chunk.
#
# A CRC is the remainder of a division of polynomials. A carry-less multiplication by x**512 modulo the divisor moves
# 64 bytes onto the next 64, and keeps the remainder. So the data is folded to its last bytes, and zlib does those.

cdef extern from *:
    """
    #if defined(__x86_64__) && defined(__GNUC__)
    #include <immintrin.h>
    #include <string.h>
    #define can_fold() __builtin_cpu_supports("pclmul")

    __attribute__((target("pclmul"))) static inline __m128i fold_lane(__m128i lane, const __m128i *next) {
        /* x**480 and x**544 modulo the divisor, in zlib's order of bits: for the two halves of a lane */
        const __m128i factors = _mm_set_epi64x(0x1C6E41596, 0x154442BD4);
        __m128i low = _mm_clmulepi64_si128(lane, factors, 0x00), high = _mm_clmulepi64_si128(lane, factors, 0x11);
        return _mm_xor_si128(_mm_xor_si128(low, _mm_loadu_si128(next)), high);
    }

    /* The lanes are no array, because GCC would keep that in memory. */
    __attribute__((target("pclmul"))) static void fold(const uint8_t *data, int64_t blocks, uint8_t *into) {
        const __m128i *next = (const __m128i *)data;
        __m128i a = _mm_xor_si128(_mm_loadu_si128(next), _mm_cvtsi32_si128(-1)); /* the initial value */
        __m128i b = _mm_loadu_si128(next + 1), c = _mm_loadu_si128(next + 2), d = _mm_loadu_si128(next + 3);
        while (--blocks > 0) {
            next += 4;
            a = fold_lane(a, next), b = fold_lane(b, next + 1), c = fold_lane(c, next + 2), d = fold_lane(d, next + 3);
        }
        const __m128i lanes[4] = {a, b, c, d};
        memcpy(into, lanes, sizeof lanes);
    }
    #else
    #define can_fold() 0
    #define fold(data, blocks, into)
    #endif
    """
    bint can_fold() noexcept
    void fold(const uint8_t* data, int64_t blocks, uint8_t* into) noexcept

cdef enum:
    BLOCK_BYTES = 64
    FOLDED_BYTES_MIN = 4 * BLOCK_BYTES


def chunk_crc(bytes entries not None):
    cdef const uint8_t* data = <const uint8_t*> PyBytes_AS_STRING(entries)
    cdef int64_t size = len(entries), tail = size % BLOCK_BYTES
    cdef uint8_t[2 * BLOCK_BYTES] rest
    if size < FOLDED_BYTES_MIN or not can_fold():
        return zlib.crc32(entries)
    fold(data, size // BLOCK_BYTES, rest)
    memcpy(&rest[BLOCK_BYTES], data + size - tail, tail)
    # zlib inverts the value that it is to go on from, so this begins without an initial value.
    return zlib.crc32(PyBytes_FromStringAndSize(<char*> rest, BLOCK_BYTES + tail), 0xFFFFFFFFU)

# cython: language_level=3, cdivision=True
"""The compiled loop over the runs of a burst. `sorter_reference.py` specifies it.

It works on the objects of the Python code, and calls a Python function only for the first run of each plan.
"""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.ref cimport PyObject
from cpython.unicode cimport PyUnicode_DecodeUTF8
from libc.stdint cimport int64_t, uint8_t
from libc.string cimport memcmp

from node import limits
from node.broker.topics import names
from node.message import published_run
from node.session.flow_control import accounting

cdef enum:
    PATHS_MAX = 32

cdef int SPECIAL_FLAG = published_run.SPECIAL_FLAG
cdef int64_t RUN_BYTES = accounting.RUN_BYTES
cdef int64_t BUNDLE_BYTES_MAX = limits.RUN_BYTES_MAX_DEFAULT
cdef bytes TEMPORARY_KEY_PREFIX = names.TEMPORARY_KEY_PREFIX.encode()

# The nodes of a trie that a lookup has reached. The references are borrowed: the trie does not change meanwhile.
cdef struct Reached:
    int count
    PyObject* nodes[PATHS_MAX]


def sort_runs(list runs not None, Py_ssize_t start, dict cached not None, dict indexes not None, bundler, sizes):
    """Add runs to their bundles while their plans are cached; see sorter_reference.sort_runs."""
    cdef dict bundles = bundler.bundles
    cdef int64_t count, size, published = 0
    cdef Py_ssize_t at
    cdef bytes args, packed
    cdef tuple key, opened
    for at in range(start, len(runs)):
        args, count, packed = <tuple?> runs[at]
        entry = cached.get(args)
        if entry is None and not args[-1] & SPECIAL_FLAG:
            key = class_of(args, indexes)
            if key is not None:
                entry = cached.get(key)
        if entry is None:
            return at, published
        entry.count += count
        size = len(packed)
        plan = entry.plan
        opened = bundles.get(plan)
        if opened is None or not have_room(opened[0], size):
            bundler.add(plan, count, packed, size + RUN_BYTES)
        else:
            extend(bundler, opened[0], opened[1], count, packed)
        add_size(sizes, size, count)
        published += count
    return len(runs), published


cdef bint have_room(tuple bundles, int64_t size) except -1:
    for bundle in bundles:
        if <int64_t> bundle.packed_bytes + size > BUNDLE_BYTES_MAX:
            return False
    return True


cdef int extend(bundler, tuple bundles, receipt, int64_t count, bytes packed) except -1:
    """What `Bundler.add` does for bundles that have room."""
    cdef int64_t size = len(packed), first_seq = bundler.next_seq
    cdef list ranges
    cdef tuple last
    for bundle in bundles:
        bundle.count += count
        (<list?> bundle.packed).append(packed)
        bundle.packed_bytes += size
    receipt.size_bytes += size + RUN_BYTES
    bundler.size_bytes += size + RUN_BYTES
    if first_seq:
        bundler.next_seq = first_seq + count
        ranges = receipt.ranges
        last = ranges[-1] if ranges else None
        if last is not None and <int64_t> last[1] + 1 == first_seq:
            ranges[-1] = (last[0], first_seq + count - 1)
        else:
            ranges.append((first_seq, first_seq + count - 1))
    return 0


cdef int add_size(sizes, int64_t size, int64_t count) except -1:
    """What `Histogram.add` does for the mean size."""
    cdef tuple bounds = sizes.bounds
    cdef list counts = sizes.counts
    cdef Py_ssize_t bucket = 0
    cdef double mean = <double> size / count
    while bucket < len(bounds) and <double> bounds[bucket] < mean:
        bucket += 1
    counts[bucket] += count
    sizes.total += mean * count
    return 0


def key_class(bytes args not None, dict indexes not None):
    """The class of the routing key of a run; see sorter_reference.key_class."""
    return class_of(args, indexes)


cdef tuple class_of(bytes args, dict indexes):
    cdef const char* data = PyBytes_AS_STRING(args)
    cdef Py_ssize_t key_at = 2 + <uint8_t> data[0]  # bytes end with a NUL, so even empty ones have this one
    cdef Py_ssize_t key_bytes = PyBytes_GET_SIZE(args) - 1 - key_at
    cdef tuple searched
    cdef list signatures
    if key_bytes < 0:
        raise ValueError("the arguments end before the routing key")
    exchange = PyBytes_FromStringAndSize(data + 1, key_at - 2)
    searched = indexes.get(exchange)
    if searched is None or (key_bytes and data[key_at] == c"$"):
        return None
    cdef Py_ssize_t prefix_bytes = PyBytes_GET_SIZE(TEMPORARY_KEY_PREFIX)
    if key_bytes >= prefix_bytes and memcmp(data + key_at, PyBytes_AS_STRING(TEMPORARY_KEY_PREFIX), prefix_bytes) == 0:
        return None
    try:
        routing_key = PyUnicode_DecodeUTF8(data + key_at, key_bytes, NULL)
    except UnicodeDecodeError:
        return None
    signatures = [exchange]
    for index in searched:
        if isinstance(index, dict):
            signatures.append((<dict> index).get(routing_key))
        elif callable(index):
            signatures.append(index(routing_key))
        elif not add_signatures(signatures, index.root, data + key_at, key_bytes):
            return None
    return tuple(signatures)


cdef bint add_signatures(list signatures, root, const char* key, Py_ssize_t key_bytes) except -1:
    """Add the signatures of the patterns that match, as `TopicTrie.match_within_limit` finds them. False: too many paths."""
    cdef Reached[2] both
    cdef Reached* reached = &both[0]
    cdef Reached* following = &both[1]
    cdef Py_ssize_t start = 0, end
    cdef int number
    cdef dict children
    reached.count = 0
    if not reach(reached, root):
        return False
    while key_bytes and start <= key_bytes and reached.count:
        end = start
        while end < key_bytes and key[end] != c".":
            end += 1
        word = None
        following.count = 0
        for number in range(reached.count):
            node = <object> reached.nodes[number]
            if node.is_hash and not reach(following, node):
                return False
            children = node.children
            if children:
                if word is None:
                    word = PyUnicode_DecodeUTF8(key + start, end - start, NULL)
                if not (reach(following, children.get(word)) and reach(following, children.get("*"))):
                    return False
        reached, following = following, reached
        start = end + 1
    for number in range(reached.count):
        signature = (<object> reached.nodes[number]).signature
        if signature is not None:
            signatures.append(signature)
    signatures.append(None)
    return True


cdef bint reach(Reached* reached, node) except -1:
    """Add a node, and each `#` that follows it. False: there is no room."""
    cdef int number
    while node is not None:
        for number in range(reached.count):
            if reached.nodes[number] == <PyObject*> node:
                return True
        if reached.count == PATHS_MAX:
            return False
        reached.nodes[reached.count] = <PyObject*> node
        reached.count += 1
        node = (<dict?> node.children).get("#")
    return True

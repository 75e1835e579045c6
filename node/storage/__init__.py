"""A node's store: the Raft logs and snapshots of all its groups.

The journal (`journal/`) is the write-ahead log, WAL: a write is durable once it is there. The flusher later flushes the
WAL into LMDB (`lmdb/`), the long-term store. Only both together are the node's state.

    open      data_directory, environment, cluster_records, migration
    write     writer -> journal -> delta -> flusher -> delta_writer -> LMDB
    read      log_store -> group_log -> entry_cache, journal or LMDB
    faults    disk_space, bus_errors, crash_marker, quarantine, rebuild, salvage
    shared    checksum, errors, fsync: the only modules that `journal/` and `lmdb/` import from here
"""

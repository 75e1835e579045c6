"""The journal: the write-ahead log (WAL) in front of LMDB."""

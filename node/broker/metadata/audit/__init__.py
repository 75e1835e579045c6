"""The audit trail: who has changed what. See docs/internals/management.md.

Records are replicated state. So a change of their fields, of the allowances or of `redacted` needs a behaviour
version. A change in a shard changes no row here, so its node sends a **detail** that describes it.

Shard 1 has the streams of the trail. They have fixed uids and no record in the metadata, so no client, policy, limit or
export sees them. In a vhost, each list, count and permission would need an exception for them. In the metadata, every
node would hold all records in memory.
"""

from node.protocols.amqp10.wire.reference import find_sections, scan, to_runs, transfer_frames

__all__ = ["find_sections", "scan", "to_runs", "transfer_frames"]
